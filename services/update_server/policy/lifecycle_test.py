import random
from collections import Counter
from dataclasses import replace

import pytest

from services.update_server.model import BUSY, Event, EventKind, Plan, RolloutState, State
from services.update_server.policy import lifecycle
from services.update_server.policy.testkit import NEW, NEWEST, OLD, World

TOLERANT = Plan(stop_above_percent=100)


def fall_silent(world, machine):
    change = lifecycle.fall_silent(world.state, world.machines[machine], world.now)
    world.machines[machine] = change.machine
    world.state.usage.busy[""] -= 1


def test_the_timeline_of_an_update():
    world = World()
    world.check("a")
    for kind in (EventKind.DOWNLOAD_STARTED, EventKind.DOWNLOAD_FINISHED, EventKind.INSTALLED):
        world.report("a", kind)
    world.report("a", EventKind.REBOOTED, NEW)
    assert world.check("a", NEW) == "up-to-date"
    assert " ".join(event.kind for event in world.events) == (
        "registered granted download-started download-finished installed rebooted complete"
    )
    assert (world.machines["a"].state, world.rollout.succeeded) == (State.COMPLETE, 1)


def test_a_machine_that_starts_over_is_never_stuck():
    world = World()
    world.check("a")
    for kind in (EventKind.DOWNLOAD_STARTED, EventKind.INSTALLED):
        world.report("a", kind)
        assert world.check("a") == NEW
    assert world.rollout.granted == 1


def test_events_outside_an_update_are_kept_and_count_for_nothing():
    world = World(Plan(stop_after_failures=1))
    world.report("a", EventKind.REBOOTED)
    world.report("a", EventKind.FAILED, error_code=37)
    assert [event.detail for event in world.events] == ["", "", "HTTP error"]
    assert (world.machines["a"].state, world.rollout.failed) == (State.IDLE, 0)


def test_a_return_from_the_version_is_a_rollback():
    world = World()
    world.update(["a"])
    assert world.check("a", OLD) == "rolled-back"
    assert (world.rollout.succeeded, world.rollout.failed, world.rollout.state) == (0, 1, "stopped")


@pytest.mark.parametrize(("channel", "seconds"), [("alpha", 60), ("", 86400)])
def test_a_reinstallation_is_no_rollback(channel, seconds):
    world = World()
    world.update(["a"])
    world.now += seconds
    assert world.check("a", OLD, channel=channel) == NEW
    assert (world.rollout.failed, world.rollout.state) == (0, "running")


@pytest.mark.parametrize("kind", [EventKind.DOWNLOAD_STARTED, EventKind.DEFERRED])
def test_a_machine_that_is_off_before_its_reboot_has_not_failed(kind):
    world = World()
    world.check("a")
    world.report("a", kind)
    fall_silent(world, "a")
    assert (world.rollout.failed, world.check("a")) == (0, NEW)


def test_an_error_is_retried_later():
    world = World()
    world.check("a")
    world.report("a", EventKind.FAILED, error_code=9)
    world.report("a", EventKind.FAILED, error_code=9)
    assert (world.check("a"), world.rollout.failed) == ("failed", 1)
    world.now += 3600
    world.set(retry_after=None)
    assert world.check("a") == "failed"
    world.set(retry_after=3600)
    assert world.check("a") == NEW


def test_a_rollback_is_retried_only_on_request_and_only_once():
    world = World(TOLERANT)
    world.check("a")
    world.roll_back("a")
    world.roll_back("a")
    world.now += 86400
    assert (world.check("a", failed=(NEW,)), world.rollout.rolled_back) == ("rolled-back", 1)
    world.reset(retry=True)
    assert world.check("a", failed=(NEW,)) == NEW
    assert world.last.order
    world.roll_back("a")
    assert (world.check("a", failed=(NEW,)), world.rollout.rolled_back) == ("rolled-back", 1)
    assert world.rollout.brake_rolled_back == 1


def test_a_rollback_after_success_counts():
    world = World()
    world.update(["a"])
    world.roll_back("a")
    assert (world.machines["a"].state, world.machines["a"].version) == (State.ROLLED_BACK, OLD)
    assert world.rollout.state is RolloutState.STOPPED


def test_a_machine_that_waits_for_its_own_window_keeps_its_slot_and_is_not_silent():
    world = World(max_concurrent=1)
    world.check("a")
    world.report("a", EventKind.DEFERRED, detail="the reboot window opens on Saturday")
    assert world.machines["a"].reason_text == "the reboot window opens on Saturday"
    assert world.machines["a"].state not in lifecycle.MAY_FALL_SILENT
    assert world.check("b") == "max-concurrent"
    assert world.check("a", staged=NEW, channel="alpha") == NEW
    assert world.machines["a"].state in lifecycle.MAY_FALL_SILENT


def test_a_declined_order_frees_the_slot_and_is_not_repeated():
    world = World(max_concurrent=1)
    world.check("a")
    world.machines["a"] = replace(world.machines["a"], ordered_version=NEW, ordered_at=1)
    world.report("a", EventKind.DECLINED, detail="updates are off")
    assert (world.check("b"), world.rollout.failed) == (NEW, 0)
    assert world.machines["a"].ordered_version is None


