"""Mutation tests: for every deliberate Raft bug, some seed must detect it."""

from __future__ import annotations

import pytest

from services.etcd.raft.errors import RaftError
from tests.simulators.raft.broken_rules import MUTATIONS, Mutation
from tests.simulators.raft.invariants import SafetyError
from tests.simulators.raft.parallel_runs import TICKS
from tests.simulators.raft.run import run_seed

SEEDS = 10_000
KNOWN_SEEDS = (68, 94, 125, 176, 196, 224, 267, 343, 581)
"""Seeds that are known to detect the rarer mutations. They run first only to save time.

A change to Raft or to the simulator may change which seeds detect a mutation.
"""


@pytest.mark.parametrize("mutation", MUTATIONS, ids=lambda mutation: mutation.__name__)
def test_mutations_are_detected(mutation: Mutation, monkeypatch: pytest.MonkeyPatch) -> None:
    mutation(monkeypatch)
    with pytest.raises((SafetyError, RaftError)):
        _run_all()


def _run_all() -> None:
    for seed in (*KNOWN_SEEDS, *range(SEEDS)):
        run_seed(seed, ticks=TICKS, recover=False)
