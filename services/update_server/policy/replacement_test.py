"""Plans, pauses, ways back and earlier rollouts outlast their rollouts."""

from dataclasses import replace

import pytest

from services.update_server.errors import ConflictError
from services.update_server.model import Plan, SlotFile, Stage
from services.update_server.policy import replacement, rollouts
from services.update_server.policy.testkit import NEW, NEWEST, OLD, World

FILE = SlotFile("root", 1, "AAAA")
CAREFUL = Plan((Stage(0.001, confirm=True), Stage(100)))


def publish(world, version=NEWEST, **terms):
    world.sign(version, **terms)
    world.follow()


@pytest.fixture
def world():
    """NEW has finished, and the rollout of NEWEST has begun, which has only the default variant."""
    world = World()
    world.sign(NEW, architectures={"arm64": FILE}, flavors={"metal": FILE})
    world.update(["first"])
    world.wait(10)
    publish(world)
    return world


def test_the_forward_plan_outlasts_a_cancellation_and_a_downgrade():
    world = World(CAREFUL)
    world.steer("cancel")
    world.start(NEW)
    world.start(OLD, Plan(downgrade=True))
    publish(world)
    assert (world.rollout.version, world.rollout.plan) == (NEWEST, CAREFUL)


def test_a_way_back_outlasts_a_later_release_and_its_withdrawal():
    world = World(CAREFUL)
    world.start(OLD, Plan(downgrade=True))
    publish(world)
    assert world.check("straggler", NEW) == OLD
    publish(world, withdrawn="bad")
    assert (world.check("good"), world.check("straggler", NEW)) == ("cancelled", OLD)
    world.start(NEW, Plan())
    assert world.check("good") == NEW


@pytest.mark.parametrize("board", ["aarch64-metal", "x86_64-metal"])
def test_a_dropped_variant_gets_the_last_release_that_has_it(world, board):
    assert (world.check("other", board=board), world.check("pc")) == (NEW, NEWEST)


def test_a_late_machine_gets_the_proven_release_within_the_limits_until_that_fails(world):
    world.steer("cancel")
    world.set(max_concurrent=1)
    assert [world.check(name) for name in "ab"] == [NEW, "max-concurrent"]
    world.roll_back("a")
    assert world.check("b") == "cancelled"


def test_the_proven_release_does_not_erase_a_rollback(world):
    assert world.check("a") == NEWEST
    world.roll_back("a")
    assert world.update(["a"]) == ["a"]
    world.reset()
    assert world.check("a", NEW) == "rolled-back"


def test_a_pinned_agent_is_listed_with_what_it_does(world):
    agent = {"pin": NEWEST, "channel": "alpha"}
    world.steer("pause")
    assert world.check("a", **agent) == "pinned"
    world.steer("cancel")
    assert world.check("a", **agent) == "cancelled"
    assert world.check("a", **agent, staged=NEWEST) == "pinned"


@pytest.mark.parametrize("how", ["older", "restaged", "group paused", "paused before a restore"])
def test_a_version_that_an_operator_held_is_no_fallback(how):
    world = World()
    world.update(["first"])
    world.wait(10)
    if how == "group paused":
        world.state.group = replace(world.state.group, paused_at=world.now)
    elif how == "paused before a restore":
        backup = world.backup()
        world.steer("pause")
        world.sign(NEWEST)
        world.start(NEWEST, CAREFUL)
        world.restore(backup)
    else:
        world.start(OLD if how == "older" else NEW, CAREFUL)
    world.sign(NEWEST)
    world.start(NEWEST, CAREFUL)
    world.state.group = replace(world.state.group, paused_at=None)
    assert world.check("other") == "stage"


def staged_world():
    """NEW is in the second of three stages."""
    world = World(Plan((Stage(0, soak=0), Stage(0.001, soak=60), Stage(100)), canaries=("c",)))
    world.sign(NEW, architectures={"arm64": FILE})
    world.update(["c"])
    world.wait(10)
    assert world.rollout.stage == 1
    return world


def soak(world):
    for _ in range(3):
        world.wait(40)
        world.send("c", NEW)


def test_a_replaced_rollout_goes_through_its_stages_for_each_variant():
    world = staged_world()
    publish(world)
    assert world.check("a") == "stage"
    assert [(each.version, each.percent) for each in world.progress().earlier] == [(NEW, 0.001)]
    soak(world)
    assert world.check("a") == NEW
    assert [world.check(name, board="arm64-usr") for name in "xy"] == [NEW, "architecture"]


@pytest.mark.parametrize("how", ["hotfix", "paused before", "paused afterwards", "rollback"])
def test_a_replaced_rollout_that_may_be_bad_goes_no_further(how):
    world = staged_world()
    world.check("a")
    if how == "paused before":
        world.steer("pause")
    publish(world, cohort=NEW if how == "hotfix" else "")
    if how == "rollback":
        world.roll_back("c")
    else:
        world.steer("pause" if how == "paused afterwards" else "resume")
    soak(world)
    assert world.check("a") != NEW


