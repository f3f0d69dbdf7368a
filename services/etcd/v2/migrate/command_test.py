"""Imports what a real upstream server wrote."""

import asyncio
import json
import shutil
import signal
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path

import pytest

from services.etcd.client import Client, ClientConfig, Credentials, DeadlineError
from services.etcd.client.auth import Auth
from services.etcd.client.results import Permission, PermissionType
from services.etcd.client.testkit import upstream_programs
from services.etcd.v2.migrate import accounts, keys, source
from services.etcd.v2.migrate.command import import_store
from services.etcd.v2.migrate.errors import MigrationError
from services.etcd.v2.migrate.testkit import listing, run_workload
from services.etcd.v2.migrate.tree import Tree
from services.etcd.v2.testkit import ours, send, upstream

PATHS = ("/", "/_hidden")
JSON = {"Content-Type": "application/json"}
ACCOUNTS = {
    "roles/app": {"role": "app", "permissions": {"kv": {"read": ["/a*", "/b"], "write": ["/a*"]}}},
    "users/ann": {"user": "ann", "password": "secret", "roles": ["app", "gone"]},
    "users/root": {"user": "root", "password": "top"},
}


@dataclass
class Old:
    directory: Path
    nodes: dict
    export: Path


def with_client(config, action):
    async def run():
        async with Client(config) as etcd:
            return await action(etcd)

    return asyncio.run(run())


async def change_members(etcd):
    await etcd.kv.put("v3", "value")
    added, _ = await etcd.cluster.add(["http://127.0.0.1:1"], learner=True)
    await etcd.cluster.remove(added.id)


@pytest.fixture(scope="module")
def old(tmp_path_factory):
    directory = tmp_path_factory.mktemp("old")
    options = {"snapshot-count": "200", "heartbeat-interval": "20", "election-timeout": "200"}
    with upstream(directory, options=options) as running:
        (endpoint,), node = running.endpoints, running[0]
        run_workload(endpoint, 1, 300)
        node.stop(signal.SIGTERM)
        node.start()
        node.wait_ready()
        with_client(ClientConfig(running.endpoints), change_members)
        run_workload(endpoint, 2, 200)
        for path, account in ACCOUNTS.items():
            answer = send(endpoint, "PUT", f"/v2/auth/{path}", json.dumps(account), JSON)
            assert answer.status in (200, 201)
        for path in ("/_hidden/key?value=1", "/empty?dir=true", "/brief?dir=true&ttl=3600"):
            send(endpoint, "PUT", f"/v2/keys{path}")
        send(endpoint, "PUT", "/v2/keys/brief/in/side?value=1")
        send(endpoint, "POST", "/v2/keys/queue?value=first")
        while any(
            not n.get("ttl", 0) for n in listing(endpoint, "/").values() if "expiration" in n
        ):
            time.sleep(0.1)
        (directory / "keys.json").write_bytes(send(endpoint, "GET", "/v2/keys?recursive=true").body)
        nodes = listing(endpoint, *PATHS)
        assert send(endpoint, "PUT", "/v2/auth/enable").status == 200
        node.stop(signal.SIGTERM)
    return Old(directory / "upstream/node0", nodes, directory / "keys.json")


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with ours(tmp_path_factory.mktemp("new"), options={"bcrypt-cost": "4"}) as running:
        yield ClientConfig(running.endpoints, timeout=30)


@pytest.fixture
def new(server):
    async def empty(etcd):
        await etcd.kv.delete("", prefix=True)
        for user in await etcd.auth.users():
            await etcd.auth.delete_user(user)
        for role in await etcd.auth.roles():
            await etcd.auth.delete_role(role)

    with_client(server, empty)
    return server


def contents(nodes):
    return {key: (n.get("dir"), n.get("value"), n.get("expiration")) for key, n in nodes.items()}


def imported(config):
    return contents(listing(config.endpoints[0], *PATHS))


def replayed(path):
    found = source.read(path, None, 0)
    return {item.path.decode(): item.created for item in keys.items_of(found.tree)}, found.warnings


def test_replay_gives_upstreams_indexes_from_every_snapshot(old, tmp_path):
    expected = {key: node["createdIndex"] for key, node in old.nodes.items()}
    copy = shutil.copytree(old.directory, tmp_path / "copy")
    snapshots = sorted(copy.glob("member/snap/*.snap"), reverse=True)
    assert snapshots and "lacks the writes" in replayed(snapshots[0])[1][0]
    assert replayed(copy)[0] == expected
    for path in snapshots:
        path.write_bytes(path.read_bytes()[:-1])
        nodes, warnings = replayed(copy)
        assert nodes == expected and any(f"{path} is corrupt" in text for text in warnings)
    with pytest.raises(MigrationError, match="is a v3 snapshot"):
        replayed(copy / "member/snap/db")


