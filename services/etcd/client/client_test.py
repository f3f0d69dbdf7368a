"""Client tests against upstream etcd: one member for the API, three members for failover."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine, Iterator
from pathlib import Path
from typing import Any

import pytest

from services.etcd.client import (
    AuthenticationError,
    AuthError,
    Client,
    ClientConfig,
    CompactedError,
    Compare,
    Credentials,
    DeadlineError,
    Delete,
    EventType,
    Get,
    LeaseLostError,
    LeaseNotFoundError,
    Put,
    ServerError,
    SortOrder,
    Tls,
    Txn,
)
from services.etcd.client import client as client_module
from services.etcd.client import watch as watch_module
from services.etcd.client.results import GetResult, Permission, PermissionType
from services.etcd.client.testkit import TestCluster, cluster
from services.lib.transport.testkit_certs import write_pem

LONG_S = 60.0
"""A generous timeout, so that a slow machine does not fail the tests."""


@pytest.fixture(scope="module")
def one(tmp_path_factory: pytest.TempPathFactory) -> Iterator[TestCluster]:
    with cluster(tmp_path_factory.mktemp("one")) as running:
        yield running


@pytest.fixture(scope="module")
def three(tmp_path_factory: pytest.TempPathFactory) -> Iterator[TestCluster]:
    with cluster(tmp_path_factory.mktemp("three"), 3) as running:
        yield running


def run_async(work: Coroutine[Any, Any, None]) -> None:
    async def bounded() -> None:
        async with asyncio.timeout(2 * LONG_S):
            await work

    asyncio.run(bounded())


def connect(running: TestCluster, **settings: Any) -> Client:
    return Client(ClientConfig(**{"endpoints": running.endpoints, "timeout": LONG_S, **settings}))


def test_keys(one: TestCluster) -> None:
    async def work() -> None:
        async with connect(one) as etcd:
            first = await etcd.kv.put("keys/a", "1")
            again = await etcd.kv.put("keys/a", "2", prev_kv=True)
            assert first.previous is None
            assert again.previous is not None and again.previous.value == b"1"
            await etcd.kv.put("keys/b", b"\xff")
            found = await etcd.kv.get("keys/", prefix=True)
            assert [(kv.key, kv.value) for kv in found.kvs] == [
                (b"keys/a", b"2"),
                (b"keys/b", b"\xff"),
            ]
            then = await etcd.kv.get("keys/a", revision=first.header.revision)
            assert then.first is not None and then.first.value == b"1"
            last = await etcd.kv.do(Get("keys/", prefix=True, limit=1, order=SortOrder.DESCEND))
            assert last.more and last.count == 2 and last.kvs[0].key == b"keys/b"
            gone = await etcd.kv.delete("keys/", prefix=True, prev_kv=True)
            assert gone.deleted == len(gone.previous) == 2
            assert (await etcd.kv.get("keys/a")).first is None

    run_async(work())


def test_transactions(one: TestCluster) -> None:
    async def work() -> None:
        async with connect(one) as etcd:
            txn = Txn().when(Compare.create_revision("txn").equals(0)).then(Put("txn", "1"))
            txn = txn.otherwise(Get("txn"), Txn().then(Delete("txn")))
            assert (await etcd.kv.do(txn)).succeeded
            second = await etcd.kv.do(txn)
            found = second.results[0]
            assert not second.succeeded and isinstance(found, GetResult)
            assert found.kvs[0].value == b"1"
            assert (await etcd.kv.get("txn")).first is None
            with pytest.raises(ServerError, match="duplicate key"):
                await etcd.kv.do(Txn().then(Put("x"), Put("x")))

    run_async(work())


def test_compaction(one: TestCluster) -> None:
    async def work() -> None:
        async with connect(one) as etcd:
            before = (await etcd.kv.put("compact", "1")).header.revision
            after = (await etcd.kv.put("compact", "2")).header.revision
            await etcd.kv.compact(after, physical=True)
            with pytest.raises(CompactedError):
                await etcd.kv.get("compact", revision=before)
            async with etcd.watch("compact", start_revision=before) as watch:
                with pytest.raises(CompactedError) as caught:
                    await anext(watch)
            assert caught.value.compact_revision == after

    run_async(work())


def test_watch(one: TestCluster) -> None:
    async def work() -> None:
        async with connect(one) as etcd, etcd.watch("w/", prefix=True, prev_kv=True) as watch:
            await watch.created()
            await etcd.kv.put("w/1", "a")
            await etcd.kv.delete("w/1")
            put, delete = (await anext(watch)).events[0], (await anext(watch)).events[0]
            assert (put.type, put.kv.value, put.previous) == (EventType.PUT, b"a", None)
            assert delete.type is EventType.DELETE
            assert delete.previous is not None and delete.previous.value == b"a"
            etcd.watches.request_progress()
            assert (await anext(watch)).events == ()

    run_async(work())


def test_watches_share_a_stream_and_close_independently(one: TestCluster) -> None:
    async def work() -> None:
        async with connect(one) as etcd:
            watches = [etcd.watch(f"many/{index}") for index in range(20)]
            for watch in watches:
                await watch.created()
            watches[3].close()
            for index in range(20):
                await etcd.kv.put(f"many/{index}", "x")
            assert await watches[3].next() is None
            for index, watch in enumerate(watches):
                if index != 3:
                    assert (await anext(watch)).events[0].kv.key == b"many/%d" % index

    run_async(work())


def test_a_slow_reader_loses_nothing(one: TestCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    """Overflow the slow watch's buffer. The fast watch forces one batch per write."""
    monkeypatch.setattr(watch_module, "MAX_WAITING", 10)
    count = 35

    async def work() -> None:
        async with connect(one) as etcd, etcd.watch("slow/", prefix=True) as watch:
            await watch.created()
            fast = etcd.watch("slow/", prefix=True)
            await fast.created()
            seen_by_fast = 0
            for index in range(count):
                await etcd.kv.put(f"slow/{index}", "x")
                seen_by_fast += len((await anext(fast)).events)
            assert seen_by_fast == count
            assert watch.suspended
            keys: list[bytes] = []
            while len(keys) < count:
                keys += [event.kv.key for event in (await anext(watch)).events]
            assert keys == [b"slow/%d" % index for index in range(count)]

    run_async(work())


