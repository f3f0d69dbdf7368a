import json
import time

import pytest

from services.cluster.ca import certificate, records
from services.cluster.ca.records import Status
from services.fleet.registry import Change, Item
from services.fleet.registry.gateway import GatewayStore
from services.lib.machine.identity import Paths


def add(cluster, directory, name, *flags):
    cluster.fleetctl("user", "add", name, f"--output={directory / name}", *flags)
    return directory / name


def etcd_of(cluster, person):
    (person / "etcd").mkdir()
    paths = Paths(person / "etcd")
    for link, target in (
        (paths.ca, "ca.crt"),
        (paths.key, "user.key"),
        (paths.certificate, "user.crt"),
    ):
        link.symlink_to(person / target)
    return GatewayStore(cluster.client(paths))


@pytest.mark.parametrize("role", records.USER_ROLES)
def test_a_person_has_a_role_until_it_is_revoked(cluster, tmp_path, role):
    person = add(cluster, tmp_path, role, f"--role={role}")
    assert not any(path.stat().st_mode & 0o077 for path in (person, *person.iterdir()))
    store = etcd_of(cluster, person)
    cluster.fleetctl("list-certificates", credentials=person)
    assert (cluster.attempt("token", "list", credentials=person)[0] == 0) == (role == "admin")
    assert cluster.can(store.read("units/")) == (role == "admin")
    cluster.fleetctl("user", "revoke", role)
    assert not cluster.can(store.read("units/"))
    for command in ["list-units"], ["user", "renew"]:
        assert "revoked" in cluster.attempt(*command, credentials=person)[2]
    status, _, error = cluster.attempt(
        "user", "add", role, "--role=admin", f"--output={tmp_path}/2"
    )
    assert status == 1 and "another name" in error and not (tmp_path / "2").exists()


def test_renewal_does_not_extend_limited_access(cluster, tmp_path):
    person = add(cluster, tmp_path, "guest", "--role=viewer", "--ttl=1h")
    cluster.fleetctl("user", "renew", credentials=person)
    assert certificate.read((person / "user.crt").read_text()).expires < time.time() + 3630


def test_root_can_be_replaced_but_not_revoked(cluster, tmp_path):
    assert "cannot be revoked" in cluster.attempt("user", "revoke", "root")[2]
    before, person = cluster.state().users["root"], add(cluster, tmp_path, "root")
    cluster.fleetctl("user", "renew", credentials=person)
    assert "does not know this key" in cluster.attempt("user", "renew")[2]
    assert "does not know this key" in cluster.attempt("rotate-ca")[2]  # It would lock itself out.
    cluster.edit(records.USERS + "root", before)


@pytest.mark.parametrize(
    "arguments", [["a/b", "--role=viewer"], ["a", "--role=boss"], ["a"], ["root", "--role=viewer"]]
)
def test_bad_users_leave_nothing_behind(cluster, tmp_path, arguments):
    assert cluster.attempt("user", "add", f"--output={tmp_path}/out", *arguments)[0]
    assert not list(tmp_path.iterdir())


def test_grants_apply_to_workers_at_once(cluster):
    store, write = (
        GatewayStore(cluster.join(cluster.token()).etcd, "/app ü/"),
        Change(puts=(("a", b""),)),
    )

    def access():
        return cluster.can(store.read("a")), cluster.can(store.commit([write]))

    assert access() == (False, False)
    cluster.fleetctl("grant", "add", "/app ü/")
    assert access() == (True, True)
    cluster.fleetctl("grant", "add", "/app ü/", "--read-only")
    assert access() == (True, False)
    listed = json.loads(cluster.fleetctl("grant", "list", "--json"))
    assert {"prefix": "/app ü/", "readOnly": True} in listed
    cluster.fleetctl("grant", "revoke", "/app ü/")
    assert access() == (False, False)
    assert "not granted" in cluster.attempt("grant", "revoke", "/app ü/")[2]


@pytest.mark.parametrize(
    "prefix",
    ["", "\0", "/", "/st", "/strake/fleet/1/units/", "/coreos.com/", "/_coreos.com/fleet/x"],
)
def test_the_clusters_own_keys_cannot_be_granted(cluster, prefix):
    before = cluster.fleetctl("grant", "list")
    assert cluster.attempt("grant", "add", prefix)[0]
    assert cluster.fleetctl("grant", "list") == before


def test_the_keys_of_service_discovery_can_be_granted_for_reading(cluster):
    assert cluster.attempt("grant", "add", "/strake/fleet/1/services/web/")[0] == 1
    cluster.fleetctl("grant", "add", "--read-only", "/strake/fleet/1/services/web/")


@pytest.mark.parametrize(
    "value", [b"", b"[]", b"[" * 10**5, b'{"expires":1e999}', b'{"trusts":[1]}', b'{"error":{}}']
)
def test_a_worker_cannot_break_the_members_with_its_status(value):
    assert not records.State([Item(records.STATUS + "a", value, 1)]).statuses


def test_unknown_fields_are_ignored():
    assert Status.decode(b'{"expires":1,"later":[]}') == Status(1.0)
