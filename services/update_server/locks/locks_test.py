"""The FleetLock server, with our client and with Zincati's requests, on both databases."""

import asyncio
import contextlib
import http.client
import json
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest
import sqlalchemy as sa
import uvicorn
from starlette.applications import Starlette

from services.lib.machine.zincati import node_id
from services.update.locksmith.errors import RebootPostponedError
from services.update.locksmith.fleet_lock import FleetLock
from services.update_server import locks
from services.update_server.errors import ConflictError, InvalidError, NotFoundError
from services.update_server.locks import semaphore
from services.update_server.store import schema
from services.update_server.store.database import Database
from services.update_server.store.testkit import on_sqlite
from tests.harness.postgres import postgres

HEADER = {"fleet-lock-protocol": "true", "accept": "*/*"}


async def admit(request, client):
    return client != "guarded" or request.headers.get("authorization") == "Basic eDpzZWNyZXQ="


@contextlib.contextmanager
def replica(location):
    loop = asyncio.new_event_loop()
    db = loop.run_until_complete(Database.open(location))
    clock = SimpleNamespace(now=1000.0)
    app = Starlette(routes=locks.routes(locks.Locks(db, lambda: clock.now), admit))
    server = uvicorn.Server(uvicorn.Config(app, log_level="error"))

    def operate(function, *arguments):
        async def run():
            async with db.write() as conn:
                return await function(conn, *arguments)

        return asyncio.run_coroutine_threadsafe(run(), loop).result()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=loop.run_until_complete, args=[server.serve([listener])])
        thread.start()
        try:
            yield SimpleNamespace(
                port=listener.getsockname()[1],
                clock=clock,
                operate=operate,
                group=lambda name: next(
                    each for each in operate(locks.groups, clock.now) if each.name == name
                ),
            )
        finally:
            server.should_exit = True
            thread.join()
            loop.run_until_complete(db.close())
            loop.close()


@pytest.fixture(
    scope="module", params=["sqlite", pytest.param("postgresql", marks=pytest.mark.costly)]
)
def location(request, tmp_path_factory):
    directory = tmp_path_factory.mktemp(request.param)
    if request.param == "sqlite":
        yield directory / "server.db"
    else:
        with postgres(directory) as database:
            yield database.create_database()


@pytest.fixture(scope="module")
def server(location):
    with replica(location) as running:
        yield running


def post(server, operation, body, headers=HEADER):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", server.port)) as connection:
        connection.request("POST", f"/v1/{operation}", body, headers)
        response = connection.getresponse()
        return response.status, json.loads(response.read() or "{}")


def zincati(server, operation, client, group):
    """Send what Zincati sends: indented JSON without a Content-Type."""
    body = json.dumps({"client_params": {"id": client, "group": group}}, indent=2)
    return post(server, operation, body.encode())


def test_zincati_takes_turns(server):
    steps = [
        ("steady-state", "a", 200),
        ("pre-reboot", "a", 200),
        ("pre-reboot", "a", 200),
        ("pre-reboot", "A", 423),
        ("steady-state", "A", 200),
        ("pre-reboot", "b", 423),
        ("steady-state", "a", 200),
        ("steady-state", "a", 200),
        ("pre-reboot", "b", 200),
    ]
    for operation, client, status in steps:
        assert zincati(server, operation, client, "default")[0] == status, (operation, client)
    assert zincati(server, "pre-reboot", "a", "other")[0] == 200
    assert [each.id for each in server.group("default").holders] == ["b"]
    assert server.group("default").waiting == ()


def test_a_slot_never_expires_but_an_operator_can_release_it(server):
    one, two = (FleetLock(f"http://127.0.0.1:{server.port}", name, "db") for name in "12")
    one.pre_reboot()
    since = server.clock.now
    server.clock.now += 30 * 86400
    with pytest.raises(RebootPostponedError, match=r"1 of 1 in use, the oldest for 43200 min"):
        two.pre_reboot()
    one.pre_reboot()
    group = server.group("db")
    assert group.holders == (locks.Client("1", "127.0.0.1", since, server.clock.now),)
    assert [each.id for each in group.waiting] == ["2"]
    with pytest.raises(NotFoundError):
        server.operate(locks.release, "db", "2")
    with pytest.raises(ConflictError):
        server.operate(locks.remove, "db")
    server.operate(locks.release, "db", "1")
    two.pre_reboot()
    two.steady_state()
    server.operate(locks.remove, "db")
    with pytest.raises(NotFoundError):
        server.operate(locks.remove, "db")


