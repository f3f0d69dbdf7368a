"""A rollout widens only on evidence, for each variant, and says what it waits for."""

import pytest

from services.update_server.model import EventKind, Plan, Ramp, SlotFile, Stage, TimeWindow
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
    assert "stage 1 cannot succeed: 1 of 2" in world.progress().status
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
    assert "2 of 2 arm64 machines stopped reporting" in world.progress().status
    world.steer("advance")
    assert (world.check("pc"), world.check("graviton", **ARM)) == (NEW, "unproven")
    assert "only failed on arm64" in world.progress().warnings[0]
    world.reset()
    assert world.check("graviton", **ARM) == NEW


def test_the_stop_rules_apply_to_each_variant():
    world = with_canaries("*")
    world.update([f"pc{number}" for number in range(100)])
    assert {world.check(name, **ARM) for name in "abc"} == {NEW}
    for name in "abc":
        world.report(name, EventKind.FAILED, error_code=9)
    assert world.progress().status.startswith("stopped: 3 of 3 arm64 updates failed")


def test_a_canary_that_matches_nothing_is_named():
    world = with_canaries("web-1", "board=arm64")
    world.update(["web-1"])
    soak(world, ["web-1"])
    assert world.rollout.stage == 0
    assert world.progress().status.endswith("matches these canaries: board=arm64")


@pytest.mark.parametrize("forced", [False, True])
def test_a_variant_that_no_stage_had_waits_for_a_pilot(forced):
    world = with_canaries("c")
    world.update(["c"])
    soak(world, ["c"])
    world.wait(10)
    assert world.rollout.state == "finished"
    assert [world.check(name, **ARM) for name in "ab"] == [NEW, "unproven"]
    assert world.update(["a"]) == ["a"]
    assert world.check("b") == "unproven"
    assert "until a has run 2.0.0" in world.progress().warnings[0]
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


def test_a_closed_window_lets_one_stage_soak_but_not_the_next():
    world = World(Plan((Stage(50, soak=60), Stage(50.001, soak=60), Stage(100))))
    world.update(IDS)
    world.set(windows=(TimeWindow("Sat 03:00", "1h"),))
    for _ in range(3):
        soak(world, IDS)
    assert world.rollout.stage == 1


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
    assert "cannot succeed: 1 of 2" in world.progress().status


def test_a_short_later_stage_does_not_shorten_a_pilots_soak():
    world = with_canaries("c")
    world.start(NEW, Plan((Stage(0, soak=60), Stage(99.9, soak=0), Stage(100)), canaries=("c",)))
    world.update(["c"])
    soak(world, ["c"])
    world.check("a", **ARM)
    world.update(["a"])
    world.wait(10)
    assert (world.rollout.percent, world.check("b", **ARM)) == (100, "unproven")


def test_an_early_advance_keeps_the_pilots_and_a_deleted_pilot_is_replaced():
    world = with_canaries("c")
    world.update(["c"])
    for action in ("pause", "advance", "resume"):
        world.steer(action)
        world.wait(10)
    assert world.update(IDS) == IDS
    assert [world.check(name, **ARM) for name in "ab"] == [NEW, "unproven"]
    world.delete("a")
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


def test_a_barrier_that_no_stage_took_has_a_pilot_whose_soak_is_no_jump_of_the_clock():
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
    soak(world, ["a"])
    assert world.check("b") == NEW


def test_an_advance_does_not_clear_a_variant_whose_canaries_fell_silent():
    world = with_canaries("c*")
    world.check("c-arm", **ARM)
    world.update(["c", "c-arm"])
    soak(world, ["c"])
    world.steer("advance")
    assert [world.check(name, **ARM) for name in "ab"] == [NEW, "unproven"]


def test_a_ramp_waits_for_the_machines_own_reboot_windows():
    world = World(Plan(ramp=Ramp(400, 100)))
    first, *others = (name for name in IDS if world.check(name) == NEW)
    for name in others:
        world.report(name, EventKind.DEFERRED)
    for _ in range(6):
        soak(world, [first])
    assert world.rollout.percent == 25
    assert world.progress().status.endswith("put off their reboot")


def test_a_pilot_that_switches_its_flavor_is_replaced():
    world = with_canaries("c")
    world.update(["c"])
    soak(world, ["c"])
    assert [world.check(name, board="x86_64-metal") for name in "ab"] == [NEW, "unproven"]
    world.check("a", NEW, board="x86_64-default")
    assert world.check("b") == NEW
