"""A rollout widens only on evidence, for each variant, and says what it waits for."""

import pytest

from services.update_server.model import EventKind, Plan, Ramp, SlotFile, Stage, TimeWindow
from services.update_server.policy import stalls
from services.update_server.policy.testkit import NEW, NEWEST, OLD, World

ARM = {"board": "aarch64-metal"}
IDS = [f"m{number}" for number in range(40)]


def with_canaries(*canaries):
    world = World(Plan((Stage(0, soak=60), Stage(100)), canaries=canaries))
    world.sign(NEW, architectures={"arm64": SlotFile("root", 1, "AAAA")})
    return world


def soak(world, machines):
    world.wait(100)
    world.update(machines)
    world.wait(10)


def test_canaries_that_die_during_the_soak_prove_nothing():
    world = with_canaries("c*")
    world.update(["c1", "c2"])
    assert world.check("c1", NEW) == "up-to-date"
    assert 300 < world.interval("c1") <= 330
    soak(world, ["c1"])
    assert world.progress().status.endswith("waits to hear again from 1 updated machine")
    world.wait(3600, step=30)
    assert "took the update and fell silent" in world.progress().status
    world.update(["c1"])
    world.age(gone=True)
    soak(world, ["c1"])
    assert "stage 1 waits for 1 machine that took the update" in world.progress().status
    assert "`instance delete`" in world.progress().hint
    assert world.check("other") == "stage"
    world.delete("c2")
    soak(world, ["c1"])
    assert world.check("other") == NEW


def test_a_machine_that_updates_late_has_its_own_soak():
    world = with_canaries("c*")
    world.update(["c1"])
    world.wait(100)
    world.update(["c1", "c2", "c2"])
    world.wait(10)
    assert world.rollout.stage == 0


def test_the_successes_of_one_variant_do_not_hide_the_failures_of_another():
    world = with_canaries("m*", "a*")
    assert world.check("a1", **ARM) == world.check("a2", **ARM) == NEW
    world.now += 4000
    world.update(IDS)
    world.age(gone=False)
    soak(world, IDS)
    assert "2 arm64 machines that took the update and fell silent" in world.progress().status
    assert (world.check("pc"), world.check("graviton", **ARM)) == (NEW, "unproven")
    world.reset()
    world.now += 86400
    world.age(gone=True)
    world.check("graviton")
    world.wait(10)
    assert world.check("graviton") == NEW


def test_errors_hold_only_their_variant_and_only_for_a_while():
    world = with_canaries("*")
    world.update([f"pc{number}" for number in range(100)])
    assert {world.check(name, **ARM) for name in "abc"} == {NEW}
    for name in "abc":
        world.report(name, EventKind.FAILED, error_code=9)
    world.wait(10)
    assert world.progress().status.endswith(
        "on hold: 3 of 3 arm64 updates failed within an hour, which is more than 5%"
    )
    assert (world.check("d", **ARM), world.check("pc")) == ("unproven", NEW)
    world.wait(3600, step=3600)
    assert world.check("d") == NEW


def test_a_canary_that_matches_nothing_is_named():
    world = with_canaries("web-1", "board=arm64")
    world.update(["web-1"])
    soak(world, ["web-1"])
    assert world.rollout.stage == 0
    assert world.progress().status.endswith("matches these canaries: board=arm64")


@pytest.mark.parametrize("forced", [False, True])
def test_a_variant_that_no_stage_had_goes_through_the_stages_alone(forced):
    world = with_canaries("c")
    world.update(["c"])
    soak(world, ["c"])
    world.wait(10)
    assert world.rollout.state == "finished"
    assert [world.check(name, **ARM) for name in "ab"] == [NEW, "unproven"]
    assert world.update(["a"]) == ["a"]
    assert world.check("b") == "unproven"
    world.wait(10)
    assert "has succeeded on arm64 machines, and soaks" in world.progress().warnings[0]
    if forced:
        world.steer("advance")
    else:
        soak(world, ["a"])
    assert world.check("b") == NEW


