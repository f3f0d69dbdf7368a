"""Replicas on one event loop, with in-memory disks that can be made to fail."""

from __future__ import annotations

import asyncio
import errno
from collections.abc import Callable, Coroutine, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from services.etcd.api.errors import ErrorCode
from services.etcd.member.replication.interfaces import Hooks, Timing
from services.etcd.member.replication.replica import Replica
from services.etcd.member.replication.wal_writer import LogStorage
from services.etcd.raft.confchange import ConfChange, ConfChangeV2
from services.etcd.raft.errors import RaftError
from services.etcd.raft.model import ConfState, Entry, HardState, Message
from services.etcd.state.results import Result
from services.etcd.storage.entries import decode_entries
from services.etcd.storage.errors import StorageFailed
from services.etcd.storage.records import RecordType
from services.etcd.storage.testkit import MemoryFiles
from services.etcd.storage.wal import SnapshotMark, Wal, replay, scan_wal
from services.lib.transport.errors import Status

TIMING = Timing(heartbeat=0.02, election=0.2)


@dataclass
class FakeStateMachine:
    """A fake state machine that records applied entries. Entry data is `REQUEST-ID:text`."""

    applied: list[bytes] = field(default_factory=list)

    def apply(self, entries: Sequence[Entry]) -> Sequence[Result]:
        results: list[Result] = []
        for entry in entries:
            if entry.data:
                self.applied.append(entry.data)
                results.append(Result(int(entry.data.partition(b":")[0]), len(self.applied)))
        return results

    def refusal(self, change: ConfChange | ConfChangeV2) -> ErrorCode | None:
        raise AssertionError("no test changes members")

    def change(
        self, entry: Entry, change: ConfChange | ConfChangeV2, refusal: ErrorCode | None
    ) -> None:
        raise AssertionError("no test changes members")


class Member:
    """A replica with its disk."""

    def __init__(self, member_id: int, group: Group) -> None:
        self.member_id, self.files, self.machine = member_id, MemoryFiles(), FakeStateMachine()
        self.failure: StorageFailed | RaftError | None = None
        mark = SnapshotMark(1, 1, ConfState(tuple(range(1, group.size + 1))))
        storage = LogStorage()
        storage.start_at(mark)
        storage.set_hard_state(HardState(1, 0, 1))
        wal = Wal(self.files, 1, member_id, segment_size=1 << 20)
        wal.append(state=HardState(1, 0, 1), mark=mark).execute()
        self.replica = Replica(
            member_id,
            1,
            storage,
            wal,
            self.machine,
            group,
            Hooks(
                flush=lambda: None,
                restore=lambda message, done: None,
                leader_changed=lambda: None,
                failed=self._failed,
                snapshot_needed=lambda: None,
            ),
            TIMING,
        )

    def _failed(self, error: StorageFailed | RaftError) -> None:
        self.failure = error

    def durable(self) -> list[bytes]:
        """Return the data of all entries in the WAL."""
        found = scan_wal(self.files)
        assert found is not None
        log: dict[int, bytes] = {}
        for kind, payload in replay(self.files, found, 2):
            if kind is RecordType.ENTRIES:
                for entry in decode_entries(payload):
                    log[entry.index] = entry.data
        return [data for _, data in sorted(log.items()) if data]


class Group:
    """A group of replicas and their fake network. Members in `partitioned` are unreachable."""

    def __init__(self, size: int) -> None:
        self.size = size
        self.partitioned: set[int] = set()
        self.members = {member_id: Member(member_id, self) for member_id in range(1, size + 1)}
        self._next = 0

    def send(self, messages: Sequence[Message]) -> None:
        loop = asyncio.get_running_loop()
        for message in messages:
            if not {message.to, message.sender} & self.partitioned:
                loop.call_soon(self.members[message.to].replica.receive, [message])

    def start(self) -> None:
        for member in self.members.values():
            member.replica.start()

    def stop(self) -> None:
        for member in self.members.values():
            member.replica.stop()

    async def leader(self) -> Member:
        def found() -> Member | None:
            leading = [m for m in self.members.values() if m.replica.is_leader]
            return leading[0] if leading else None

        await until(lambda: found() is not None)
        member = found()
        assert member is not None
        return member

    def propose(self, member: Member, text: str) -> asyncio.Future[Result]:
        self._next += 1
        future: asyncio.Future[Result] = asyncio.get_running_loop().create_future()
        data = b"%d:%s" % (self._next, text.encode())
        member.replica.propose(data, self._next, future.set_result)
        return future


async def until(condition: Callable[[], bool]) -> None:
    async with asyncio.timeout(30):
        while not condition():
            await asyncio.sleep(0.005)