def test_backup_directory(old, tmp_path):
    command = [upstream_programs() / "etcdctl", "backup", "--data-dir", old.directory]
    subprocess.run([*command, "--backup-dir", tmp_path], env={"ETCDCTL_API": "2"}, check=True)
    nodes, warnings = replayed(tmp_path)
    assert {"/_hidden/key", "/empty", "/brief/in/side", "/queue"} <= nodes.keys()
    assert any("loses count of the index" in text for text in warnings)


def test_data_directory(old, new, capsys):
    import_store(new, old.directory, dry_run=True)
    assert not imported(new)
    import_store(new, old.directory)
    assert imported(new) == contents(old.nodes)
    out, err = capsys.readouterr()
    count = sum("value" in node for node in old.nodes.values())
    assert out.endswith(f"finished importing {count} keys\n")
    for text in ("v3 keys are not", "do not exist: gone", "required authentication", "wrote "):
        assert text in err

    async def check_accounts(etcd):
        assert set(await etcd.auth.permissions("app")) == {
            Permission(PermissionType.READWRITE, b"/a", b"/b"),
            Permission(PermissionType.READ, b"/b"),
        }
        await etcd.auth.enable()

    with_client(new, check_accounts)
    try:
        ann = ClientConfig(new.endpoints, credentials=Credentials("ann", "secret"), timeout=30)
        with_client(ann, lambda etcd: etcd.kv.get("/a"))
        with pytest.raises(MigrationError, match="permission denied"):
            import_store(ann, old.directory)
    finally:
        root = ClientConfig(new.endpoints, credentials=Credentials("root", "top"), timeout=30)
        with_client(root, lambda etcd: etcd.auth.disable())


def test_new_in_order_keys_sort_after_imported_ones(new, tmp_path):
    name = "/queue/00000000000051234567"
    (tmp_path / "file").write_text(json.dumps({"node": {"key": name, "value": "first"}}))
    import_store(new, tmp_path / "file")
    second = send(new.endpoints[0], "POST", "/v2/keys/queue?value=x").json()["node"]["key"]
    import_store(new, tmp_path / "file")
    third = send(new.endpoints[0], "POST", "/v2/keys/queue?value=x").json()["node"]["key"]
    assert name < second < third


def test_interrupted_import_continues(old, new, monkeypatch, capsys):
    async def fail(*_):
        raise DeadlineError("no leader")

    with monkeypatch.context() as patch:
        patch.setattr(Auth, "grant_role", fail)
        with pytest.raises(MigrationError, match="stopped: no leader"):
            import_store(new, old.directory)
    send(new.endpoints[0], "DELETE", "/v2/keys/brief?recursive=true")
    import_store(new, old.directory)
    assert "writing 1 keys and 2 directories, 2 users and 0 roles" in capsys.readouterr().out
    assert imported(new) == contents(old.nodes)
    assert with_client(new, lambda etcd: etcd.auth.roles_of("ann")) == ("app",)


@pytest.mark.costly
def test_other_data_is_not_replaced_silently(old, new):
    (endpoint,) = new.endpoints
    for path in ("/empty?", "/brief/own?", "/_hidden/key?", "/brief/in/side?value=1&ttl=99&"):
        send(endpoint, "PUT", f"/v2/keys{path}value=own")
    with_client(new, lambda etcd: etcd.auth.add_role("app"))
    before = imported(new)
    with pytest.raises(MigrationError, match="a directory on the other: /empty$"):
        import_store(new, old.directory, overwrite=True)
    assert imported(new) == before
    send(endpoint, "DELETE", "/v2/keys/empty")
    with pytest.raises(MigrationError, match="at /_hidden/key, /brief, /brief/in/side, role app$"):
        import_store(new, old.directory)
    import_store(new, old.directory, overwrite=True)
    assert imported(new).items() >= contents(old.nodes).items()


def test_write_during_the_import_is_kept_and_reported(old, new, monkeypatch):
    async def interfere(etcd, items):
        await etcd.kv.put("/brief/in/side", "newer")

    monkeypatch.setattr(keys, "reserve_in_order_names", interfere)
    with pytest.raises(MigrationError, match="after the import: /brief/in/side$"):
        import_store(new, old.export)
    expected = {k: v for k, v in contents(old.nodes).items() if not k.startswith("/_")}
    assert imported(new) == {**expected, "/brief/in/side": (None, "newer", None)}