@pytest.mark.parametrize("plan", [Plan((Stage(0.01, soak=0), Stage(100))), Plan(ramp=Ramp(900, 1))])
def test_a_machine_that_was_installed_with_the_version_proves_nothing(plan):
    world = World(plan)
    world.check("fresh", NEW)
    world.wait(1000)
    assert world.progress().status == "waiting for a machine that needs the update to 2.0.0"
    assert world.update(IDS) == []
    world.wait(10)
    assert world.update(IDS) == IDS[:1]


def test_the_stages_of_a_downgrade_count_only_machines_that_must_move():
    world = World()
    world.update(["bad1", "bad2", "bad3"])
    world.start(OLD, Plan((Stage(10, soak=14400), Stage(100)), downgrade=True))
    world.update(IDS)
    world.wait(20)
    assert world.rollout.updated == 0
    assert OLD in [world.check(name, NEW) for name in ("bad1", "bad2", "bad3")]


def test_a_stage_without_further_machines_needs_its_soak_but_no_window():
    world = World(Plan((Stage(50, soak=60), Stage(50.001, soak=60), Stage(100))))
    world.update(IDS)
    world.set(windows=(TimeWindow("Sat 03:00", "1h"),))
    for stage in (1, 2):
        soak(world, IDS)
        assert world.rollout.stage == stage


def test_a_ramp_stands_still_when_its_updated_machines_fall_silent():
    world = World(Plan(ramp=Ramp(1000, 100)), silence_timeout=100, interval=30)
    world.update(IDS)
    soak(world, IDS)
    world.wait(1000)
    assert world.rollout.percent <= 20
    assert "fell silent" in world.progress().status


def test_a_restart_does_not_forget_the_canaries_that_died():
    world = with_canaries("c*")
    world.update(["c1", "c2"])
    world.start(NEW)
    world.now += 4000
    world.update(["c1"])
    world.age(gone=True)
    soak(world, ["c1"])
    assert "waits for 1 machine that took the update" in world.progress().status


@pytest.mark.parametrize("is_past_barrier", [False, True])
def test_a_restart_with_a_narrower_plan_takes_back_the_places_of_the_old_one(is_past_barrier):
    world = World()
    world.sign(NEWEST, floor=NEW if is_past_barrier else None)
    world.follow()
    running = NEW if is_past_barrier else OLD
    for name in "abc":
        world.check(name)
        world.report(name, EventKind.REBOOTED if is_past_barrier else EventKind.INSTALLED, running)
    world.start(NEWEST, Plan((Stage(0.001), Stage(100))))
    world.wait(10)
    assert [world.check(name, running) for name in "abc"].count(NEWEST) == 1


def test_a_short_later_stage_does_not_shorten_the_soak_of_a_late_variant():
    world = with_canaries("c")
    world.start(NEW, Plan((Stage(0, soak=60), Stage(99.9, soak=0), Stage(100)), canaries=("c",)))
    world.update(["c"])
    soak(world, ["c"])
    world.check("a", **ARM)
    world.update(["a"])
    world.wait(10)
    assert (world.rollout.percent, world.check("b", **ARM)) == (100, "unproven")


def test_an_early_advance_keeps_the_test_of_a_late_variant_whose_machine_can_be_deleted():
    world = with_canaries("c")
    world.update(["c"])
    for action in ("pause", "advance", "resume"):
        world.steer(action)
        world.wait(10)
    assert world.update(IDS) == IDS
    assert [world.check(name, **ARM) for name in "ab"] == [NEW, "unproven"]
    world.delete("a")
    world.wait(10)
    assert [world.check(name, **ARM) for name in "bd"] == [NEW, "unproven"]


def test_a_ramp_waits_for_an_exhausted_limit():
    world = World(Plan(ramp=Ramp(400, 100)), max_per_period=1)
    for _ in range(6):
        soak(world, IDS)
    assert world.rollout.percent == 25
    assert world.progress().status.endswith("waits for the group's limits")


