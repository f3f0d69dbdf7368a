"""What a machine does, case by case."""

from __future__ import annotations

import pytest

from services.fleet.agent.reconcile import (
    Contact,
    Load,
    Local,
    Start,
    Stop,
    Unload,
    Wanted,
    reconcile,
)
from services.fleet.model import CutOff, Desired, Order, Requirements, Unit, UnitState

UNIT = Unit("u", "[Service]\n")
ACTIVE = UnitState("u", "m", UNIT.hash, "loaded", "active", "running", since=100.0)
FAILED = UnitState("u", "m", UNIT.hash, "loaded", "failed", "failed", since=100.0)
DEAD = UnitState("u", "m", UNIT.hash, "loaded", "inactive", "dead")
TOLD = UnitState("u", "m", UNIT.hash, "loaded", "active", "running")
OLD = UnitState("u", "m", "0" * 40, "loaded", "active", "running", since=100.0)

KEEP, STOP, STAY = CutOff.KEEP, CutOff.STOP, CutOff.STAY
LAUNCHED, LOADED, INACTIVE = Desired.LAUNCHED, Desired.LOADED, Desired.INACTIVE

CASES = {
    "new": (LAUNCHED, None, [Load(UNIT), Start()]),
    "only loaded": (LOADED, None, [Load(UNIT)]),
    "runs": (LAUNCHED, ACTIVE, []),
    "loaded before": (LAUNCHED, DEAD, [Start()]),
    "failed, and is left to systemd": (LAUNCHED, FAILED, []),
    "another text": (LAUNCHED, OLD, [Stop(), Unload(), Load(UNIT), Start()]),
    "stopped": (LOADED, ACTIVE, [Stop(), Unload(), Load(UNIT)]),
    "stopped after it failed": (LOADED, FAILED, [Unload(), Load(UNIT)]),
    "still stopped": (LOADED, DEAD, []),
    "loaded, and started by its timer": (LOADED, TOLD, []),
    "it was killed while it stopped it for want of a lease": (LAUNCHED, TOLD, [Start()]),
    "let go of": (INACTIVE, ACTIVE, [Stop(), Unload()]),
    "let go of while dead": (INACTIVE, DEAD, [Unload()]),
    "gone": (INACTIVE, None, []),
    "not ordered": (None, ACTIVE, [Stop(), Unload()]),
}


def todo(wanted, state, contact=None, now=0.0, reported=None, busy=frozenset(), cut_off=KEEP):
    local = {"u": Local(state, cut_off)} if state else {}
    known = contact or Contact(30.0, 30.0, True)
    told = {"u": state} if reported is None else reported
    return reconcile(wanted, local, told, busy, known, now)


def steps(*args, **more):
    return todo(*args, **more).steps.get("u", [])


@pytest.mark.parametrize(("desired", "state", "expected"), CASES.values(), ids=CASES)
def test_orders(desired, state, expected):
    wanted = {"u": Wanted(UNIT, Order(desired, UNIT.hash), 7)} if desired else {}
    assert steps(wanted, state) == expected
    assert steps(wanted, state, busy={"u"}) == []


def test_a_restart_is_done_once():
    wanted = {"u": Wanted(UNIT, Order(LAUNCHED, UNIT.hash, restarted=101.0))}
    assert steps(wanted, ACTIVE) == [Start()]
    again = UnitState("u", "m", UNIT.hash, "loaded", "active", "running", since=101.5)
    assert steps(wanted, again) == []


def test_nothing_starts_before_its_text_is_known():
    assert steps({"u": Wanted(Unit("u", ""), Order(LAUNCHED, UNIT.hash))}, None) == []


def test_changes_are_reported_once():
    wanted = {"u": Wanted(UNIT, Order(LAUNCHED, UNIT.hash))}
    assert todo(wanted, ACTIVE, reported={}).reports == [ACTIVE]
    assert todo(wanted, ACTIVE, reported={"u": ACTIVE}).reports == []


def test_the_registry_is_told_when_a_unit_has_ended_as_ordered():
    wanted = {"u": Wanted(UNIT, Order(INACTIVE), 7)}
    assert todo(wanted, ACTIVE).releases == {}
    assert todo(wanted, None).releases == {"u": 7}
    assert todo(wanted, None, busy={"u"}).releases == {}


CUT = {
    "goes on": (KEEP, 29.0, []),
    "goes on when the lease is over": (KEEP, 31.0, []),
    "stays when the lease is over": (STAY, 1000.0, []),
    "does not stop while another member of etcd may answer": (STOP, 19.0, []),
    "stops before the lease is over": (STOP, 20.0, [Stop(30.0), Unload()]),
}


@pytest.mark.parametrize(("cut_off", "now", "expected"), CUT.values(), ids=CUT)
def test_cut_off(cut_off, now, expected):
    cut = Contact(30.0, 30.0, current=False)
    for wanted in ({}, {"u": Wanted(UNIT, Order(LAUNCHED, UNIT.hash))}):
        assert steps(wanted, ACTIVE, cut, now, cut_off=cut_off) == expected
        assert steps(wanted, None, cut, now) == []


def test_an_order_to_let_go_waits_while_it_may_be_old():
    wanted = {"u": Wanted(UNIT, Order(INACTIVE), 7)}
    assert steps(wanted, ACTIVE, Contact(30.0, 30.0, current=False)) == []


def test_what_must_have_ended_with_the_lease_does_not_start_shortly_before():
    stops = Unit("u", UNIT.text, requirements=Requirements(cut_off=STOP))
    wanted = {"u": Wanted(stops, Order(LAUNCHED, UNIT.hash))}
    late = Contact(30.0, 30.0, current=True)
    assert steps(wanted, None, late, 21.0) == []
    assert steps(wanted, ACTIVE, late, 21.0, cut_off=STOP) == [Stop(30.0), Unload()]
    assert steps(wanted, None, late, 1.0) == [Load(stops), Start()]
