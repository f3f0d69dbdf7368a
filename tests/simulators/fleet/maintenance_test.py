"""Random maintenance keeps the rules of `maintenance`, and the search finds known faults."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace

import pytest

from services.fleet.agent import reconcile
from services.fleet.engine import drains, handover, moves, rebalancing, updates
from services.fleet.engine.state import ClusterState
from services.fleet.goals import GoalChange, Update, Wishes
from services.fleet.model import Drain, JobState
from services.fleet.registry import goal_keys
from services.fleet.unit import unit
from tests.simulators.fleet.maintenance import EFFECTS, History
from tests.simulators.fleet.workloads import WorkloadMachine

STEPS = 8


@pytest.mark.costly
def test_ordinary_maintenance_keeps_the_rules():
    effects = Counter()
    for seed in range(8):
        history = History(seed)
        assert history.play(STEPS) == [], f"seed {seed}"
        effects += history.effects
    assert effects.keys() == EFFECTS


def test_a_drain_does_not_wait_for_an_instance_that_was_stopped_while_it_started():
    assert History(647852479).play(8) == []


def test_a_drain_right_after_a_first_start_leaves_the_unit_with_its_data():
    assert History(356698933).play(8) == []


def test_a_drain_does_not_wait_for_the_whole_of_an_update():
    history = History(0)
    world, text = history.world, "[Service]\nExecStart=/bin/{}\n[X-Fleet]\nHealthCheck=true\n"
    for number in range(40):
        world.submit(unit(f"many@{number}.service", text.format("old"), JobState.LAUNCHED))
    world.run(30)
    stored = {name: found for name, found in world.units.items() if name.startswith("many@")}
    new = [unit(name, text.format("new"), JobState.LAUNCHED) for name in stored]
    world.commit(goal_keys.store(replace(Update.requested(new, stored, 0.0, 1), id="many")))
    world.run(5)
    machine = history.machines[0]
    history._set_overrides(machine, Drain("1"))
    history._wait("a drain", lambda: not any(name in stored for name in machine.local))
    updated = sum("/bin/new" in found for found in world.healthy["many"].values())
    assert updated <= 2 and not world.violations


FAULTS = {
    "a drain stops first": (
        (moves, "_stopping_first", lambda cluster, group, source: group),
        "lost its last healthy copy",
    ),
    "all instances move at once": (
        (moves, "awaited_sibling", lambda *_, **__: None),
        "move at once",
    ),
    "replicas gather": ((rebalancing, "separating_move", lambda *_: None), "share a machine"),
    "a failed move stays": (
        (handover, "_redirect_on_failure", lambda *_: False),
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
    "a unit that stops first forgets its source": (
        (ClusterState, "set_source", lambda *_: None),
        "broken machines|does not end",
    ),
    "a unit moves without its data": (
        (moves, "reason_to_stay", lambda *_: ""),
        "away from its data",
    ),
    "a unit fails over during a reboot": (
        (moves, "waits_for_machine", lambda *_: False),
        "away from its data",
    ),
    "a unit that is started again forgets its data": (
        (ClusterState, "home_of", lambda *_: None),
        "away from its data",
    ),
    "a slow service has only a minute": ((handover, "START_TIMEOUT_S", 60.0), "an ordinary drain"),
    "a broken machine is held against a version": (
        (updates._Updating, "_try_again", lambda *_: False),
        "does not end with the version",
    ),
    "an update misses new instances": (
        (updates._Updating, "_late_instances", lambda _: []),
        "does not end with the version",
    ),
    "an update overrules the operator": (
        (Wishes, "of", classmethod(lambda cls, unit: cls(unit.hash, JobState.LAUNCHED, 0.0))),
        "ends with the copies",
    ),
    "a drain kills a running job": (
        (reconcile, "_held_by_timers", lambda *_: set()),
        "cut short",
    ),
}


@pytest.mark.costly
@pytest.mark.parametrize(("patch", "expected"), FAULTS.values(), ids=FAULTS)
def test_the_search_finds_a_known_fault(patch, expected, monkeypatch):
    monkeypatch.setattr(*patch)
    violations = (text for seed in range(40) for text in History(seed).play(STEPS))
    assert any(part in text for text in violations for part in expected.split("|"))