def in_group(size: int, test: Callable[[Group], Coroutine[None, None, None]]) -> None:
    async def body() -> None:
        group = Group(size)
        group.start()
        try:
            await test(group)
        finally:
            group.stop()

    asyncio.run(body())


@pytest.mark.parametrize("size", [1, 3])
def test_acknowledged_entries_are_durable_on_a_majority(size: int) -> None:
    async def body(group: Group) -> None:
        leader = await group.leader()
        results = await asyncio.gather(*(group.propose(leader, f"v{n}") for n in range(300)))
        assert all(result.error_code is None for result in results)
        assert [r.revision for r in results] == list(range(1, 301))
        having = [m for m in group.members.values() if len(m.durable()) == 300]
        assert len(having) > size // 2
        assert all(m.durable() == leader.machine.applied for m in having)

    in_group(size, body)


def test_follower_forwards_proposals_and_returns_their_results() -> None:
    async def body(group: Group) -> None:
        leader = await group.leader()
        follower = next(m for m in group.members.values() if m is not leader)
        await until(lambda: follower.replica.leader == leader.member_id)
        result = await group.propose(follower, "x")
        assert result.error_code is None and follower.machine.applied == [b"1:x"]

    in_group(3, body)


def fail_with(error_code: int) -> Callable[[str, str], None]:
    def fail(operation: str, name: str) -> None:
        raise OSError(error_code, "no")

    return fail


@pytest.mark.parametrize("error_code", [errno.ENOSPC, errno.EIO], ids=["full", "broken"])
def test_disk_failure_freezes_the_member_and_loses_nothing(error_code: int) -> None:
    async def body(group: Group) -> None:
        leader = await group.leader()
        before = await group.propose(leader, "before")
        assert before.error_code is None
        leader.files.before = fail_with(error_code)
        lost = await group.propose(leader, "lost")
        assert lost.error_code in (ErrorCode.DISK_FULL, ErrorCode.STOPPED)
        assert isinstance(leader.failure, StorageFailed) and leader.replica.frozen
        await until(lambda: any(m.replica.is_leader for m in group.members.values()))
        after = await group.leader()
        assert after is not leader
        again = await group.propose(after, "after")
        assert again.error_code is None
        assert b"1:before" in after.machine.applied and after.machine.applied[-1] == b"3:after"
        # The failed member rejects proposals, and its WAL is unchanged since the failure.
        assert (await group.propose(leader, "never")).error_code is ErrorCode.STOPPED
        assert leader.durable() == [b"1:before"]

    in_group(3, body)


@pytest.mark.parametrize("error_code", [errno.ENOSPC, errno.EIO], ids=["full", "broken"])
def test_a_write_that_outlives_its_members_disk_is_not_reported_as_rejected(error_code):
    async def body(group):
        leader = await group.leader()
        follower = next(m for m in group.members.values() if m is not leader)
        await group.propose(follower, "before")
        follower.files.before = fail_with(error_code)
        result = await group.propose(follower, "x")
        await until(lambda: b"2:x" in leader.machine.applied)
        assert result.error_code.status is Status.UNAVAILABLE

    in_group(3, body)


def test_a_leader_without_a_majority_serves_no_read() -> None:
    async def body(group: Group) -> None:
        leader = await group.leader()
        await group.propose(leader, "x")
        group.partitioned = {leader.member_id}
        results: list[ErrorCode | None] = []
        leader.replica.read_barrier(results.append)
        rest = [m for m in group.members.values() if m is not leader]
        await until(lambda: any(m.replica.is_leader for m in rest))
        assert results == []
        fresh: list[ErrorCode | None] = []
        rest[0].replica.read_barrier(fresh.append)
        await until(lambda: bool(fresh))
        assert fresh == [None]
        group.partitioned = set()
        await until(lambda: results == [None])

    in_group(3, body)


def test_unexpected_exception_stops_the_member() -> None:
    async def body(group: Group) -> None:
        leader = await group.leader()

        def broken(entries: Sequence[Entry]) -> Sequence[Result]:
            raise ZeroDivisionError

        leader.machine.apply = broken  # type: ignore[method-assign]
        asyncio.get_running_loop().set_exception_handler(lambda loop, context: None)
        result = await group.propose(leader, "x")
        assert result.error_code is ErrorCode.STOPPED
        assert leader.replica.frozen and isinstance(leader.failure, RaftError)

    in_group(1, body)


@pytest.fixture(autouse=True)
def _no_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Check that no test writes to the real disk."""
    monkeypatch.chdir(tmp_path)
    yield
    assert list(tmp_path.iterdir()) == []
