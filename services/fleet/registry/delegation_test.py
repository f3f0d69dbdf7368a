"""Tests for the rule by which a member changes shared keys for a worker."""

import json
from dataclasses import replace

import pytest

from services.fleet import unit as units
from services.fleet.model import Assignment, JobState, Placement, Removal
from services.fleet.registry import Change, Guard, changes, delegation
from services.fleet.registry.delegation import RefusedError
from services.fleet.registry.memory import Keys

ME, OTHER = "a" * 32, "b" * 32
WEB = units.unit("web.service", "[Service]\nExecStart=/bin/web\n", JobState.LAUNCHED)
JOB = units.unit(
    "job.service", "[Service]\nExecStart=/bin/job\n[X-Fleet]\nRunOnce=true\n", JobState.LAUNCHED
)


def registry(machine=ME):
    keys = Keys()
    for unit in (WEB, JOB):
        keys.apply(changes.put_unit(unit))
        keys.apply(changes.place(Placement(unit.name, machine, "", Assignment(hash=unit.hash))))
    return keys


def ask(keys, change):
    """Send a change from ME through its JSON form, and return whether it was applied."""
    received = delegation.decode(json.loads(json.dumps(delegation.encode(change))))
    approved = delegation.approve(received, ME, {item.key: item for item in keys.read("")})
    return approved is not None and keys.apply(approved)


def release(keys, machine):
    return changes.release(WEB.name, machine, keys.get(f"placed/{machine}/{WEB.name}").revision)


def finish(keys, unit, **fields):
    revision = keys.get(f"units/{unit.name}").revision
    return changes.put_unit(replace(unit, finished=True, **fields), revision)


def test_release_needs_the_engines_request():
    keys = registry()
    with pytest.raises(RefusedError):
        ask(keys, release(keys, ME)[0])
    keys.apply(changes.remove(Removal(WEB.name, ME)))
    as_holder, _ = release(keys, ME)
    assert ask(keys, as_holder)
    assert not keys.get("holder/web.service")
    assert not ask(keys, as_holder)  # A repetition after a lost response changes nothing.


def test_late_release_leaves_a_new_assignment_alone():
    keys = registry()
    keys.apply(changes.remove(Removal(WEB.name, ME)))
    late = release(keys, ME)
    keys.apply(changes.place(Placement(WEB.name, ME, previous=ME)))
    assert [ask(keys, change) for change in late] == [False, False]


def test_release_of_an_old_copy_leaves_the_new_holder_alone():
    keys = registry()
    keys.apply(changes.place(Placement(WEB.name, OTHER, previous=ME, overlap=True)))
    keys.apply(changes.remove(Removal(WEB.name, ME)))
    as_holder, fallback = release(keys, ME)
    with pytest.raises(RefusedError):
        ask(keys, replace(as_holder, guards=fallback.guards))
    assert [ask(keys, as_holder), ask(keys, fallback)] == [False, True]
    assert keys.get("holder/web.service").value == OTHER.encode()


def test_another_machines_units_are_out_of_reach():
    keys = registry(OTHER)
    keys.apply(changes.remove(Removal(WEB.name, OTHER)))
    for change in release(keys, OTHER):
        with pytest.raises(RefusedError):
            ask(keys, change)
    assert not ask(keys, finish(keys, JOB))


def test_finishing_changes_nothing_else():
    keys = registry()
    for change in (
        finish(keys, WEB),
        finish(keys, JOB, contents=WEB.contents),
        finish(keys, JOB, restarted=5.0),
        finish(keys, JOB, desired=JobState.INACTIVE),
    ):
        with pytest.raises(RefusedError):
            ask(keys, change)
    assert ask(keys, finish(keys, JOB))
    assert changes.load(keys.get("units/job.service").value)["finished"]


def test_kept_unit_is_marked_and_has_no_lease():
    approved = delegation.approve(changes.keep(WEB, ME, 7), ME, {})
    assert approved == changes.keep(WEB, ME, 0, by_worker=True)
    assert ask(Keys(), changes.withdraw(WEB.name, ME))


def test_response_needs_a_request_to_this_machine():
    keys = Keys()
    keys.apply(Change(puts=((f"asked/{ME}/1", b"{}"), (f"asked/{OTHER}/2", b"{}"))))
    assert ask(keys, changes.answer(ME, "1", b"\xff text", 3))
    assert keys.get("answered/1").value == b"\xff text"
    assert not ask(keys, changes.answer(ME, "2", b"text", 0))


def test_version_is_written_once():
    keys = Keys()
    assert [ask(keys, changes.initialize()) for _ in range(2)] == [True, False]


@pytest.mark.parametrize(
    "change",
    [
        Change(),
        changes.put_unit(WEB),
        changes.put_unit(replace(WEB, name="new.service"), 0),
        changes.place(Placement(WEB.name, ME, previous=OTHER)),
        changes.place(Placement(WEB.name, OTHER, is_global=True)),
        changes.keep(WEB, OTHER, 0),
        changes.keep(replace(WEB, name="no name"), ME, 0),
        changes.withdraw(WEB.name, OTHER),
        changes.answer(OTHER, "1", b"", 0),
        changes.release(WEB.name, ME, 0)[0],
        replace(changes.initialize(), deletes=("units/web.service",)),
        replace(changes.withdraw(WEB.name, ME), guards=(Guard("cluster/ca", b"guess"),)),
        Change(puts=(("version", b"2"),)),
        Change(puts=((f"changed/{ME}", b"{}"),)),
        Change(puts=((f"kept/web.service/{ME}", b'{"text":1,"desired":"launched"}'),)),
        Change(puts=((f"kept/web.service/{ME}", b'{"text":"\\ud800","desired":"loaded"}'),)),
        Change(deletes=("holder/web.service",)),
        Change(deletes=("engine",)),
    ],
)
def test_other_changes_are_refused(change):
    with pytest.raises(RefusedError):
        ask(registry(), change)


@pytest.mark.parametrize(
    "fields",
    [
        None,
        {},
        {"guards": [1], "puts": [], "deletes": []},
        {"guards": [["a", None, float("inf"), None]], "puts": [], "deletes": []},
        {"guards": [], "puts": [["a", "x"]], "deletes": []},
        {"guards": [], "puts": [], "deletes": [1]},
    ],
)
def test_malformed_changes_are_refused(fields):
    with pytest.raises(RefusedError):
        delegation.decode(fields)
