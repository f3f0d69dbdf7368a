"""Random maintenance keeps the rules of `maintenance`, and the search finds known faults."""

from __future__ import annotations

from collections import Counter

import pytest

from services.fleet.agent import reconcile
from services.fleet.engine import drains, machine_index, moves, updates
from services.fleet.engine.scheduler import Scheduler
from services.fleet.goals import GoalChange
from services.fleet.sim.maintenance import EFFECTS, History
from services.fleet.sim.workloads import WorkloadMachine

STEPS = 8


def test_ordinary_maintenance_keeps_the_rules():
    effects = Counter()
    for seed in range(8):
        history = History(seed)
        assert history.play(STEPS) == [], f"seed {seed}"
        effects += history.effects
    assert effects.keys() == EFFECTS


FAULTS = {
    "a drain stops first": (
        (moves, "_stopping_first", lambda cluster, group, source: group),
        "lost its last healthy copy",
    ),
    "all instances move at once": (
        (moves, "awaited_sibling", lambda *_, **__: None),
        "move at once",
    ),
    "replicas gather": ((machine_index, "MAX_PASSED_OVER", 0), "share a machine"),
    "a failed move stays": (
        (Scheduler, "go_back_on_failure", lambda *_: None),
        "broken machines|does not end",
    ),
    "a bad version is not rolled back": (
        (updates._Updating, "_restore", lambda self, *_: GoalChange(self._finish().goal)),
        "ends with the copies",
    ),
    "a drain looks only at the holder": (
        (drains._Draining, "advance", lambda *_: []),
        "says nothing of",
    ),
    "a timer's history stays on its machine": (
        (WorkloadMachine, "_last_run", lambda self, name: self._stamps.get(name, 0.0)),
        "numbers of runs",
    ),
    "a drain kills a running job": (
        (reconcile, "_held_by_timers", lambda *_: set()),
        "cut short",
    ),
}


@pytest.mark.parametrize(("patch", "expected"), FAULTS.values(), ids=FAULTS)
def test_the_search_finds_a_known_fault(patch, expected, monkeypatch):
    monkeypatch.setattr(*patch)
    violations = (text for seed in range(40) for text in History(seed).play(STEPS))
    assert any(part in text for text in violations for part in expected.split("|"))