def test_only_the_approval_lifts_a_halt(world):
    world.steer("cancel")
    world.set(require_approval=True)
    world.start(NEWEST)
    assert NEWEST in world.state.group.halts
    approved = rollouts.approve(world.rollout, "second", world.now)
    assert not replacement.steered(world.state.group, world.rollout, approved).halts


def test_a_way_back_ends_neither_by_accident_nor_silently_and_keeps_its_plan_to_itself():
    world = World()
    world.update(["a"])
    world.start(OLD, replace(CAREFUL, downgrade=True, stop_above_percent=100, canaries=("x",)))
    world.wait(10)
    assert "--version 1.0.0 --downgrade" in world.progress().warnings[0]
    with pytest.raises(ConflictError, match="is halted"):
        replacement.default_version(world.state.catalog, world.state.group, world.rollout)
    publish(world)
    assert world.rollout.plan == Plan()
    assert [found.versions for found in world.suspects()] == [(NEW,)]


def test_a_version_goes_on_with_its_own_plan_when_the_channel_returns_to_it():
    world = World(CAREFUL)
    world.sign(NEWEST)
    world.start(NEWEST, Plan())
    publish(world, withdrawn="bad")
    assert (world.rollout.plan, world.check("a")) == (CAREFUL, "stage")


def test_a_proven_version_needs_no_stages_when_the_channel_returns_to_it(world):
    world.start(NEWEST, CAREFUL)
    publish(world, withdrawn="bad")
    assert (world.check("a"), world.state.group.next_plan) == (NEW, CAREFUL)


def test_the_pause_of_a_restore_does_not_cost_a_proof():
    world = World()
    world.update(["first"])
    world.wait(10)
    backup = world.backup()
    publish(world)
    world.restore(backup)
    world.state.group = replace(world.state.group, paused_at=world.now)
    world.follow()
    assert NEW in world.state.group.earlier


def test_a_machine_that_was_ordered_back_waits_for_a_newer_release():
    world = World()
    world.update(["a"])
    world.order("a", OLD)
    assert (world.check("a", NEW), world.check("a", OLD)) == (OLD, "pinned")
    publish(world)
    assert world.check("a") == NEWEST


def test_an_order_does_not_outlast_the_pause_of_its_rollout():
    world = World(CAREFUL)
    world.check("a")
    world.order("a", NEW)
    world.now += 1
    world.steer("pause")
    publish(world)
    assert (world.check("a"), world.machines["a"].ordered_version) == ("stage", None)


def test_a_pause_holds_its_own_version_and_no_other(world):
    world.steer("pause")
    publish(world, "4.0.0")
    assert world.check("a", NEW) == "4.0.0"
    publish(world, "4.0.0", withdrawn="bad")
    assert (world.rollout.version, world.check("b", NEW)) == (NEWEST, "paused")
    world.steer("resume")
    assert (world.check("b", NEW), world.state.group.halts) == (NEWEST, {})


def test_a_paused_version_is_no_barrier_to_pass_through():
    world = World()
    world.steer("pause")
    publish(world, floor=NEW)
    assert world.check("a") == "floor"
    assert world.last.wait.text.endswith("the rollout of 2.0.0 was paused")


def test_the_withdrawal_of_a_paused_release_does_not_pause_the_one_before(world):
    world.steer("pause")
    publish(world, withdrawn="bad")
    assert world.check("a") == NEW


def test_the_barrier_of_an_earlier_release_is_tested_by_one_machine_which_is_replaced_once():
    world = World(Plan((Stage(0, soak=0), Stage(100)), canaries=("c",)))
    world.set(percent=0)  # This ends the rollout of NEW when it is replaced.
    publish(world, floor=NEW)
    world.set(percent=100)
    assert (world.check("c", NEW), world.check("c", NEWEST)) == (NEWEST, "up-to-date")
    world.check("a")
    world.wait(10)
    publish(world, "4.0.0", percent=0)
    for tester in ("dead", "dead too"):
        assert (world.check(tester), world.check("a") != NEW) == (NEW, True)
        world.now += 4000
        world.age(gone=False)
        world.wait(10)
    assert world.check("a") != NEW
    world.delete("dead")
    world.wait(10)
    assert (world.check("a"), world.check("a", NEW)) == (NEW, NEWEST)
    assert world.check("b") != NEW
    world.check("a", NEWEST)
    world.wait(10)
    assert world.check("b") == NEW


@pytest.mark.parametrize("action", [None, "pause", "cancel"])
def test_a_way_back_from_a_withdrawn_release_outlasts_the_hotfix(action):
    world = World(CAREFUL)
    if action:
        world.steer(action)
    publish(world, NEW, withdrawn="corrupts data")
    world.start(OLD, Plan(downgrade=True))
    publish(world, "1.2.0")
    assert world.rollout.version == "1.2.0"
    assert world.check("was off", NEW) == OLD


def test_machines_that_never_left_do_not_make_a_downgrade_look_quick():
    world = World()
    world.start(OLD, Plan(downgrade=True))
    world.check("good")
    assert world.check("bad", NEW) == OLD
    world.wait(10)
    assert world.progress().seconds_left > 30 * 60