def test_expired_nodes_are_left_out_with_their_contents(new, tmp_path, capsys):
    past = {"expiration": "2015-01-01T00:00:00Z", "nodes": [{"key": "/a/b", "value": "1"}]}
    (tmp_path / "file").write_text(json.dumps({"node": {"key": "/a", "dir": True, **past}}))
    import_store(new, tmp_path / "file")
    assert not imported(new) and "2 have expired" in capsys.readouterr().out


def store_with(role, enabled=b"true"):
    tree = Tree()
    tree.create((b"1", b"pub", b"x"), b"1")
    tree.create((b"1", b"queue", b"1"), b"1")
    tree.create((b"2", b"enabled"), enabled)
    tree.create(
        (b"2", b"roles", b"q"), json.dumps({"role": "q", "permissions": {"kv": role}}).encode()
    )
    return tree


def test_a_source_without_a_guest_stays_closed(new):
    assert "guest" not in accounts.accounts_of(store_with({}, b"false")).roles
    wanted = accounts.accounts_of(store_with({}))
    wanted.users["root"] = accounts.User("", frozenset({"root"}))

    async def write(etcd):
        await accounts.write(etcd, await accounts.compare(etcd, wanted))
        await etcd.auth.delete_user("root")
        await etcd.auth.add_user("root", "top")

    with_client(new, write)
    (endpoint,), root = new.endpoints, {"Authorization": "Basic cm9vdDp0b3A="}
    assert send(endpoint, "PUT", "/v2/auth/enable").status == 200
    statuses = [send(endpoint, method, "/v2/keys/pub").status for method in ("GET", "PUT")]
    assert send(endpoint, "DELETE", "/v2/auth/enable", None, root).status == 200
    assert statuses == [401, 401]


@pytest.mark.parametrize(("role", "who"), [("guest", "anonymous"), ("app", "the users with")])
def test_what_a_replaced_role_changes_is_announced(new, role, who):
    read, both = PermissionType.READ, PermissionType.READWRITE
    wanted = accounts.Accounts(roles={role: frozenset({Permission(both, b"/pub", b"/puc")})})

    async def compare(etcd):
        await etcd.auth.add_role(role)
        await etcd.auth.grant_permission(role, Permission(read, b"/p", b"/q"))
        return (await accounts.compare(etcd, wanted)).warnings

    gained, lost = with_client(new, compare)
    assert f"import lets {who}" in gained and "write /pub*" in gained and "read" not in gained
    assert f"no longer lets {who}" in lost and "read /p*" in lost


def test_a_new_user_of_a_closed_cluster_is_announced(new, monkeypatch):
    roles = {"all": frozenset({Permission(PermissionType.READ, b"\0", b"\0")})}
    wanted = accounts.Accounts({"test": accounts.User("", frozenset(roles))}, roles)

    async def enabled(_auth):
        return True

    async def compare(etcd):
        monkeypatch.setattr(type(etcd.auth), "enabled", enabled)
        return (await accounts.compare(etcd, wanted)).warnings

    [warning] = with_client(new, compare)
    assert "adds the user test, who can read *" in warning


def test_patterns_that_allow_less_are_named():
    role = {"read": ["/pub", "/pub/x", "/a*/b", "/ok*"], "write": ["/queue", "/ok/*", "/blind"]}
    warnings = accounts.accounts_of(store_with(role)).warnings
    named = [text.split("pattern ")[1].split()[0].rstrip(",:") for text in warnings]
    assert named == ["/pub", "/a*/b", "/queue", "/blind"]


def test_an_upstream_target_is_refused(old, tmp_path):
    with upstream(tmp_path) as running, pytest.raises(MigrationError, match="is upstream etcd"):
        import_store(ClientConfig(running.endpoints, timeout=30), old.export)


@pytest.mark.parametrize("dry_run", [True, False])
def test_a_value_that_is_too_large_stops_it_before_the_first_write(new, tmp_path, dry_run):
    sizes = {"/small": 1, "/fits": 1_500_000, "/over": 1_600_000, "/huge": 3_000_000}
    nodes = [{"key": key, "value": "x" * size} for key, size in sizes.items()]
    (tmp_path / "file").write_text(json.dumps({"node": {"dir": True, "nodes": nodes}}))
    with pytest.raises(MigrationError, match="too large for /huge, /over$"):
        import_store(new, tmp_path / "file", dry_run=dry_run)
    assert not imported(new)