def test_evidence_expires_while_a_stage_waits_for_its_confirmation():
    world = World(Plan((Stage(50, soak=60, confirm=True), Stage(100))))
    world.update(IDS)
    soak(world, IDS)
    assert "has succeeded" in world.progress().status
    world.wait(4000, step=4000)
    assert "fell silent" in world.progress().status


def test_a_barrier_that_no_stage_took_has_a_tester_whose_soak_is_no_jump_of_the_clock():
    world = with_canaries("c")
    world.sign(NEWEST, floor=NEW)
    world.follow()
    assert (world.check("c", NEW), world.check("c", NEWEST)) == (NEWEST, "up-to-date")
    soak(world, ["c"])
    assert [world.check(name) for name in "ab"] == [NEW, "unproven"]
    assert "the barrier 2.0.0 only after a" in world.progress().warnings[0]
    assert (world.check("a", NEW), world.check("a", NEWEST)) == (NEWEST, "up-to-date")
    world.now = world.state.steady_since = world.now + 7200
    assert world.update(["a", "b"]) == []
    world.wait(10)
    assert world.check("b") == "unproven"
    soak(world, ["a"])
    assert world.check("b") == NEW


def test_an_advance_does_not_clear_a_variant_whose_canaries_fell_silent():
    world = with_canaries("c*")
    world.start(NEW, Plan((Stage(0, soak=60, confirm=True), Stage(100)), canaries=("c*",)))
    world.check("c-arm", **ARM)
    world.update(["c", "c-arm"])
    soak(world, ["c"])
    world.steer("advance")
    assert (world.check("pc"), world.check("a", **ARM)) == (NEW, "unproven")


def test_a_ramp_waits_for_the_machines_own_reboot_windows():
    world = World(Plan(ramp=Ramp(400, 100)))
    first, *others = (name for name in IDS if world.check(name) == NEW)
    for name in others:
        world.report(name, EventKind.DEFERRED)
    for _ in range(6):
        soak(world, [first])
    assert world.rollout.percent == 25
    assert world.progress().status.endswith("put off their reboot")


def test_a_substitute_that_switches_its_flavor_is_replaced():
    world = with_canaries("c")
    world.update(["c"])
    soak(world, ["c"])
    assert [world.check(name, board="x86_64-metal") for name in "ab"] == [NEW, "unproven"]
    world.check("a", NEW, board="x86_64-default")
    world.wait(10)
    assert world.check("b") == NEW


def test_a_canary_that_was_updated_by_hand_is_a_proof():
    world = with_canaries("c")
    world.send("c")
    world.send("c", NEW)
    world.now += 2 * 86400
    world.start(NEW)
    world.send("c", NEW)
    world.wait(100)
    assert world.check("other") == NEW


def test_a_machine_that_vanishes_is_replaced_once_and_the_wait_ends_with_its_return():
    world = World(Plan((Stage(0.001, soak=60), Stage(100))))
    waiting, vanished = list(IDS), []
    world.update(waiting)
    for _ in range(4):
        world.wait(10)
        vanished += world.update(waiting)
        waiting = [name for name in waiting if name not in vanished]
        world.now += 4000
    assert len(vanished) == 2
    assert "waits for 2 machines that took the update and fell silent" in world.progress().status
    world.send(vanished[0], NEW)
    world.wait(100)
    assert world.update(waiting) == waiting


def test_machines_that_do_not_return_from_their_reboot_hold_the_last_stage_while_they_are_away():
    world = World()
    for name in "abcd":
        world.check(name)
        world.report(name, EventKind.INSTALLED)
    world.now += 4000
    world.report("d", EventKind.DEFERRED)
    world.age(gone=False)
    world.wait(10)
    assert world.check("d", staged=NEW) == world.check("e") == "unproven"
    assert (world.rollout.state, world.rollout.stalled_at) == ("running", world.now)
    world.send("a", NEW)
    world.wait(10)
    assert (world.check("e"), world.rollout.stalled_at) == (NEW, None)