def test_leases(one: TestCluster) -> None:
    async def work() -> None:
        async with connect(one) as etcd:
            lease = await etcd.leases.grant(100)
            await etcd.kv.put("leased", "x", lease=lease.id)
            state = await etcd.leases.time_to_live(lease.id, keys=True)
            assert state.granted_ttl == 100 and state.keys == (b"leased",)
            assert (await etcd.leases.keep_alive_once(lease.id)).ttl == 100
            assert lease.id in await etcd.leases.ids()
            await etcd.leases.revoke(lease.id)
            assert (await etcd.kv.get("leased")).first is None
            assert (await etcd.leases.time_to_live(lease.id)).ttl == -1
            for gone in (etcd.leases.revoke(lease.id), etcd.leases.keep_alive_once(lease.id)):
                with pytest.raises(LeaseNotFoundError):
                    await gone
            assert [each async for each in etcd.leases.keep_alive(lease.id)] == []

    run_async(work())


def test_session_reports_a_lost_lease(one: TestCluster) -> None:
    async def work() -> None:
        async with connect(one) as etcd, etcd.session(ttl=15) as session:
            session.check()
            await etcd.leases.revoke(session.lease_id)
            with pytest.raises(LeaseLostError):
                await session.while_held(asyncio.Event().wait())
            assert session.lost
            with pytest.raises(LeaseLostError):
                session.check()

    run_async(work())


def test_lock_is_exclusive_and_queues_waiters(one: TestCluster) -> None:
    async def work() -> None:
        async with connect(one) as etcd, etcd.session() as mine, etcd.session() as yours:
            first, second = etcd.lock(mine, "lock"), etcd.lock(yours, "lock")
            await first.acquire()
            assert not await second.try_acquire()
            async with etcd.watch("lock/", prefix=True) as line:
                await line.created()
                waiting = asyncio.create_task(second.acquire())
                while not any(e.type is EventType.PUT for e in (await anext(line)).events):
                    pass
            assert not waiting.done()
            await first.release()
            await waiting
            assert second.revision > first.revision and second.key.startswith(b"lock/")
            await second.release()

    run_async(work())


