"""Proof that the oracle sees each broken rule, by some seed."""

from __future__ import annotations

import pytest

from services.etcd.raft.errors import RaftError
from services.etcd.raft.sim.broken_rules import SABOTAGES, Sabotage
from services.etcd.raft.sim.invariants import SafetyError
from services.etcd.raft.sim.parallel_runs import TICKS
from services.etcd.raft.sim.run import run_seed

SEEDS = 10_000
TELLING = (68, 94, 125, 176, 196, 224, 267, 343, 581)
"""Seeds that have shown the rarer faults. They go first, for speed alone: a change of the core or
the simulator may make others telling."""


@pytest.mark.parametrize("breaks", SABOTAGES, ids=lambda breaks: breaks.__name__)
def test_broken_rules_are_noticed(breaks: Sabotage, monkeypatch: pytest.MonkeyPatch) -> None:
    breaks(monkeypatch)
    with pytest.raises((SafetyError, RaftError)):
        _run_all()


def _run_all() -> None:
    for seed in (*TELLING, *range(SEEDS)):
        run_seed(seed, ticks=TICKS, recover=False)
