"""Failover tests in which the first endpoint cannot serve the request.

Our client must move on to the next endpoint wherever upstream's client does.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Awaitable, Callable, Iterator, Mapping
from concurrent.futures import Future
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from threading import Thread
from typing import Any
from uuid import uuid4

import pytest

from services.etcd.client import Client, ClientConfig, EtcdError, ServerError
from services.etcd.rpc.testkit import serve
from tests.harness import ports

SECONDS = 60.0


@contextmanager
def refusing() -> Iterator[str]:
    yield f"127.0.0.1:{ports.reserve_one()}"


@contextmanager
def silent() -> Iterator[str]:
    """Accept connections but never respond, like a member that hangs or has not joined yet."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield f"127.0.0.1:{listener.getsockname()[1]}"


@contextmanager
def wrong_protocol() -> Iterator[str]:
    """Respond with a TLS alert, like a server that requires TLS or is not etcd."""

    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read(1)
        writer.write(b"\x15\x03\x01\x00\x02\x02\x46")
        writer.close()

    ready: Future[tuple[asyncio.AbstractEventLoop, int]] = Future()

    async def listen() -> None:
        server = await asyncio.start_server(respond, "127.0.0.1", 0)
        ready.set_result((asyncio.get_running_loop(), server.sockets[0].getsockname()[1]))
        with suppress(asyncio.CancelledError):
            await server.serve_forever()

    thread = Thread(target=asyncio.run, args=(listen(),))
    thread.start()
    loop, port = ready.result(SECONDS)
    try:
        yield f"127.0.0.1:{port}"
    finally:
        loop.call_soon_threadsafe(lambda: [task.cancel() for task in asyncio.all_tasks(loop)])
        thread.join(SECONDS)


@contextmanager
def learner() -> Iterator[str]:
    with serve() as running:
        cluster = running.node.machine.cluster
        (member,) = cluster.members
        running.call(lambda: cluster.add(replace(member, is_learner=True)))
        yield running.target


async def watched(etcd: Client) -> None:
    async with etcd.watch("k", start_revision=1) as watch:
        async for _ in watch:
            return


async def locked(etcd: Client) -> None:
    async with etcd.session() as session, etcd.lock(session, "name"):
        pass


async def saved(etcd: Client) -> None:
    assert [chunk async for chunk in etcd.maintenance.snapshot(timeout=SECONDS)]


CALLS: Mapping[str, Callable[[Client], Awaitable[object]]] = {
    "put": lambda etcd: etcd.kv.put("k", "v"),
    "get": lambda etcd: etcd.kv.get("k"),
    "delete": lambda etcd: etcd.kv.delete("none"),
    "watch": watched,
    "lease": lambda etcd: etcd.leases.grant(60),
    "lock": locked,
    "members": lambda etcd: etcd.cluster.members(),
    "alarms": lambda etcd: etcd.maintenance.alarms(),
    "users": lambda etcd: etcd.auth.users(),
    "user": lambda etcd: etcd.auth.add_user(f"user-{uuid4()}", "word"),
    "snapshot": saved,
}


@pytest.fixture(scope="module")
def good() -> Iterator[str]:
    with serve() as running:
        yield running.target


@pytest.mark.costly
@pytest.mark.parametrize("bad", [refusing, silent, wrong_protocol, learner])
def test_fails_over_to_the_next_endpoint(good: str, bad: Callable[[], Any]) -> None:
    """Failover must happen long before the first endpoint's dial timeout expires."""

    async def scenario(first: str) -> None:
        for name, call in CALLS.items():
            config = ClientConfig((first, good), timeout=SECONDS, dial_timeout=10 * SECONDS)
            async with asyncio.timeout(SECONDS), Client(config) as etcd:
                try:
                    await call(etcd)
                except EtcdError as error:
                    pytest.fail(f"{name}: {error.message}")

    with bad() as first:
        asyncio.run(scenario(first))


def test_fails_over_from_a_leaderless_member(good: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """A member in a minority partition would block forever on requests that need a quorum."""

    async def scenario(first: str) -> None:
        for name in ("put", "get", "delete", "lease", "members", "alarms", "users", "user"):
            async with Client(ClientConfig((first, good), timeout=SECONDS)) as etcd:
                await CALLS[name](etcd)

    with serve() as running:
        monkeypatch.setattr(running.node, "leader", 0)
        for waits in ("propose", "read_barrier"):
            monkeypatch.setattr(running.node, waits, lambda *call: None)
        asyncio.run(scenario(running.target))


def test_learner_as_only_endpoint_returns_its_error() -> None:
    async def put(target: str) -> None:
        async with Client(ClientConfig((target,), timeout=SECONDS)) as etcd:
            with pytest.raises(ServerError, match="rpc not supported for learner"):
                await etcd.kv.put("k", "v")

    with learner() as target:
        asyncio.run(put(target))


def test_keep_alive_survives_member_failure_between_renewals(good: str) -> None:
    async def scenario(member: ExitStack) -> None:
        first = member.enter_context(serve()).target
        for target in (first, good):
            async with Client(ClientConfig((target,), timeout=SECONDS)) as etcd:
                await etcd.leases.grant(12, lease_id=7)
        async with Client(ClientConfig((first, good), timeout=SECONDS)) as etcd:
            renewals = etcd.leases.keep_alive(7)
            await anext(renewals)
            await asyncio.to_thread(member.close)
            assert (await anext(renewals)).ttl == 12

    with ExitStack() as member:
        asyncio.run(scenario(member))