def test_cancelled_acquire_leaves_the_queue(one: TestCluster) -> None:
    async def work() -> None:
        async with connect(one) as etcd, etcd.session() as mine, etcd.session() as yours:
            held = etcd.lock(mine, "line")
            async with held, etcd.watch("line/", prefix=True) as line:
                await line.created()
                waiting = asyncio.create_task(etcd.lock(yours, "line").acquire())
                await anext(line)
                waiting.cancel()
                with pytest.raises(asyncio.CancelledError):
                    await waiting
                assert (await anext(line)).events[0].type is EventType.DELETE
                left = await etcd.kv.get("line/", prefix=True)
                assert [kv.key for kv in left.kvs] == [held.key]

    run_async(work())


def test_an_observer_that_is_behind_gets_past_a_leader_that_has_resigned(one, monkeypatch):
    async def work():
        async with connect(one) as etcd, etcd.session() as session:
            observer = etcd.election("behind")
            candidate = etcd.election("behind", session)
            first_candidate = observer._first_candidate

            async def too_late(revision):
                await candidate.campaign("gone")
                await candidate.resign()
                return await first_candidate(revision)

            monkeypatch.setattr(observer, "_first_candidate", too_late)
            observed = observer.observe()
            assert (await anext(observed)).kvs[0].value == b"gone"
            async with etcd.session() as other:
                await etcd.election("behind", other).campaign("next")
                assert (await asyncio.wait_for(anext(observed), 30)).kvs[0].value == b"next"
            await observed.aclose()

    run_async(work())


def test_a_late_answer_does_not_lengthen_a_lease(one, monkeypatch):
    async def work():
        async with connect(one) as etcd:
            renew = etcd.leases._renew

            async def answered_late(*arguments):
                response = await renew(*arguments)
                response.TTL = 1
                await asyncio.sleep(0.7)
                return response

            monkeypatch.setattr(etcd.leases, "_renew", answered_late)
            renewals = etcd.leases.keep_alive((await etcd.leases.grant(60)).id)
            await anext(renewals)
            with pytest.raises(LeaseLostError):
                await anext(renewals)

    run_async(work())


def test_an_election_has_one_leader_at_a_time(one: TestCluster) -> None:
    async def work() -> None:
        async with connect(one) as etcd, etcd.session() as mine, etcd.session() as yours:
            observed = etcd.election("e").observe()
            first, second = etcd.election("e", mine), etcd.election("e", yours)
            seen = asyncio.ensure_future(anext(observed))
            await first.campaign("one")
            assert (await seen).kvs[0].value == b"one"
            await first.proclaim("uno")
            assert (await anext(observed)).kvs[0].value == b"uno"
            waiting = asyncio.create_task(second.campaign("two"))
            await first.resign()
            await waiting
            assert (await anext(observed)).kvs[0].value == b"two"
            leader = await first.leader()
            assert leader is not None and leader.key == second.key
            await etcd.leases.revoke(yours.lease_id)
            with pytest.raises(LeaseLostError):
                await second.proclaim("deux")
            await observed.aclose()

    run_async(work())


def test_cluster_and_maintenance(one: TestCluster) -> None:
    async def work() -> None:
        async with connect(one) as etcd:
            (member,) = await etcd.cluster.members()
            assert member.name == "node0" and not member.is_learner
            status = await etcd.maintenance.status(one[0].endpoint)
            assert status.leader == member.id and status.db_size > 0
            assert await etcd.maintenance.alarms() == await etcd.maintenance.disarm() == ()
            assert (await etcd.maintenance.hash_kv()).hash
            await etcd.maintenance.defragment(one[0].endpoint)
            size = 0
            async for chunk in etcd.maintenance.snapshot():
                size += len(chunk.blob)
            assert size % 512 == 32
            with pytest.raises(ServerError):
                await etcd.cluster.remove(1234)

    run_async(work())


def test_unreachable_endpoint(one: TestCluster) -> None:
    async def work() -> None:
        config = ClientConfig(endpoints=("127.0.0.1:1",), timeout=0.5)
        async with Client(config) as etcd:
            with pytest.raises(DeadlineError) as caught:
                await etcd.kv.put("k", "v")
            assert "127.0.0.1:1" in caught.value.hint and "refused" in caught.value.hint

    run_async(work())


def test_unreachable_endpoint_is_skipped(one: TestCluster) -> None:
    async def work() -> None:
        async with connect(one, endpoints=("127.0.0.1:1", *one.endpoints)) as etcd:
            await etcd.kv.put("k", "v")

    run_async(work())


