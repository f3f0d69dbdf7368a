import datetime
from dataclasses import replace

import pytest

from services.lib.release.version import parse_version
from services.lib.trust import Blob, Offer
from services.update.install.choice import in_rollout
from services.update_server.model import EventKind, Plan, Stage, State, TimeWindow
from services.update_server.policy import following, rollouts, shares
from services.update_server.policy.testkit import NEW, NEWEST, OLD, World

IDS = [f"{number:032x}" for number in range(10_000)]
EVENING = (TimeWindow("Mon 20:00", "1h"),)


@pytest.mark.costly
def test_ten_percent_of_ten_thousand_are_the_machines_of_a_signed_ten_percent():
    world = World(Plan((Stage(10), Stage(100))))
    chosen = [each for each in IDS if world.check(each) == NEW]
    assert 900 <= len(chosen) <= 1100
    blob = Blob("", "", 0)
    signed = Offer(parse_version(NEW), blob, blob, blob, datetime.datetime.min, rollout=10)
    assert chosen == [each for each in IDS if in_rollout(each, signed)]
    assert chosen != [each for each in IDS if shares.includes(10, each, NEWEST)]


@pytest.mark.parametrize(
    ("stage", "cap", "signed", "reason"),
    [(10, 50, 50, "stage"), (50, 10, 50, "percent"), (50, 50, 10, "signed-percent")],
)
def test_the_smallest_share_decides(stage, cap, signed, reason):
    world = World(Plan((Stage(stage),)), percent=cap)
    world.sign(NEW, percent=signed)
    for each in IDS[:200]:
        assert world.check(each) == (NEW if shares.includes(10, each, NEW) else reason)


@pytest.mark.parametrize(("stage", "cap", "signed"), [(10, 50, 50), (50, 10, 50), (100, 100, 10)])
def test_a_hotfix_goes_to_the_machines_of_its_base(stage, cap, signed):
    world = World(percent=cap)
    world.sign("2.1.0", percent=signed, cohort=NEW)
    world.start("2.1.0", Plan((Stage(stage),)))
    chosen = [machine for machine in IDS[:200] if world.check(machine) == "2.1.0"]
    assert chosen == [machine for machine in IDS[:200] if shares.includes(10, machine, NEW)]


def test_machines_that_need_nothing_are_registered_and_idle():
    world = World()
    assert world.check("a", NEW) == world.check("b", NEWEST) == "up-to-date"
    assert {machine.state for machine in world.machines.values()} == {State.IDLE}


@pytest.mark.parametrize("version", ["ForcedUpdate", "", "1.10", "2.0.0-rc.1", "1.0.0+2021-04-27"])
def test_any_text_is_accepted_as_an_older_version(version):
    assert World().check("a", version) == NEW


def test_only_releases_that_are_signed_for_both_channels_are_given():
    world = World()
    assert world.check("a", channel="stable") == "not-signed"
    assert world.check("a", channel="alpha") == NEW
    world.sign(NEW, withdrawn="it eats disks")
    assert world.check("a") == "withdrawn"
    assert "it eats disks" in world.machines["a"].reason_text
    assert world.state.usage.busy.total() == 0


def test_a_barrier_comes_first():
    world = World()
    world.sign(NEWEST, floor=NEW)
    world.start(NEWEST)
    assert world.check("a") == NEW
    assert world.check("a", NEW) == NEWEST
    world.sign(NEW, withdrawn="bad")
    assert world.check("b") == "floor"


def test_the_highest_version():
    world = World(max_version=NEW)
    world.sign(NEWEST)
    assert world.state.catalog.head("alpha", NEW) == NEW
    assert world.check("a") == NEW
    assert world.check("a", NEW) == "max-version"
    world.set(max_version="1.5")
    assert world.check("b") == "max-version"


def test_a_release_without_a_rollout_is_named():
    world = World(follow=False)
    world.sign(NEWEST)
    assert following.version_to_follow(world.state.catalog, world.state.group) is None
    assert world.check("a", NEW) == "no-rollout"


def test_only_a_downgrade_lowers_a_version():
    world = World()
    world.start(OLD)
    assert world.check("a", NEW) == "up-to-date"
    world.start(OLD, Plan(downgrade=True))
    assert world.check("a", NEW) == OLD
    world.report("a", EventKind.REBOOTED, OLD)
    assert world.machines["a"].state is State.COMPLETE


def test_pins_and_excluded_oems():
    world = World(oem_blacklist=("ec2",))
    assert world.check("a", oem="ec2") == "oem"
    assert world.check("b", pin=OLD) == "pinned"
    assert world.check("c", NEW, pin=OLD) == OLD


