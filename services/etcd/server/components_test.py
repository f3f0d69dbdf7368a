"""Unit tests of the server components that need no event loop."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.daemon.config import Compaction
from services.etcd.member import conf_changes
from services.etcd.member.ids import RequestIds, cluster_id, member_id
from services.etcd.member.periodic_tasks import Compactor
from services.etcd.member.replication.waiters import AppliedWaits, Proposals, Reads
from services.etcd.raft.confchange import ConfChange
from services.etcd.state.membership import ClusterState, Member
from services.etcd.state.results import Result


def test_ids_match_upstream() -> None:
    """A default etcd is member 8e9e05c52164694d of cluster cdf818194e3a8c32."""
    own = member_id(("http://localhost:2380",), "etcd-cluster")
    assert own == 0x8E9E05C52164694D
    assert cluster_id([own]) == 0xCDF818194E3A8C32


def test_request_ids_differ_between_runs_and_members() -> None:
    one, later, other = RequestIds(1, 100.0), RequestIds(1, 100.1), RequestIds(2, 100.0)
    ids = [r.next() for r in (one, later, other) for _ in range(100)]
    assert len(set(ids)) == 300 and all(0 < number < 1 << 64 for number in ids)


def test_proposal_callback_is_called_once() -> None:
    results: list[Result] = []
    waiting = Proposals(timeout=7.0)
    waiting.add(1, b"", results.append, 3.0)
    waiting.add(2, b"", results.append, 4.0)
    waiting.queued.clear()
    waiting.resolve(Result(1, 5))
    waiting.resolve(Result(1, 6))
    waiting.resolve(Result(99))
    assert waiting.expire(10.5, True, (0.0, 0.0)) == 0
    assert waiting.expire(11.0, True, (0.0, 0.0)) == 1
    assert [(r.request_id, r.revision) for r in results] == [(1, 5), (2, 0)]
    assert [r.error_code for r in results] == [None, ErrorCode.TIMEOUT]


@pytest.mark.parametrize(
    ("submitted", "has_leader", "begun", "refusal"),
    [
        (True, True, 5.0, ErrorCode.TIMEOUT),
        (True, False, 5.0, ErrorCode.TIMEOUT),
        (False, True, 5.0, ErrorCode.TIMEOUT),
        (False, False, 5.0, ErrorCode.NEVER_PROPOSED),
        (True, True, 9.5, ErrorCode.TIMEOUT_LEADER_FAIL),
        (True, True, 10.5, ErrorCode.TIMEOUT),
    ],
)
def test_proposal_timeout_reason(
    submitted: bool, has_leader: bool, begun: float, refusal: ErrorCode
) -> None:
    results: list[Result] = []
    waiting = Proposals(timeout=7.0)
    waiting.add(1, b"data", results.append, begun)
    if submitted:
        waiting.queued.clear()
    waiting.expire(begun + 7.0, has_leader, (9.0, 10.0))
    assert [(r.request_id, r.error_code) for r in results] == [(1, refusal)] and not waiting.queued


def test_waits_for_an_index() -> None:
    results: list[tuple[int, ErrorCode | None]] = []

    def note(index: int) -> Callable[[ErrorCode | None], None]:
        return lambda refusal: results.append((index, refusal))

    waits = AppliedWaits()
    for index, deadline in ((7, 1.0), (5, 9.0), (6, 9.0)):
        waits.add(index, note(index), deadline)
    waits.reached(5)
    assert results == [(5, None)]
    assert waits.expire(2.0, ErrorCode.TIMEOUT) == 1
    waits.reached(100)
    assert results[1:] == [(7, ErrorCode.TIMEOUT), (6, None)]


def test_read_index_response_also_completes_earlier_requests() -> None:
    reads = Reads(1)
    readers = [lambda refusal: None for _ in range(4)]
    reads.add(readers[0], 9.0)
    first = reads.begin(0.0)
    reads.add(readers[1], 9.0)
    second = reads.begin(1.0)
    reads.add(readers[2], 9.0)
    third = reads.begin(2.0)
    assert [done for done, _ in reads.complete(second)] == readers[:2]
    assert reads.complete(first) == []
    reads.add(readers[3], 9.0)
    reads.retry(2.0)
    assert reads.complete(third) == []
    again = reads.begin(3.0)
    assert [done for done, _ in reads.complete(again)] == [readers[3], readers[2]]


def test_queued_and_in_flight_reads_expire() -> None:
    results: list[ErrorCode | None] = []
    reads = Reads(1)
    reads.add(results.append, 1.0)
    context = reads.begin(0.0)
    reads.add(results.append, 1.0)
    reads.add(results.append, 5.0)
    assert reads.expire(2.0, ErrorCode.TIMEOUT) == 2
    assert results == [ErrorCode.TIMEOUT] * 2
    assert reads.complete(context) == [] and reads.waiting


def cluster_of(*found: Member) -> ClusterState:
    return ClusterState(found)


def voter(number: int, started: bool = True, learner: bool = False) -> Member:
    name = f"n{number}" if started else ""
    return Member(number, (f"http://h:{number}",), learner, name)


@pytest.mark.parametrize(
    ("found", "active", "refusal"),
    [
        ([voter(1)], {}, None),
        ([voter(1), voter(2)], {2: 1.0}, None),
        ([voter(1), voter(2)], {}, ErrorCode.UNHEALTHY),
        ([voter(1), voter(2, started=False)], {2: 1.0}, ErrorCode.NOT_ENOUGH_STARTED),
        ([voter(1), voter(2), voter(3)], {2: 1.0}, ErrorCode.UNHEALTHY),
        ([voter(n) for n in range(1, 6)], {2: 1.0, 3: 1.0, 4: 1.0}, None),
        ([voter(n) for n in range(1, 6)], {2: 1.0, 3: 1.0}, ErrorCode.UNHEALTHY),
    ],
    ids=[
        "alone",
        "two",
        "two-one-offline",
        "one-not-started",
        "three-one-offline",
        "five-one-offline",
        "five-two-offline",
    ],
)
def test_when_a_voter_may_be_added(
    found: list[Member], active: dict[int, float], refusal: ErrorCode | None
) -> None:
    checks = conf_changes.QuorumChecks(
        cluster_of(*found), 1, lambda m: active.get(m, 0.0), strict=True
    )
    if refusal is None:
        checks.check_add(learner=False)
        return
    with pytest.raises(EtcdError) as caught:
        checks.check_add(learner=False)
    assert caught.value.error_code is refusal


@pytest.mark.parametrize(
    ("offline", "removed", "refused"),
    [((), 3, False), ((3,), 3, False), ((2,), 3, True), ((2, 3), 3, False)],
    ids=["all-online", "remove-offline", "would-lose-quorum", "remove-one-of-two-offline"],
)
def test_when_a_voter_may_be_removed(offline: tuple[int, ...], removed: int, refused: bool) -> None:
    found = cluster_of(voter(1), voter(2), voter(3))
    checks = conf_changes.QuorumChecks(
        found, 1, lambda m: 0.0 if m in offline else 1.0, strict=True
    )
    if not refused:
        checks.check_remove(removed)
        return
    with pytest.raises(EtcdError) as caught:
        checks.check_remove(removed)
    assert caught.value.error_code is ErrorCode.UNHEALTHY


def test_membership_changes_go_through_the_log() -> None:
    found, replica = cluster_of(voter(1)), cluster_of(voter(1))
    changes = [
        conf_changes.addition(voter(2, started=False, learner=True)),
        conf_changes.promotion(voter(2)),
        conf_changes.update(Member(2, ("http://new:1",))),
        conf_changes.addition(voter(3, started=False)),
        conf_changes.removal(1),
    ]
    for change in changes:
        conf_changes.apply(found, change)
        conf_changes.apply(replica, ConfChange.decode(change.entry()[1]))
    assert found.members == replica.members
    assert [m.member_id for m in found.members] == [2, 3] and found.removed == {1}
    promoted = found.get(2)
    assert promoted is not None
    assert (promoted.is_learner, promoted.peer_urls) == (False, ("http://new:1",))


@pytest.mark.parametrize(
    ("change", "refusal"),
    [
        (conf_changes.addition(voter(2)), ErrorCode.MEMBER_EXISTS),
        (conf_changes.addition(Member(9, ("http://h:2",))), ErrorCode.PEER_URL_EXISTS),
        (conf_changes.addition(voter(4)), ErrorCode.MEMBER_NOT_FOUND),
        (conf_changes.addition(voter(9, learner=True)), ErrorCode.TOO_MANY_LEARNERS),
        (conf_changes.addition(voter(9, learner=True), max_learners=2), None),
        (conf_changes.promotion(voter(2)), ErrorCode.MEMBER_NOT_LEARNER),
        (conf_changes.promotion(voter(9)), ErrorCode.MEMBER_NOT_FOUND),
        (conf_changes.promotion(voter(3)), None),
        (conf_changes.update(Member(2, ("http://h:3",))), ErrorCode.PEER_URL_EXISTS),
        (conf_changes.update(Member(2, ("http://h:2",))), None),
        (conf_changes.removal(4), ErrorCode.MEMBER_NOT_FOUND),
        (conf_changes.removal(2), None),
    ],
    ids=lambda value: value.type.name.lower() if isinstance(value, ConfChange) else str(value),
)
def test_change_is_validated_again_when_applied(
    change: ConfChange, refusal: ErrorCode | None
) -> None:
    """Two changes that were proposed concurrently can conflict."""
    found = cluster_of(voter(1), voter(2), voter(3, learner=True), voter(4))
    found.remove(4)
    if refusal is None:
        conf_changes.check(found, ConfChange.decode(change.entry()[1]))
        return
    with pytest.raises(EtcdError) as caught:
        conf_changes.check(found, ConfChange.decode(change.entry()[1]))
    assert caught.value.error_code is refusal


def test_a_learner_must_have_caught_up() -> None:
    checks = conf_changes.QuorumChecks(cluster_of(voter(1)), 1, lambda m: 1.0, strict=True)
    checks.check_promote(match=95, leader_match=100)
    with pytest.raises(EtcdError, match="in sync with leader"):
        checks.check_promote(match=80, leader_match=100)


def test_compaction_by_time_keeps_the_period() -> None:
    compactor = Compactor(Compaction(seconds=100))
    due = {float(now): compactor.due(float(now), now) for now in range(0, 401, 10)}
    compacted = {now: revision for now, revision in due.items() if revision}
    assert compacted
    assert all(now - revision >= 100 for now, revision in compacted.items())
    assert all(now - revision <= 220 for now, revision in compacted.items())


def test_compaction_by_revision() -> None:
    compactor = Compactor(Compaction(revisions=1000))
    assert compactor.due(1.0, 5000) == 0
    assert compactor.due(2.0, 5000) == 0
    assert compactor.due(302.0, 5000) == 4000
    assert compactor.due(303.0, 9000) == 0