@pytest.mark.costly
def test_watch_and_lease_survive_the_loss_of_members(three: TestCluster) -> None:
    """Kill and restart each member in turn while keys are written and watched."""

    async def work() -> None:
        loop = asyncio.get_running_loop()
        async with connect(three) as etcd, etcd.session(ttl=LONG_S_TTL) as session:
            await etcd.kv.put("held", "x", lease=session.lease_id)
            watch = etcd.watch("live/", prefix=True)
            await watch.created()
            written = 0
            for node in three.nodes:
                node.stop()
                for _ in range(5):
                    await etcd.kv.do(Put(f"live/{written}", "x"), repeatable=True)
                    written += 1
                node.start()
                await loop.run_in_executor(None, node.wait_ready)
            keys: list[bytes] = []
            revisions: list[int] = []
            while len(set(keys)) < written:
                for event in (await anext(watch)).events:
                    keys.append(event.kv.key)
                    revisions.append(event.kv.mod_revision)
            assert revisions == sorted(set(revisions)), "duplicate or out-of-order event"
            assert not session.lost
            assert (await etcd.kv.get("held")).first is not None

    run_async(work())


LONG_S_TTL = int(LONG_S)


def test_auth(tmp_path: Path) -> None:
    async def work(running: TestCluster) -> None:
        root = Credentials("root", "top")
        async with connect(running) as anonymous:
            await anonymous.auth.add_user("root", "top")
            await anonymous.auth.add_role("root")
            await anonymous.auth.grant_role("root", "root")
            async with connect(running, credentials=root) as admin:
                # credentials are ignored while auth is disabled
                await admin.kv.put("before", "auth")
                await anonymous.auth.enable()
                with pytest.raises(ServerError, match="user name is empty"):
                    await anonymous.kv.get("k")
                await admin.kv.put("k", "v")  # the client authenticates on demand
                await admin.auth.add_user("reader", "p")
                await admin.auth.add_role("reading")
                permission = Permission(PermissionType.READ, b"k")
                await admin.auth.grant_permission("reading", permission)
                await admin.auth.grant_role("reader", "reading")
                assert await admin.auth.permissions("reading") == (permission,)
                assert await admin.auth.roles_of("reader") == ("reading",)
                async with connect(running, credentials=Credentials("reader", "p")) as reader:
                    assert (await reader.kv.get("k")).first is not None
                    with pytest.raises(AuthError, match="permission denied"):
                        await reader.kv.put("k", "w")
                    async with reader.watch("other") as watch:
                        with pytest.raises(AuthError):
                            await anext(watch)
                    await admin.auth.add_role("later")  # this makes the existing tokens stale
                    assert (await reader.kv.get("k")).first is not None
                async with connect(
                    running, credentials=Credentials("root", "no")
                ) as wrong_password:
                    with pytest.raises(AuthenticationError):
                        await wrong_password.kv.get("k")
                await admin.auth.disable()
            assert not await anonymous.auth.enabled()

    with cluster(tmp_path) as running:
        run_async(work(running))


@pytest.mark.parametrize(
    "tls",
    [
        pytest.param(("ca", "client_certificate", "client_key", False), id="mutual"),
        pytest.param((None, "client_certificate", "client_key", True), id="skip-verify"),
    ],
)
def test_tls(tmp_path: Path, tls: tuple[str | None, str, str, bool]) -> None:
    pem = write_pem(tmp_path)
    options = {
        "cert-file": pem["certificate"],
        "key-file": pem["key"],
        "trusted-ca-file": pem["ca"],
        "client-cert-auth": "true",
    }
    ca, certificate, key, skip = tls
    trust = Tls(Path(pem[ca]) if ca else None, Path(pem[certificate]), Path(pem[key]), "", skip)

    async def work(running: TestCluster) -> None:
        async with connect(running, tls=trust) as etcd:
            await etcd.kv.put("k", "v")
        untrusted = ClientConfig(endpoints=running.endpoints, tls=Tls(), timeout=0.5)
        async with Client(untrusted) as etcd:
            with pytest.raises(DeadlineError):
                await etcd.kv.put("k", "v")

    with cluster(tmp_path, options=options, scheme="https") as running:
        run_async(work(running))


def test_all_exported_names_resolve() -> None:
    import services.etcd.client as package

    assert package.Client is client_module.Client
    assert all(getattr(package, name) is not None for name in package.__all__)
