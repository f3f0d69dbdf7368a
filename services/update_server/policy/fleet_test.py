"""Ordinary fleets over weeks: a good release reaches every machine, without an operator."""

import pytest

from services.update_server.model import Plan, Stage, TimeWindow
from services.update_server.policy import shares
from services.update_server.policy.testkit import NEW
from services.update_server.policy.testkit_fleet import (
    DAY,
    HOUR,
    SATURDAY_NIGHT,
    WEEK,
    Fleet,
    Host,
    by_day,
    never,
    on_thursday_night,
    on_workdays,
)

CAREFUL = Plan((Stage(1, soak=2 * HOUR), Stage(10, soak=2 * HOUR), Stage(100)))
QUARTERS = Plan((Stage(25), Stage(50), Stage(100)))


def hosts(number, **behavior):
    return [Host(f"m{index}", **behavior) for index in range(number)]


@pytest.mark.costly
@pytest.mark.parametrize(
    ("behavior", "policy"),
    [({}, {"windows": SATURDAY_NIGHT}), ({"may_reboot": on_thursday_night}, {})],
)
def test_weekly_releases_and_a_weekly_window_leave_no_machine_out(behavior, policy):
    fleet = Fleet(hosts(12, **behavior), CAREFUL, **policy)
    for _ in range(3):
        fleet.run(WEEK)
        fleet.publish()
    assert not fleet.lacking(NEW)


@pytest.mark.costly
@pytest.mark.parametrize("days_between", [1, 7])
def test_a_machine_that_asks_first_and_never_reboots_does_not_take_each_window(days_between):
    stubborn = Host("stubborn", may_reboot=never, is_unlucky=True)
    fleet = Fleet([stubborn, *hosts(2)], CAREFUL, 2 * HOUR, windows=SATURDAY_NIGHT)
    for _ in range(35 // days_between):
        fleet.run(days_between * DAY)
        fleet.publish()
    assert not fleet.lacking(NEW)


def test_daily_releases_pass_the_stage_of_a_canary_that_is_switched_off():
    canary = Host("canary", is_on=never, is_unlucky=True)
    laptops = hosts(5, is_on=on_workdays, may_reboot=never)
    plan = Plan((Stage(0, soak=4 * HOUR), Stage(100)), canaries=("canary",))
    fleet = Fleet([canary, *laptops], plan, 2 * HOUR)
    for _ in range(10):
        fleet.run(DAY)
        fleet.publish()
    assert not fleet.lacking(NEW)


def test_releases_that_come_faster_than_the_soak_still_arrive():
    plan = Plan((Stage(0, soak=4 * HOUR), Stage(100)), canaries=("m0",))
    fleet = Fleet(hosts(4), plan, step=1800)
    for _ in range(16):
        fleet.run(HOUR)
        fleet.publish()
    assert not fleet.lacking(NEW)


@pytest.mark.parametrize("full_disks", [1, 3])
def test_full_disks_keep_nobody_waiting_and_are_reported(full_disks):
    fleet = Fleet(hosts(8), CAREFUL)
    for host in fleet.hosts[:full_disks]:
        host.has_full_disk = host.is_unlucky = True
    fleet.run(DAY)
    assert not fleet.lacking(NEW)
    fleet.run(DAY)
    progress = fleet.world.progress()
    assert progress.status.startswith("no progress since 2026-12-2")
    assert progress.seconds_left is None


@pytest.mark.parametrize("hours", [1, 2, 3, 4])
def test_a_machine_that_updates_and_goes_on_holiday_keeps_nobody_waiting(hours):
    fleet = Fleet(hosts(8), QUARTERS)
    fleet.run(hours * HOUR)
    next(host for host in fleet.hosts if host.version == NEW).is_on = never
    fleet.run(DAY)
    assert not fleet.lacking(NEW)


@pytest.mark.parametrize("trouble", [{"is_on": never}, {"may_reboot": never}])
def test_no_variant_waits_for_another(trouble):
    odd = Host("arm", board="aarch64-metal", is_unlucky=True, **trouble)
    fleet = Fleet([*hosts(20), odd], CAREFUL)
    fleet.run(DAY / 2)
    assert not fleet.lacking(NEW)


@pytest.mark.parametrize("trouble", [{"is_on": never}, {"has_full_disk": True}])
def test_a_named_canary_that_cannot_update_is_replaced_after_a_day(trouble):
    canary = Host("canary", is_unlucky=True, **trouble)
    fleet = Fleet([canary, *hosts(4)], Plan((Stage(0), Stage(100)), canaries=("canary",)))
    fleet.run(DAY - 2 * HOUR)
    assert len(fleet.lacking(NEW)) == 4
    fleet.run(DAY / 2)
    assert not fleet.lacking(NEW)


@pytest.mark.parametrize("board", ["x86_64-default", "aarch64-metal"])
def test_a_named_canary_that_puts_off_its_reboot_gets_one_substitute(board):
    canary = Host("canary", may_reboot=never, board=board, is_unlucky=True)
    plan = Plan((Stage(0, soak=DAY), Stage(100)), canaries=("canary",))
    fleet = Fleet([canary, *hosts(6)], plan)
    fleet.run(WEEK)
    fleet.publish()
    assert len(fleet.lacking(NEW)) == 6
    fleet.run(1.5 * DAY)
    assert len(fleet.lacking(NEW)) == 5
    fleet.run(DAY)
    assert not fleet.lacking(NEW)


def test_laptops_that_are_off_for_the_weekend_have_not_failed():
    fleet = Fleet(hosts(6, is_on=on_workdays, may_reboot=never), Plan(), percent=0)
    fleet.run(4 * DAY)
    fleet.world.set(percent=100)
    fleet.run(3 * DAY + HOUR)
    rollout = fleet.world.rollout
    assert (rollout.state, rollout.succeeded, rollout.failed) == ("finished", 6, 0)


def test_failed_downloads_neither_stop_a_rollout_nor_widen_its_stage():
    fleet = Fleet(hosts(30), Plan((Stage(20, soak=DAY), Stage(100))))
    fleet.outage_until = fleet.world.now + 6 * HOUR
    fleet.run(DAY)
    places = sum(shares.includes(20, host.id, NEW) for host in fleet.hosts)
    assert 30 - len(fleet.lacking(NEW)) == places
    fleet.run(DAY)
    assert not fleet.lacking(NEW)


def test_a_machine_that_never_reboots_gives_up_its_slot():
    stubborn = Host("stubborn", may_reboot=never, is_unlucky=True)
    fleet = Fleet([stubborn, *hosts(3)], Plan(), max_concurrent=1)
    fleet.run(DAY)
    assert not fleet.lacking(NEW)


@pytest.mark.parametrize(("is_on", "stalled"), [(by_day, True), (lambda _: True, False)])
def test_a_window_is_a_stall_only_if_the_machines_miss_it(is_on, stalled):
    window = TimeWindow("02:00", "2h") if stalled else TimeWindow("Sat 02:00", "2h")
    fleet = Fleet(hosts(3, is_on=is_on), CAREFUL, windows=(window,))
    fleet.run(3 * DAY)
    assert (fleet.world.rollout.stalled_at is not None) is stalled
    assert fleet.world.progress().seconds_left is None