def test_a_slot_is_kept_until_the_update_ends():
    world = World(max_concurrent=2)
    assert [world.check(each) for each in "abca"] == [NEW, NEW, "max-concurrent", NEW]
    assert world.rollout.granted == 2
    assert world.check("c") == "max-concurrent"
    assert world.interval("c") == 300
    world.report("a", EventKind.INSTALLED)
    assert world.check("c") == "max-concurrent"
    world.report("a", EventKind.REBOOTED, NEW)
    world.report("b", EventKind.FAILED, error_code=9)
    assert [world.check(each) for each in "cde"] == [NEW, NEW, "max-concurrent"]


def test_zones():
    world = World(max_per_zone=1, max_zones=2)
    answers = [world.check(each, zone=each[0]) for each in ("a1", "a2", "b1", "c1")]
    assert answers == [NEW, "max-per-zone", NEW, "max-zones"]
    world.report("a1", EventKind.REBOOTED, NEW)
    assert world.check("c1", zone="c") == NEW


def test_finished_updates_still_count_towards_the_period():
    world = World(max_per_period=2)
    assert world.update(list("abc")) == ["a", "b"]
    assert world.check("c") == "max-per-period"


def test_a_machine_is_told_to_return_when_the_window_opens():
    world = World(windows=EVENING, timezone="Europe/Berlin")
    assert world.check("a") == "window"
    assert "2026-12-28 19:00 UTC" in world.machines["a"].reason_text
    assert world.interval("a") == 0
    world.now += 7 * 3600 - 600
    assert world.check("a") == "window"
    assert 600 < world.interval("a") <= 630
    world.now += world.interval("a")
    assert world.check("a") == NEW
    world.now += 3600
    assert world.check("a", staged=NEW) == f"{NEW} window"


def test_download_early_and_reboot_in_the_window():
    world = World(windows=EVENING, download_early=True, max_concurrent=1)
    for each in "ab":
        assert world.check(each) == f"{NEW} window"
        world.report(each, EventKind.INSTALLED)
        assert world.machines[each].state is State.HELD
    world.now += 8 * 3600
    assert [world.check(each, staged=NEW) for each in "ab"] == [NEW, f"{NEW} max-concurrent"]
    assert world.rollout.granted == 2


def test_held_reboots_keep_the_pace_when_they_are_allowed():
    world = World(hold_reboots=True, max_per_period=1)
    for each in "ab":
        assert world.check(each) == f"{NEW} reboot-held"
        world.report(each, EventKind.INSTALLED)
        world.state.usage.downloads = 0
    world.set(hold_reboots=False)
    assert [world.check(each, staged=NEW) for each in "aba"] == [NEW, f"{NEW} max-per-period", NEW]


@pytest.mark.parametrize("paused", ["group", "rollout"])
def test_a_pause_stops_machines_that_were_granted(paused):
    world = World(max_per_period=2)
    assert world.check("a") == world.check("b") == NEW
    world.report("b", EventKind.INSTALLED)
    group, rollout = world.state.group, world.rollout
    if paused == "group":
        world.state.group = replace(group, paused_at=world.now)
    else:
        world.rollout = rollouts.pause(rollout, world.now)
    assert world.check("a") == world.check("b", staged=NEW) == "paused"
    assert world.state.usage.busy.total() == 0
    world.state.group, world.rollout = group, rollout
    assert world.check("b", staged=NEW) == NEW


def test_an_order_overrides_the_rollout_and_ends_with_the_update():
    world = World(Plan((Stage(0.001),)), windows=EVENING)
    world.rollout = rollouts.pause(world.rollout, world.now)
    assert world.check("a") == "paused"
    world.machines["a"] = replace(
        world.machines["a"], ordered_version=NEW, ordered_at=world.now + 1
    )
    assert world.check("a") == NEW
    assert world.last.order
    world.rollout = rollouts.pause(world.rollout, world.now + 2)
    assert world.check("a", staged=NEW) == "paused"
    world.report("a", EventKind.REBOOTED, NEW)
    assert world.machines["a"].ordered_version is None


def test_intervals():
    world = World()
    world.check("a", NEW)
    assert world.interval("a") == 0
    world.set(interval=120)
    assert world.interval("a") == 120
    world.machines["a"].interval = 10
    assert world.interval("a") == 10
    world.set(interval=None, silence_timeout=90)
    world.check("b")
    assert world.interval("b") == 30


def test_a_dry_run_grants_nothing():
    world = World(max_concurrent=1)
    assert world.check("a", dry_run=True) == world.check("b") == NEW
    assert world.rollout.granted == 1
