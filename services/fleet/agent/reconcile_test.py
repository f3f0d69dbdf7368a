"""Tests for the actions that the reconciler plans."""

from __future__ import annotations

from dataclasses import replace

import pytest

from services.fleet.agent.reconcile import (
    AssignedUnit,
    Linger,
    Load,
    LocalUnit,
    Session,
    Start,
    Stop,
    Unload,
    reconcile,
)
from services.fleet.model import Assignment, CutOff, Health, JobState, Requirements, Unit
from services.fleet.registry import changes
from services.fleet.unit_state import UnitState

UNIT = Unit("u", "[Service]\n")
ACTIVE = UnitState("u", "m", UNIT.hash, "loaded", "active", "running", since=100.0)
FAILED = UnitState("u", "m", UNIT.hash, "loaded", "failed", "failed", since=100.0)
DEAD = UnitState("u", "m", UNIT.hash, "loaded", "inactive", "dead")
STARTED_EXTERNALLY = UnitState("u", "m", UNIT.hash, "loaded", "active", "running")
OLD = UnitState("u", "m", "0" * 40, "loaded", "active", "running", since=100.0)

KEEP, STOP, STAY = CutOff.KEEP, CutOff.STOP, CutOff.STAY
LAUNCHED, LOADED, INACTIVE = JobState.LAUNCHED, JobState.LOADED, JobState.INACTIVE

CASES = {
    "new": (LAUNCHED, None, [Load(UNIT), Start()]),
    "only loaded": (LOADED, None, [Load(UNIT)]),
    "already running": (LAUNCHED, ACTIVE, []),
    "already loaded": (LAUNCHED, DEAD, [Start()]),
    "failed unit is left to systemd": (LAUNCHED, FAILED, []),
    "changed contents": (LAUNCHED, OLD, [Stop(), Load(UNIT), Start()]),
    "stopped": (LOADED, ACTIVE, [Stop(), Load(UNIT)]),
    "stopped after it failed": (LOADED, FAILED, [Stop(), Load(UNIT)]),
    "still stopped": (LOADED, DEAD, []),
    "loaded, and started by its timer": (LOADED, STARTED_EXTERNALLY, []),
    "agent killed during a cut-off stop": (LAUNCHED, STARTED_EXTERNALLY, [Start()]),
    "unassigned": (INACTIVE, ACTIVE, [Stop(), Unload()]),
    "unassigned while dead": (INACTIVE, DEAD, [Stop(), Unload()]),
    "already unloaded": (INACTIVE, None, []),
    "no assignment": (None, ACTIVE, [Stop(), Unload()]),
}


def plan(assigned, state, session=None, now=0.0, reported=None, busy=frozenset(), cut_off=KEEP):
    local = {"u": LocalUnit(state, cut_off)} if state else {}
    effective = session or Session(30.0, 30.0, True)
    already_reported = {"u": state} if reported is None else reported
    return reconcile(assigned, local, already_reported, busy, effective, now)


def steps(*args, **kwargs):
    return plan(*args, **kwargs).steps.get("u", [])


@pytest.mark.parametrize(("desired", "state", "expected"), CASES.values(), ids=CASES)
def test_steps_for_each_assignment(desired, state, expected):
    assigned = {"u": AssignedUnit(UNIT, Assignment(desired, UNIT.hash), 7)} if desired else {}
    assert steps(assigned, state) == expected
    assert steps(assigned, state, busy={"u"}) == []


def test_a_restart_is_done_once():
    assigned = {"u": AssignedUnit(UNIT, Assignment(LAUNCHED, UNIT.hash, restarted=101.0))}
    assert steps(assigned, ACTIVE) == [Start()]
    again = UnitState("u", "m", UNIT.hash, "loaded", "active", "running", since=101.5)
    assert steps(assigned, again) == []


def test_unit_does_not_start_before_its_contents_are_fetched():
    assert steps({"u": AssignedUnit(Unit("u", ""), Assignment(LAUNCHED, UNIT.hash))}, None) == []


def test_changes_are_reported_once():
    assigned = {"u": AssignedUnit(UNIT, Assignment(LAUNCHED, UNIT.hash))}
    assert plan(assigned, ACTIVE, reported={}).reports == [ACTIVE]
    assert plan(assigned, ACTIVE, reported={"u": ACTIVE}).reports == []


def test_unit_is_released_after_it_is_unloaded():
    assigned = {"u": AssignedUnit(UNIT, Assignment(INACTIVE), 7)}
    assert plan(assigned, ACTIVE).releases == {}
    assert plan(assigned, None).releases == {"u": 7}
    assert plan(assigned, None, busy={"u"}).releases == {}


CUT = {
    "keep: before the lease expires": (KEEP, 29.0, []),
    "keep: after the lease expires": (KEEP, 31.0, []),
    "stay: after the lease expires": (STAY, 1000.0, []),
    "stop: not during etcd failover": (STOP, 19.0, []),
    "stop: before the lease expires": (STOP, 20.0, [Stop(30.0), Unload()]),
}