def test_a_stall_outlasts_a_hold_for_errors_until_a_machine_updates():
    world = World()
    world.check("a")
    world.wait(10)
    world.now += 600
    for name in "abc":
        world.check(name)
        world.report(name, EventKind.FAILED)
    world.wait(20)
    assert "on hold" in world.progress().status and world.rollout.stalled_at is None
    world.now += 3000
    world.wait(10)
    stalled_at = world.rollout.stalled_at
    assert stalled_at and "on hold" in world.progress().status
    world.now += 4000
    world.wait(10)
    assert world.rollout.stalled_at == stalled_at
    assert world.update(["a"]) == ["a"]
    world.wait(10)
    assert world.rollout.stalled_at is None


def test_a_hold_for_chance_errors_among_successes_is_no_stall():
    world = World()
    assert {world.check(name) for name in "abcd"} == {NEW}
    world.wait(10)
    for name in "abc":
        world.report(name, EventKind.FAILED)
    world.now += 600
    world.update(["d"])
    for _ in range(12):
        world.wait(300, step=300)
        assert world.rollout.stalled_at is None
    assert world.update(list("abc")) == list("abc")


def test_a_rollout_that_waits_for_its_window_sends_nobody_to_look_at_machines():
    world = World(windows=(TimeWindow("Sat 03:00", "1h"),))
    assert world.check("a") == "window"
    world.wait(10)
    awaited = [stalls.explain(world.state, world.rollout, world.machines["a"], world.now)]
    assert world.progress(awaited).hint == "the rollout goes on by itself"


def test_a_stall_says_why_the_machines_have_not_updated():
    world = World()
    for name in "ab":
        world.check(name)
    world.report("a", EventKind.FAILED)
    world.wait(10)
    world.now += 90_000
    world.report("b", EventKind.DEFERRED)
    world.wait(10)
    assert world.progress().status.endswith(
        "; the update is put off by 1 machine; the update failed on 1 machine"
    )


def put_off(world, days, why="its own window is closed"):
    for _ in range(2 * days):
        world.now += 43_200
        world.check("a", staged=NEW, channel="alpha", wait_reason=why)
        world.wait(10)


@pytest.mark.parametrize("plan", [Plan(), Plan((Stage(0), Stage(100)), canaries=("a",))])
def test_a_machine_that_waits_for_its_own_window_is_a_stall_only_after_eight_days(plan):
    world = World(plan)
    put_off(world, 7)
    shown = world.progress()
    assert (world.rollout.stalled_at, shown.seconds_left) == (None, None)
    assert shown.status.startswith("no progress since") and "put off by 1 machine" in shown.status
    put_off(world, 2)
    assert world.rollout.stalled_at


def test_a_machine_that_puts_off_its_reboot_and_vanishes_is_a_stall():
    world = World()
    put_off(world, 2)
    world.now += 86_400
    world.wait(10)
    assert world.rollout.stalled_at


@pytest.mark.parametrize("why", ["the reboot lock is held by b", "a drain hook failed"])
def test_a_wait_for_anything_but_a_window_is_a_stall_after_a_day(why):
    world = World()
    put_off(world, 3, why)
    assert world.rollout.stalled_at


@pytest.mark.parametrize("recovers", [False, True])
def test_errors_that_began_with_the_previous_release_hold_nothing(recovers):
    def fail(version):
        for name in "abc":
            world.check(name, version)
            world.report(name, EventKind.FAILED, version)
        world.wait(10)

    world = World()
    fail(OLD)
    world.now += 4000
    world.wait(10)
    if recovers:
        assert world.update(list("abc")) == list("abc")
    world.sign(NEWEST)
    world.follow()
    for _ in range(1 if recovers else 2):
        world.now += 4000
        fail(NEW if recovers else OLD)
        assert (world.rollout.failed, world.rollout.brake_failed) == (3, 3 * recovers)
        assert ("on hold" in world.progress().status) is recovers
    world.reset(retry=True)
    world.now += 10
    fail(NEW if recovers else OLD)
    assert world.rollout.brake_failed == 3 * recovers
    assert ("on hold" in world.progress().status) is recovers
