from dataclasses import replace

import pytest

from services.update_server.errors import ConflictError
from services.update_server.model import EventKind, Plan, Ramp, RolloutState, Stage
from services.update_server.policy import following, holds, machine_counts, rollouts, widening
from services.update_server.policy.testkit import NEW, NEWEST, World

IDS = [f"m{number}" for number in range(300)]
STAGED = Plan((Stage(10, soak=60), Stage(50, soak=0, confirm=True), Stage(100)))


def fail(world, machines):
    for each in machines:
        world.report(each, EventKind.FAILED, error_code=9)


def test_stages_wait_for_success_for_the_soak_and_for_a_confirmation():
    world = World(STAGED)
    first = [each for each in IDS if world.check(each) == NEW]
    world.update(first[: len(first) // 2])
    world.wait(600)
    assert world.rollout.stage == 0
    assert f"{len(first) // 2} of {len(first)} machines updated" in world.progress().status
    world.update(first)
    world.wait(60)
    assert world.progress().status == "stage 1 of 3 has succeeded, and soaks for another 10 s"
    world.wait(10)
    world.update(first)
    world.wait(10)
    assert world.rollout.percent == 50
    world.update(IDS)
    world.wait(600)
    assert "waits for an operator" in world.progress().status
    assert world.progress().seconds_left is None
    world.rollout = rollouts.advance(world.rollout, world.now)
    world.update(IDS)
    world.wait(10)
    assert (world.rollout.state, world.rollout.succeeded) == (RolloutState.FINISHED, 300)
    assert world.check("late") == NEW


def test_an_empty_group_does_not_run_through_its_stages_and_an_empty_stage_takes_a_substitute():
    world = World(Plan((Stage(0.001, soak=60), Stage(100))))
    world.wait(600)
    assert world.progress().status == "waiting for the group's first machine"
    assert world.check("a") == "stage"
    world.wait(600)
    assert world.rollout.stage == 0
    assert world.check("a") == NEW


def test_a_stage_does_not_wait_for_machines_that_cannot_update():
    world = World(Plan((Stage(50, 100, soak=0), Stage(100))), oem_blacklist=("ec2",))
    world.update(IDS[:100])
    for each in IDS[100:200]:
        world.check(each, oem="ec2")
    for each in IDS[200:]:
        world.check(each, NEWEST)
    world.wait(10)
    assert world.rollout.stage == 1


def test_a_plan_that_ends_below_all_machines_stays_there():
    world = World(Plan((Stage(10, soak=0),)))
    world.update(IDS)
    world.wait(100)
    assert world.progress().status == "the plan ends at 10% of machines"
    with pytest.raises(ConflictError, match="no further stage"):
        rollouts.advance(world.rollout, world.now)


def test_advancing_a_stage_that_has_just_ended_skips_none():
    rollout = rollouts.advance(World(STAGED).rollout, 1, expected=0)
    with pytest.raises(ConflictError, match="in stage 2 by now"):
        rollouts.advance(rollout, 1, expected=0)


@pytest.mark.costly
def test_a_ramp_counts_neither_pauses_nor_outages():
    world = World(Plan(ramp=Ramp(1000, 100)))
    world.update(IDS)
    world.wait(200)
    assert world.rollout.percent == 10
    world.update(IDS)
    world.wait(200)
    assert (world.rollout.percent, world.progress().seconds_left) == (30, 800)
    running = world.state.group
    world.state.group = replace(running, paused_at=world.now)
    world.wait(500)
    world.state.group, world.rollout = running, rollouts.pause(world.rollout, world.now)
    world.now += 5000
    world.rollout = rollouts.resume(world.rollout, world.now)
    world.wait(5000, step=5000)
    assert world.rollout.percent == 30
    world.update(IDS)
    world.wait(700)
    assert world.rollout.percent == 100


def test_by_default_one_rollback_stops_a_rollout_until_it_is_reset():
    world = World()
    world.update(IDS[:100])
    assert world.check("a") == world.check("b") == NEW
    world.roll_back("a")
    assert world.check("b", staged=NEW) == world.check("c") == "stopped"
    assert world.progress().status == "stopped: 1 machine rolled back"
    with pytest.raises(ConflictError, match="is stopped"):
        rollouts.resume(world.rollout, world.now)
    world.reset(retry=False)
    assert [world.check(each) for each in "abc"] == ["rolled-back", NEW, NEW]
    world.roll_back("c")
    assert world.rollout.state is RolloutState.STOPPED


@pytest.mark.parametrize(
    ("plan", "granted", "stops_at"),
    [
        (Plan(), 10, 3),
        (Plan(), 100, 6),
        (Plan(stop_after_failures=2), 100, 2),
        (Plan(stop_above_percent=0), 100, 1),
        (Plan(stop_above_percent=10, stop_after_failures=50), 100, 11),
    ],
)
def test_errors_that_reach_a_threshold_hold_a_rollout_until_a_retry_works(plan, granted, stops_at):
    world = World(plan)
    assert {world.check(each) for each in IDS[:granted]} == {NEW}
    fail(world, IDS[: stops_at - 1])
    world.wait(10)
    assert not holds.reasons(world.rollout)
    fail(world, [IDS[stops_at]])
    world.wait(10)
    assert holds.reasons(world.rollout)[0].startswith(f"{stops_at} of {granted} updates failed")
    assert world.check("late") == "unproven"
    world.set(retry_after=0)
    assert world.update([IDS[stops_at]])
    world.wait(10)
    assert world.check("late") == NEW


def test_rollbacks_that_reach_a_threshold_stop_every_variant():
    world = World(Plan(stop_after_failures=2))
    for name in "ab":
        assert world.check(name) == NEW
        world.roll_back(name)
    assert world.check("metal", board="x86_64-metal") == "stopped"


def test_failures_during_a_pause_stop_the_rollout_when_it_is_resumed():
    world = World()
    world.check("a")
    world.rollout = rollouts.pause(world.rollout, world.now)
    world.roll_back("a")
    assert rollouts.resume(world.rollout, world.now).state is RolloutState.STOPPED


def test_a_rollout_in_which_everything_failed_does_not_finish():
    world = World(Plan(stop_above_percent=100))
    world.check("a")
    fail(world, "a")
    world.wait(10)
    assert world.progress().status == "too few updates succeeded: 1 machine failed"


def test_approval_needs_a_second_person_and_has_no_way_around():
    world = World(STAGED, require_approval=True)
    assert world.check("a") == "approval"
    for change in (rollouts.pause, rollouts.resume, rollouts.advance):
        with pytest.raises(ConflictError, match="is pending"):
            change(world.rollout, world.now)
    with pytest.raises(ConflictError, match="is pending"):
        rollouts.reset(world.rollout, world.now, retry=True)
    with pytest.raises(ConflictError, match="cannot approve"):
        rollouts.approve(world.rollout, "author", world.now)
    world.rollout = rollouts.approve(world.rollout, "reviewer", world.now)
    assert world.update(IDS)


def test_an_automatic_rollout_inherits_the_stages_but_no_pause_or_downgrade():
    world = World(STAGED)
    world.start(NEW, Plan(downgrade=True))
    next_rollout = following.follow(world.state.group, rollouts.pause(world.rollout, 1), NEWEST, 2)
    assert (next_rollout.plan, next_rollout.state) == (STAGED, RolloutState.RUNNING)


def test_the_time_left_follows_the_pace_and_the_limits():
    world = World(Plan((Stage(10, 100, soak=1000), Stage(100))))
    first = [each for each in IDS if world.check(each) == NEW]
    world.update(first[: len(first) // 2])
    world.wait(100)
    assert world.progress().seconds_left == pytest.approx(100 + 1000 + 200, abs=20)
    world.set(max_per_period=10, period=3600)
    assert world.progress().seconds_left == pytest.approx(28 * 3600, abs=3600)


def test_the_status_tells_when_time_will_not_help_and_only_then():
    world = World(Plan((Stage(100),), stop_above_percent=100))
    world.check("a", channel="stable")
    world.wait(10)
    assert "not signed" in world.progress().status
    assert world.progress().seconds_left is None
    world.update(IDS[:20])
    assert world.check("a") == NEW
    fail(world, "a")
    assert "too few" not in world.progress().status


def test_the_note_of_a_stop_keeps_counting():
    world = World()
    for each in [each for each in "abc" if world.check(each) == NEW]:
        world.roll_back(each)
    assert world.rollout.note == "3 machines rolled back"


def test_no_part_of_an_outage_is_soak():
    world = World(STAGED)
    world.update(IDS)
    world.wait(10)
    world.wait(40, step=40)
    assert world.rollout.elapsed == 0
    counts = machine_counts.GroupCount(), world.snapshot(world.rollout)
    now = world.now + 20
    assert widening.tick(world.state, world.rollout, *counts, now, now - 1).elapsed == 1
