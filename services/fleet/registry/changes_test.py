"""Tests that different versions of fleetd can read each other's records."""

import asyncio

from services.fleet.model import JobState, Outcome
from services.fleet.registry import MemoryStore, Registry, changes
from services.fleet.unit import unit
from services.fleet.unit_state import UnitState
from services.lib.runtime import tasks

STATE = UnitState("a.service", "m", "h", "loaded", "failed", "failed", 5.0)


def test_new_fields_of_a_state_are_where_version_1_ignores_them():
    state = UnitState("a", "m", "h", "loaded", outcome=Outcome.REFUSED, cause="no", restarts=2)
    ((_, value),) = changes.report(state, 1).puts
    assert changes.load(value).keys() <= {"hash", "load", "active", "sub", "since", "used"}
    assert changes.decode_state("m", "a", value) == state


def test_unknown_keys_and_outcomes_are_ignored():
    ((_, value),) = changes.report(STATE, 1).puts
    newer = changes.load(value) | {"x": 1, "used": {"y": 2, "details": {"outcome": "z"}}}
    assert changes.decode_state("m", "a.service", changes.dump(newer)) == STATE


def test_incomplete_state_of_version_1_is_hidden():
    store = MemoryStore()
    value = changes.dump({"hash": "h", "load": "", "active": "", "sub": ""})
    store.keys.apply(changes.Change(puts=(("states/m/a.service", value),)))
    assert tasks.run(Registry(store).states()) == ()


def test_finished_mark_belongs_to_one_run():
    async def body():
        registry = Registry(MemoryStore())
        job = unit("a.service", "[Service]\nType=oneshot\n", JobState.LAUNCHED)
        await registry.put(job)
        for since, action, finished in (
            (5.0, registry.set_desired(job.name, JobState.LAUNCHED), True),
            (5.0, registry.restart(job.name, 6.0), False),
            (5.0, asyncio.sleep(0), False),  # This is a late report of the previous run.
            (7.0, registry.set_desired(job.name, JobState.LOADED), False),
        ):
            await registry.finish(UnitState(job.name, "m", job.hash, since=since))
            await action
            assert (await registry.unit(job.name)).finished == finished

    tasks.run(body())


def test_no_volumes_differs_from_no_report_about_them():
    for has_volumes in (True, False, None):
        ((_, value),) = changes.report(UnitState("a", "m", "h", has_volumes=has_volumes), 1).puts
        assert changes.decode_state("m", "a", value).has_volumes is has_volumes