def test_a_silent_machine_that_returns_is_counted_once():
    world = World(TOLERANT)
    for each in "abc":
        world.check(each)
        fall_silent(world, each)
    assert (world.rollout.failed, world.rollout.silent) == (3, 3)
    world.report("a", EventKind.REBOOTED, NEW)
    world.roll_back("b")
    world.check("c", staged=NEW)
    assert (world.rollout.succeeded, world.rollout.failed, world.rollout.silent) == (1, 1, 0)


def test_no_order_of_requests_exceeds_a_limit_or_leaves_a_machine_without_a_reason():
    rng = random.Random(1)
    world = World(TOLERANT, max_concurrent=4, max_per_zone=2, max_zones=3, retry_after=0)
    for _ in range(5000):
        world.now += 10
        number = rng.randrange(30)
        machine, zone = f"m{number}", f"z{number % 5}"
        if rng.random() < 0.02:
            world.set(hold_reboots=rng.random() < 0.3)
            world.reset(retry=True)
        elif rng.random() < 0.6:
            world.check(machine, zone=zone, staged=rng.choice(["", "", NEW]))
        else:
            world.report(machine, rng.choice(list(EventKind)), rng.choice([OLD, OLD, NEW]))
        busy = Counter(each.zone for each in world.machines.values() if each.state in BUSY)
        assert busy == +world.state.usage.busy
        assert busy.total() <= 4
        assert len(busy) <= 3
        assert max(busy.values(), default=0) <= 2
        assert all(m.reason_text for m in world.machines.values() if m.state in ("waiting", "held"))
    assert sum(event.kind is EventKind.COMPLETE for event in world.events) > 20
    assert max(world.rollout.granted, world.rollout.succeeded, world.rollout.failed) <= 30


@pytest.mark.parametrize(
    ("before", "after", "failed"),
    [("", "", 1), ("one", "two", 1), ("one", "one", 0)],
)
def test_a_new_boot_on_the_old_version_after_the_installation_is_a_rollback(before, after, failed):
    world = World(max_concurrent=1)
    world.check("a", boot_id=before)
    world.send("a", events=(Event(EventKind.INSTALLED),), boot_id=before)
    world.send("a", events=(Event(EventKind.REBOOTED),), boot_id=after)
    assert world.rollout.rolled_back == failed
    assert world.check("b") == ("stopped" if failed else "max-concurrent")


def test_a_machine_that_was_silent_and_is_back_on_the_old_version_has_rolled_back():
    world = World()
    world.check("a", boot_id="one")
    world.report("a", EventKind.INSTALLED)
    fall_silent(world, "a")
    assert world.check("a", boot_id="two") == "rolled-back"
    assert (world.rollout.failed, world.rollout.silent, world.rollout.state) == (1, 0, "stopped")


def test_retries_of_one_machine_count_once():
    world = World(retry_after=0)
    for _ in range(5):
        assert world.check("a") == NEW
        world.report("a", EventKind.FAILED, error_code=9)
    assert (world.rollout.granted, world.rollout.failed, world.rollout.state) == (1, 1, "running")


@pytest.mark.parametrize("spelling", ["2.0.0+build7", "v2.0.0", "2.0.0.0"])
def test_another_spelling_of_the_version_is_a_success_and_ends_an_order(spelling):
    world = World()
    world.check("a")
    world.machines["a"] = replace(world.machines["a"], ordered_version=NEW, ordered_at=1)
    assert world.check("a", spelling) == "up-to-date"
    assert (world.rollout.succeeded, world.machines["a"].ordered_version) == (1, None)


def test_an_order_ends_when_it_has_lost_its_purpose():
    world = World()
    world.sign(NEWEST)
    for each, version in (("a", NEW), ("b", NEWEST)):
        world.send(each)
        world.machines[each] = replace(world.machines[each], ordered_version=version, ordered_at=1)
    assert world.check("a", NEWEST) == "up-to-date"
    world.sign(NEWEST, withdrawn="bad")
    assert world.check("b") == NEW


@pytest.mark.parametrize(
    ("requests", "shared"),
    [("a1 b2 c3", True), ("a1 a2 a1", True), ("a b a", True), ("a1 a2 a3 b4 b5", False)],
)
def test_clones_are_noticed(requests, shared):
    world = World()
    for each in requests.split():
        world.check("m", alias=each[0], boot_id=each[1:])
    assert (world.machines["m"].shared_at is not None) is shared


def test_clones_on_two_versions_are_one_success_and_no_rollback():
    world = World()
    for boot in "1212":
        world.check("m", boot_id=boot)
    for _ in range(3):
        world.check("m", NEW, boot_id="3")
        world.check("m", OLD, boot_id="2")
    assert (world.rollout.succeeded, world.rollout.failed) == (1, 0)


def test_a_server_offers_only_what_it_serves_and_cancels_nothing():
    world = World()
    assert world.check("a") == NEW
    world.state.files.served = frozenset()
    assert [world.check(each) for each in "ab"] == [NEW, "repository"]