@pytest.mark.parametrize(("cut_off", "now", "expected"), CUT.values(), ids=CUT)
def test_cut_off(cut_off, now, expected):
    cut = Session(30.0, 30.0, current=False)
    for assigned in ({}, {"u": AssignedUnit(UNIT, Assignment(LAUNCHED, UNIT.hash))}):
        assert steps(assigned, ACTIVE, cut, now, cut_off=cut_off) == expected
        assert steps(assigned, None, cut, now) == []


def test_possibly_stale_removal_is_deferred():
    assigned = {"u": AssignedUnit(UNIT, Assignment(INACTIVE), 7)}
    assert steps(assigned, ACTIVE, Session(30.0, 30.0, current=False)) == []


def test_cut_off_unit_does_not_start_near_lease_expiry():
    stops = Unit("u", UNIT.contents, requirements=Requirements(cut_off=STOP))
    assigned = {"u": AssignedUnit(stops, Assignment(LAUNCHED, UNIT.hash))}
    late = Session(30.0, 30.0, current=True)
    assert steps(assigned, None, late, 21.0) == []
    assert steps(assigned, ACTIVE, late, 21.0, cut_off=STOP) == [Stop(30.0), Unload()]
    assert steps(assigned, None, late, 1.0) == [Load(stops), Start()]


def test_stop_request_stops_a_unit_that_something_else_started():
    assigned = {"u": AssignedUnit(UNIT, Assignment(LOADED, UNIT.hash, restarted=7.0))}
    assert steps(assigned, STARTED_EXTERNALLY) == [Stop(), Load(UNIT, 7.0)]
    obeyed = {"u": LocalUnit(STARTED_EXTERNALLY, KEEP, 7.0)}
    assert not reconcile(assigned, obeyed, {}, set(), Session(30.0, 30.0, True), 0.0).steps


@pytest.mark.parametrize(
    ("reason", "waits"),
    [("shop.service is no longer on this machine", True), ("it is inactive or destroyed", False)],
)
def test_an_older_leader_that_finishes_a_move_does_not_cut_a_run_short(reason, waits):
    stored = {"reason": reason, "desired": "inactive", "hash": "", "restarted": 0.0}
    release = AssignedUnit(UNIT, changes.decode_assignment(changes.dump(stored)))
    local = {
        "u": LocalUnit(STARTED_EXTERNALLY, KEEP),
        "u.timer": LocalUnit(ACTIVE, KEEP, job="u", is_triggered=True),
    }
    found = reconcile(dict.fromkeys(local, release), local, {}, set(), Session(30, 30, True), 0.0)
    assert Stop() in found.steps["u.timer"]
    assert ("u" not in found.steps) == waits


@pytest.mark.parametrize(
    ("desired", "text", "restarted"),
    [(LOADED, "", 0.0), (INACTIVE, "", 0.0), (LAUNCHED, "new", 0.0), (LAUNCHED, "", 101.0)],
    ids=["stop", "destroy", "update in place", "restart"],
)
def test_a_replica_lingers_if_its_clients_can_go_elsewhere(desired, text, restarted):
    def lingers(name, *, is_global=False, **fields):
        unit = Unit(name, text, requirements=Requirements(is_global=is_global))
        serving = replace(ACTIVE, name=name, hash=Unit(name, "").hash, ports=("80/tcp",))
        local = {name: LocalUnit(replace(serving, **fields), KEEP)}
        assigned = {name: AssignedUnit(unit, Assignment(desired, unit.hash, restarted))}
        found = reconcile(assigned, local, {}, set(), Session(30.0, 30.0, True), 0.0)
        return found.steps[name][0] == Linger()

    assert lingers("web@1.service") and lingers("web.service", is_global=True)
    assert not lingers("web.service"), "that would only make the outage longer"
    assert not lingers("web@1.service", ports=())
    assert not lingers("web@1.service", health=Health.UNHEALTHY)


@pytest.mark.parametrize(
    ("assignment", "may_finish"),
    [
        pytest.param(Assignment(INACTIVE, graceful=True), True, id="move"),
        pytest.param(Assignment(LAUNCHED, UNIT.hash), True, id="new file"),
        pytest.param(Assignment(LOADED, UNIT.hash), False, id="stop"),
        pytest.param(Assignment(INACTIVE), False, id="forced move"),
    ],
)
def test_a_running_job_may_finish_unless_it_is_stopped(assignment, may_finish):
    def steps(state, reported):
        assigned, local = AssignedUnit(UNIT, assignment), LocalUnit(state, KEEP, is_job=True)
        session = Session(expires=30.0, ttl=30.0, current=True)
        return reconcile({"u": assigned}, {"u": local}, {"u": reported}, set(), session, 0.0).steps

    running, ended = replace(OLD, active="activating"), replace(OLD, active="inactive")
    assert bool(steps(running, running)) == bool(steps(ended, running)) != may_finish
    assert steps(ended, ended)
