"""A quick set of simulation seeds, and tests that the oracle detects safety violations."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from random import Random

import pytest

from services.etcd.raft.config import Config
from services.etcd.raft.errors import RaftError
from services.etcd.raft.model import ConfState, Entry, Message, MessageType, Snapshot
from services.etcd.raft.node import Node
from services.etcd.raft.storage import MemoryStorage
from tests.simulators.raft import broken_rules
from tests.simulators.raft.disk import Disk, Write
from tests.simulators.raft.invariants import Oracle, SafetyError
from tests.simulators.raft.network import Network
from tests.simulators.raft.plan import Plan
from tests.simulators.raft.run import run_seed

QUICK_SEEDS = 200
GROUPS = 10


@pytest.mark.parametrize(
    "group", [0, *(pytest.param(group, marks=pytest.mark.costly) for group in range(1, GROUPS))]
)
def test_seeds(group: int) -> None:
    results = [
        run_seed(seed, ticks=80, recover=seed % 4 == 0)
        for seed in range(group, QUICK_SEEDS, GROUPS)
    ]
    assert sum(result.applied for result in results) > 10 * len(results)


def test_same_seed_gives_the_same_run() -> None:
    assert run_seed(7, ticks=60, recover=True) == run_seed(7, ticks=60, recover=True)


@pytest.mark.parametrize(
    "mutation",
    [
        broken_rules.vote_twice,
        broken_rules.vote_for_shorter_logs,
        broken_rules.keep_conflicts,
        broken_rules.respond_before_sync,
        broken_rules.commit_without_quorum,
        broken_rules.read_without_quorum,
    ],
)
def test_mutations_are_detected(
    mutation: broken_rules.Mutation, monkeypatch: pytest.MonkeyPatch
) -> None:
    mutation(monkeypatch)
    with pytest.raises((SafetyError, RaftError)) as caught:
        _run_all()
    assert "seed" in caught.value.__notes__[0]


def _run_all() -> None:
    for seed in range(QUICK_SEEDS):
        run_seed(seed, ticks=80, recover=False)


def test_oracle_checks_log_matching() -> None:
    oracle = Oracle()
    oracle.check_write(1, [Entry(2, 5, data=b"a")])
    oracle.check_write(1, [Entry(2, 5, data=b"a")])
    with pytest.raises(SafetyError, match="log matching"):
        oracle.check_write(2, [Entry(2, 5, data=b"a")])


def test_oracle_checks_state_machine_safety() -> None:
    oracle = Oracle()
    oracle.check_apply(1, Entry(1, 2))
    with pytest.raises(SafetyError, match="state machine"):
        oracle.check_apply(2, Entry(2, 2))


def test_oracle_allows_one_vote_per_term() -> None:
    oracle = Oracle()
    oracle.check_vote(1, 5, 2)
    oracle.check_vote(1, 5, 2)
    oracle.check_vote(1, 6, 3)
    with pytest.raises(SafetyError, match="votes"):
        oracle.check_vote(1, 5, 3)


@pytest.mark.parametrize(
    ("state", "holders", "is_quorum"),
    [
        pytest.param(ConfState((1, 2, 3)), {1, 2}, True, id="majority"),
        pytest.param(ConfState((1, 2, 3, 4)), {1, 2}, False, id="half"),
        pytest.param(ConfState((1, 2, 3), learners=(4,)), {1, 4}, False, id="learner"),
        pytest.param(ConfState((3,), voters_outgoing=(1, 2)), {1, 2}, False, id="outgoing-only"),
        pytest.param(ConfState((3,), voters_outgoing=(1, 2)), {1, 2, 3}, True, id="both-halves"),
    ],
)
def test_commitment_needs_a_majority_of_disks(
    state: ConfState, holders: set[int], is_quorum: bool
) -> None:
    disk = Disk(Snapshot(b"", state, 1, 1))
    node = Node(Config(id=1, storage=disk.storage, random_below=lambda n: 0))
    oracle = Oracle()
    try:
        oracle.check_commit(node, holders)
    except SafetyError:
        assert not is_quorum
    else:
        assert is_quorum


def test_disk_holds_durable_and_snapshotted_entries() -> None:
    disk = Disk(Snapshot(b"", ConfState((1,)), 4, 2))
    disk.submit(Write([Entry(3, 5)], None, None, sync=True))
    assert not disk.holds(5, 3)
    disk.complete()
    assert [disk.holds(index, 3) for index in (4, 5, 6)] == [True, True, False]
    assert not disk.holds(5, 2)


def test_isolated_hosts_are_unreachable_until_they_rejoin() -> None:
    connected: Counter[bool] = Counter()
    for seed in range(50):
        random = Random(seed)
        network = Network(Plan.draw(random, 10), random)
        network.isolate({1, 2}, (1, 2, 3, 4))
        assert network.is_connected(1, 2)
        assert network.is_connected(3, 4)
        connected[network.is_connected(3, 1)] += 1
        network.rejoin({1, 2})
        assert network.is_connected(3, 1)
    assert connected[False] > connected[True] > 0


def test_truncated_appends_keep_a_prefix() -> None:
    random = Random(1)
    plan = replace(Plan.draw(random, 10), truncation=1.0)
    message = Message(MessageType.APP, entries=(Entry(1, 2), Entry(1, 3)))
    network = Network(plan, random)
    kept = {len(network.maybe_truncate(message).entries) for _ in range(50)}
    assert kept == {0, 1}
    assert network.maybe_truncate(message).entries in ((), (Entry(1, 2),))
    network.healthy = True
    assert network.maybe_truncate(message) is message


def test_crash_loses_only_unsynced_writes() -> None:
    lost = 0
    for seed in range(50):
        disk = Disk(MemoryStorage().snapshot())
        disk.submit(Write([Entry(1, 1)], None, None, sync=True))
        disk.complete()
        disk.submit(Write([Entry(1, 2), Entry(1, 3)], None, None, sync=True))
        disk.crash(Random(seed))
        assert 1 <= disk.storage.last_index() <= 3
        lost += disk.storage.last_index() < 3
    assert 0 < lost < 50