def test_resizing_takes_effect_at_once_and_evicts_no_holder(server):
    server.operate(locks.set_slots, "web", 2)
    assert [zincati(server, "pre-reboot", c, "web")[0] for c in "abc"] == [200, 200, 423]
    server.operate(locks.set_slots, "web", 0)
    assert zincati(server, "pre-reboot", "a", "web")[0] == 200
    assert "to 0 slots" in zincati(server, "pre-reboot", "c", "web")[1]["value"]
    with pytest.raises(InvalidError):
        server.operate(locks.set_slots, "web", -1)


def test_replicas_never_exceed_the_slots_together(server, location):
    server.operate(locks.set_slots, "three", 3)
    with replica(location) as other, ThreadPoolExecutor(8) as pool:
        for group, slots in (("three", 3), ("new", 1)):
            requests = [
                pool.submit(zincati, (server, other)[n % 2], "pre-reboot", str(n), group)
                for n in range(12)
            ]
            statuses = sorted(each.result()[0] for each in requests)
            assert statuses == [200] * slots + [423] * (12 - slots)


def test_clients_cannot_fill_the_database(server, monkeypatch):
    monkeypatch.setattr(semaphore, "MAX_WAITING", 2)
    assert [zincati(server, "pre-reboot", c, "busy")[0] for c in "abcd"] == [200, 423, 423, 423]
    assert len(server.group("busy").waiting) == 2
    server.clock.now += semaphore.WAITING_S + 1
    assert server.group("busy").waiting == ()
    monkeypatch.setattr(semaphore, "MAX_GROUPS", 1)
    assert zincati(server, "pre-reboot", "a", "one-more")[1]["kind"] == "invalid_group"
    assert zincati(server, "pre-reboot", "a", "busy")[0] == 200


def test_a_holder_is_shown_with_its_machine(server):
    machine_id = "69d27b356a94476da859461d3a3bc6fd"

    async def register(conn):
        await conn.execute(schema.applications.insert().values(id="os"))
        await conn.execute(schema.groups.insert().values(app_id="os", id="g", channel="stable"))
        empty = {c.name: c.type.python_type() for c in schema.machines.c if not c.nullable}
        known = {"app_id": "os", "group_id": "g", "id": machine_id, "alias": "node2"}
        values = {**empty, **known, "lock_id": node_id(machine_id)}
        await conn.execute(schema.machines.insert().values(values))

    server.operate(register)
    zincati(server, "pre-reboot", node_id(machine_id), "named")
    (holder,) = server.group("named").holders
    assert (holder.machine_id, holder.alias, holder.group_id) == (machine_id, "node2", "g")


def test_credentials(server):
    address = f"127.0.0.1:{server.port}"
    with pytest.raises(RebootPostponedError, match=r"\[unauthorized\] \(HTTP 401\)"):
        FleetLock(f"http://{address}", "guarded", "closed").pre_reboot()
    FleetLock(f"http://x:secret@{address}", "guarded", "closed").pre_reboot()
    assert zincati(server, "steady-state", "guarded", "closed")[0] == 401
    assert len(server.group("closed").holders) == 1


@pytest.mark.parametrize("operation", ["pre-reboot", "steady-state"])
def test_bad_requests(server, operation):
    for client, group, kind in [
        ("", "g", "invalid_id"),
        (7, "g", "invalid_id"),
        ("a\0", "g", "invalid_id"),
        ("\ud800", "g", "invalid_id"),
        ("a" * 256, "g", "invalid_id"),
        ("a", "", "invalid_group"),
        ("a", "g\n", "invalid_group"),
        ("a", "a_b", "invalid_group"),
        ("a", None, "invalid_group"),
    ]:
        status, error = zincati(server, operation, client, group)
        assert (status, error["kind"], bool(error["value"])) == (400, kind, True)
    for body in (b"", b"[]", b"\xff", b'{"client_params": {"id": "a"}}', b"[" * 60000):
        assert post(server, operation, body)[1]["kind"] == "invalid_body"
    assert post(server, operation, b" " * 65537)[0] == 413
    assert post(server, operation, b"{}", {})[1]["kind"] == "missing_header"


@on_sqlite
async def test_a_slot_expires_only_in_a_group_that_says_so(db):
    now = 0.0
    locks = semaphore.Locks(db, lambda: now)
    await locks.acquire("g", "removed", "")
    now = 86400
    with pytest.raises(semaphore.FullError):
        await locks.acquire("g", "next", "")
    async with db.write() as conn:
        await semaphore.set_expiry(conn, "g", 3600)
    await locks.acquire("g", "next", "")
    now += 3599
    with pytest.raises(semaphore.FullError):
        await locks.acquire("g", "third", "")
    async with db.read() as conn:
        assert list(await conn.scalars(sa.select(schema.audit.c.action))) == ["lock.expired"]
