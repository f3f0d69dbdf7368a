"""The steps in etcd, the audit and the login message, against a real etcd."""

from contextlib import closing
from dataclasses import replace

from services.cluster.ca import grants, permissions, records
from services.cluster.ca.etcd_auth import EtcdAuth
from services.cluster.ca.seed import Bootstrap
from services.cluster.secure.audit import audit
from services.cluster.secure.etcd_steps import EtcdSteps
from services.cluster.secure.feature import OpenNotice
from services.etcd.client.gateway import GatewayClient, GatewayConfig
from services.fleet.registry import Change, testkit
from services.fleet.registry.gateway import GatewayStore
from services.fleet.registry.store import PREFIX
from services.lib.runtime import tasks


def with_etcd(directory, test):
    async def run():
        async with testkit.node(directory) as url:
            config = GatewayConfig((url,), request_timeout=30.0)
            with closing(GatewayClient(config)) as etcd:
                await test(etcd, config)

    tasks.run(run())


async def put(etcd, values):
    await GatewayStore(etcd, "").commit([Change(puts=tuple(values.items()))])


def test_the_survey_finds_machines_and_the_keys_of_applications(tmp_path):
    async def test(etcd, config):
        registry = {
            "machines/up": b'{"address": "10.0.0.4"}',
            "machines/odd": b"[",
            "seen/up": b"",
            "seen/down": b"",
            "holder/db.service": b"down",
            "holder/web.service": b"up",
        }
        others = ("/app/a", "/app/b/c", "/app0", "/coreos.com", "/coreos.com/own/a", "flat")
        system = ("/coreos.com/network/config", "/coreos.com/updateengine/rebootlock/semaphore")
        await put(etcd, {PREFIX + key: value for key, value in registry.items()})
        await put(etcd, dict.fromkeys((*others, *system), b""))
        facts = await EtcdSteps(etcd, PREFIX).describe()
        assert facts["prefixes"] == ["/app/", "/app0", "/coreos.com/own/", "flat"]
        assert facts["machines"] == {"up": "10.0.0.4", "odd": ""}
        assert (facts["absent"], facts["held"]) == (["down"], {"down": "db.service"})
        assert not facts["has_auth"]
        await EtcdAuth(etcd).ensure_role(grants.ROLE, [permissions.under("READWRITE", "/app")])
        await put(etcd, {PREFIX + records.BOOTSTRAPPED: b"{}"})
        assert (await EtcdSteps(etcd, PREFIX).describe())["prefixes"] == facts["prefixes"][2:]

    with_etcd(tmp_path, test)


def test_what_others_have_added_is_removed_or_listed(tmp_path):
    async def test(etcd, config):
        auth, steps, everything = EtcdAuth(etcd), EtcdSteps(etcd, PREFIX), "/"

        async def plant():
            await auth.ensure_root()
            await auth.ensure_role("worker", [permissions.under("WRITE", everything)])
            await auth.ensure_user("machine:w", ["root"])
            await auth.ensure_user("guest", [])
            await steps.store_token("planted", "hash", 0)

        await plant()
        assert (await steps.clear_reserved())["removed"] == [
            "the user machine:w",
            "the role worker",
            f"the keys under {PREFIX}cluster/",
        ]
        await plant()
        await auth.ensure_role("worker", permissions.shared(PREFIX))
        await auth.ensure_role("machine:w", permissions.own(PREFIX, "w"))
        await auth.ensure_role(grants.ROLE, [permissions.under("READWRITE", "/app/")])
        person = records.Enrollment("admin", proof="other").encode()
        await put(etcd, {f"{PREFIX}units/x.service": b"{}", f"{PREFIX}cluster/users/root": person})
        found = await audit(etcd, PREFIX, Bootstrap(grants=("/app/",)), "ca", [], ["w"])
        assert {kind: names for kind, names in found.items() if names} == {
            "units": ["x.service"],
            "etcd members": ["127.0.0.1"],
            "etcd users": ["guest (roles: none)", "machine:w (roles: root)"],
            "etcd roles": ["worker (keys: /)"],
            "people": ["root"],
            "join tokens": ["planted"],
        }

    with_etcd(tmp_path, test)


def test_the_login_message_follows_etcd(tmp_path):
    async def test(etcd, config):
        notice = OpenNotice(config, PREFIX, tmp_path / "notice", tmp_path / "of-etcd")
        notice.etcd_notice.touch()
        assert await notice.update() and not notice.notice.exists()
        notice.etcd_notice.unlink()
        assert await notice.update() and "is open" in notice.notice.read_text()
        await etcd.call("auth/user/add", {"name": "root", "password": "secret"})
        await EtcdAuth(etcd).ensure_root()
        await EtcdSteps(etcd, PREFIX).enable_auth()
        with closing(GatewayClient(replace(config, username="root", password="secret"))) as root:
            assert await GatewayStore(root).get([records.BOUND_GROUPS]), "claims are allowed"
        await replace(notice, config=replace(config, username="root", password="secret")).run()
        assert not notice.notice.exists()
        assert (await EtcdSteps(etcd, PREFIX).describe())["has_auth"]

    with_etcd(tmp_path, test)
