"""Drains, rebalancing and the preference for different machines, decision by decision."""

from dataclasses import replace

from services.fleet.engine import pursue, step
from services.fleet.engine.testkit import Harness, machine, moves, unit
from services.fleet.events import GoalSet, MachineGone, MachineSet, StateSet, UnitSet
from services.fleet.goals import Progress, Rebalance
from services.fleet.model import Affinity, CutOff, Data, Drain, JobState, Resources
from services.fleet.unit_state import UnitState


def running(harness, *units):
    harness.submit(*units)
    for subject in units:
        harness.report_state(subject)


def drain(harness, name, **options):
    drained = replace(harness.cluster.hosts[name].machine, cordoned=True)
    return moves(harness.send(MachineSet(replace(drained, drain=Drain("1", **options)))))


def left(harness, name, progress=None):
    units = harness.reports[name].units
    return {u.name.split(".")[0]: u.reason for u in units if progress in (None, u.progress)}


def fail(harness, subject, where):
    state = UnitState(subject.name, where, subject.hash, "loaded", "failed", since=1.0)
    return moves(harness.send(StateSet(state)))


def test_instances_start_first_and_move_one_at_a_time():
    harness, one, two = Harness(machine("a")), unit("web@1"), unit("web@2")
    running(harness, one, two)
    harness.send(MachineSet(machine("b")), MachineSet(machine("c")))
    assert drain(harness, "a") == ["web@1>b"]
    assert left(harness, "a", Progress.WAITING) == {"web@2": "it waits until web@1.service is up"}
    assert moves(harness.report_state(one)) == ["web@1<a", "web@2>c"]
    assert moves(harness.report_state(two)) == ["web@2<a"]
    assert left(harness, "a") == {}


def test_a_failed_move_tries_the_other_machines_and_then_names_the_cause():
    harness, web = Harness(machine("a"), machine("b"), machine("c")), unit("web")
    running(harness, web)
    assert drain(harness, "a") == ["web>b"]
    assert fail(harness, web, "b") == ["web>c", "web<b"]
    assert fail(harness, web, "c") == ["web>a", "web<c"]
    reason = "the new copy of web.service failed on c"
    assert left(harness, "a", Progress.STAYING) == {"web": reason}
    assert drain(harness, "a", force=True) == ["web>b"]


def test_a_copy_that_never_comes_up_is_given_up():
    harness, web = Harness(machine("a"), machine("b")), unit("web")
    running(harness, web)
    drain(harness, "a")
    harness.report_state(web, "activating")
    assert moves(harness.send(*harness.cluster.new_deadlines)) == ["web>a", "web<b"]
    assert "did not come up in time" in left(harness, "a", Progress.STAYING)["web"]


def test_a_move_ends_although_neither_copy_is_up():
    harness, web = Harness(machine("a"), machine("b")), unit("web")
    running(harness, web)
    drain(harness, "a")
    harness.report_state(web, "activating")
    deadlines = list(harness.cluster.new_deadlines)
    assert fail(harness, web, "a") == []
    assert moves(harness.send(*deadlines)) == ["web>a", "web<b"]
    assert "did not come up in time" in left(harness, "a", Progress.STAYING)["web"]


def test_a_failed_sidekick_does_not_take_the_last_healthy_copy_back():
    harness, web = Harness(machine("a"), machine("b")), unit("web")
    sidekick = unit("sidekick", machine_of=("web.service",))
    running(harness, web, sidekick)
    assert drain(harness, "a") == ["sidekick>b", "web>b"]
    harness.report_state(web)
    fail(harness, web, "a")
    assert "web<b" not in fail(harness, sidekick, "b")
    harness.send(*harness.cluster.new_deadlines)
    assert harness.holder(web) == "b" and left(harness, "a") == {}


def test_the_old_copy_of_a_failed_update_holds_a_drain_up():
    harness, new = Harness(machine("a"), machine("b")), unit("api", contents="new")
    running(harness, unit("api"))
    harness.submit(new)
    fail(harness, new, "b")
    assert drain(harness, "a") == []
    assert "failed on b" in left(harness, "a", Progress.STAYING)["api"]


def test_units_stay_if_their_group_has_nowhere_to_go():
    harness, two_cpus = Harness(machine("a", Resources(cpu=8), disk="ssd")), Resources(cpu=2)
    running(
        harness,
        *(unit(f"big@{number}", resources=two_cpus) for number in (1, 2)),
        unit("main"),
        unit("side", machine_of=("main.service",), metadata={"disk": "ssd"}),
        unit("pinned", machine="a"),
        unit("db", cut_off=CutOff.STAY, data=Data.LOCAL),
    )
    harness.send(MachineSet(machine("b", Resources(cpu=3))))
    assert drain(harness, "a") == ["big@1>b"]
    found = left(harness, "a", Progress.STAYING)
    assert sorted(found) == ["big@2", "db", "main", "pinned", "side"]
    assert "1 machine without 2 free CPUs" in found["big@2"]
    assert found["main"].startswith("no other machine fits side.service")
    assert "big@2>c" not in moves(harness.send(MachineSet(machine("c"))))
    assert "big@2>c" in moves(harness.report_state(unit("big@1")))


def test_a_single_writer_stops_first_and_is_announced():
    harness, db = Harness(machine("a"), machine("b")), unit("db", cut_off=CutOff.STOP)
    running(harness, db)
    drained = replace(machine("a", cordoned=True), drain=Drain("1"))
    assert moves(harness.send(MachineSet(drained), auto_release=False)) == ["db<a"]
    assert harness.reports["a"].interruptions == {"db.service": "it must not run twice"}


def test_a_timer_leaves_before_its_job_and_waits_for_an_older_agents_run():
    harness, job = Harness(machine("a"), machine("b")), unit("job", JobState.LOADED)
    timer = replace(unit("job", machine_of=("job.service",)), name="job.timer")
    running(harness, job, timer)
    harness.report_state(job, "activating")
    assert drain(harness, "a") == []
    assert set(left(harness, "a", Progress.WAITING).values()) == {"job.service is still running"}
    decisions = harness.report_state(job, "inactive")
    assert moves(decisions) == ["job.timer<a", "job<a", "job>b", "job.timer>b"]
    assert decisions[0].graceful


def test_a_change_of_metadata_starts_the_unit_elsewhere_first():
    harness = Harness(machine("a", disk="ssd"), machine("b", disk="ssd"))
    web = unit("web", metadata={"disk": "ssd"})
    running(harness, web)
    assert moves(harness.send(MachineSet(machine("a")))) == ["web>b"]
    assert moves(harness.report_state(web)) == ["web<a"]


def test_an_update_takes_a_sidekick_along_without_a_gap():
    harness, new = Harness(machine("a"), machine("b")), unit("web", contents="new")
    side = unit("side", machine_of=("web.service",))
    running(harness, unit("web"), side)
    assert moves(harness.send(UnitSet(new))) == ["web>b", "side>b"]
    assert harness.report_state(new) == []
    assert sorted(moves(harness.report_state(side))) == ["side<a", "web<a"]


def test_a_move_stays_in_the_zone_that_it_would_leave_empty():
    zones = {"a": "x", "b": "y", "c": "y", "d": "x"}
    harness = Harness(*(machine(name, zone=zone) for name, zone in reversed(zones.items())))
    running(harness, *(unit(f"web@{number}", spread="zone") for number in (1, 2)))
    assert drain(harness, "c") == ["web@2>b"]


def test_instances_prefer_different_machines_but_explicit_settings_win():
    harness = Harness(machine("a", disk="ssd"), machine("b", disk="ssd"))
    harness.submit(*(unit(f"other{number}", machine="b") for number in range(5)))
    harness.send(MachineSet(machine("c")))
    assert harness.submit(unit("web@1"), unit("web@2"), unit("web@3")) == "web@1:a web@2:c web@3:b"
    ssd = (Affinity("disk", "ssd"),)
    preferring = (unit(f"db@{number}", affinities=ssd) for number in (1, 2, 3))
    assert harness.submit(*preferring) == "db@1:a db@2:b db@3:a"
    assert harness.submit(unit("p@1", pack=True), unit("p@2", pack=True)) == "p@1:b p@2:b"


def planned(harness):
    step(harness.cluster, GoalSet(Rebalance("1")))
    (change,) = pursue(harness.cluster)
    return [f"{move.name.split('.')[0]}>{move.target}" for move in change.goal.moves]


def test_rebalance_moves_only_what_gains_from_it():
    harness = Harness(machine("a", disk="ssd"))
    harness.submit(
        unit("a-db", cut_off=CutOff.STAY, data=Data.LOCAL),
        unit("b-ssd", metadata={"disk": "ssd"}),
        unit("c"),
        unit("d"),
    )
    harness.send(MachineSet(machine("b")))
    assert planned(harness) == ["c>b", "d>b"]


def test_gathered_instances_are_parted_only_by_a_rebalancing():
    harness = Harness(machine("a"))
    running(harness, *(unit(f"web@{number}") for number in (1, 2, 3)))
    assert harness.send(MachineSet(machine("b")), MachineSet(machine("c"))) == []
    harness.submit(*(unit(f"{name}{n}", machine=name) for name in "bc" for n in range(3)))
    assert planned(harness) == ["web@1>b", "web@2>c"]


def test_a_hand_written_unit_with_data_fails_over_unless_its_machine_was_drained():
    for is_drained, expected in ((False, ["db>b"]), (True, [])):
        harness = Harness(machine("a"), machine("b"))
        running(harness, unit("db", data=Data.LOCAL))
        if is_drained:
            assert drain(harness, "a") == []
        assert moves(harness.send(MachineGone("a"))) == expected


def test_the_volume_of_an_image_holds_a_unit_also_on_a_machine_that_has_rolled_back():
    for later_report, stays in ((None, True), (False, False)):
        harness, db = Harness(machine("a"), machine("b")), unit("db", data=Data.AS_IMAGE)
        harness.submit(db)
        state = UnitState(db.name, "a", db.hash, "loaded", "active", has_volumes=True)
        harness.send(StateSet(state), StateSet(replace(state, has_volumes=later_report)))
        assert drain(harness, "a") == ([] if stays else ["db>b"])


def test_a_drain_waits_to_learn_whether_a_starting_image_has_volumes():
    for active, has_volumes, expected in (
        ("active", True, []),
        ("active", False, ["db>b"]),
        ("failed", None, ["db<a", "db>b"]),
    ):
        harness, db = Harness(machine("a"), machine("b")), unit("db", data=Data.AS_IMAGE)
        harness.submit(db)
        assert drain(harness, "a") == []
        assert list(left(harness, "a", Progress.WAITING)) == ["db"]
        state = UnitState(db.name, "a", db.hash, "loaded", active, has_volumes=has_volumes)
        assert moves(harness.send(StateSet(replace(state, since=1.0)))) == expected
        assert not left(harness, "a", Progress.WAITING)


def test_a_change_of_metadata_waits_to_learn_whether_a_starting_image_has_volumes():
    for active, has_volumes, expected in (
        ("active", True, []),
        ("active", False, ["db>b"]),
        ("failed", None, ["db<a", "db>b"]),
    ):
        harness = Harness(machine("a", disk="ssd"), machine("b", disk="ssd"))
        db = unit("db", data=Data.AS_IMAGE, metadata={"disk": "ssd"})
        harness.submit(db)
        assert harness.send(MachineSet(machine("a"))) == []
        state = UnitState(db.name, "a", db.hash, "loaded", active, has_volumes=has_volumes)
        assert moves(harness.send(StateSet(replace(state, since=1.0)))) == expected


def test_a_change_of_metadata_waits_for_the_starting_image_of_a_follower():
    harness = Harness(machine("a", disk="ssd"), machine("b", disk="ssd"))
    running(harness, unit("web", metadata={"disk": "ssd"}))
    side = unit("side", data=Data.AS_IMAGE, machine_of=("web.service",))
    harness.submit(side)
    assert harness.send(MachineSet(machine("a"))) == []
    state = UnitState(side.name, "a", side.hash, "loaded", "active", since=1.0, has_volumes=False)
    assert moves(harness.send(StateSet(state))) == ["web>b", "side>b"]


def test_a_new_version_does_not_start_on_a_machine_that_its_metadata_excludes():
    harness = Harness(machine("a"), machine("b", disk="ssd"))
    harness.submit(unit("db", data=Data.AS_IMAGE))
    new = unit("db", contents="new", data=Data.AS_IMAGE, metadata={"disk": "ssd"})
    assert "db>a" not in moves(harness.send(UnitSet(new)))
    assert harness.cluster.jobs[new.name].holder.machine.id == "b"


def test_rebalance_leaves_a_starting_image_that_may_have_volumes():
    harness = Harness(machine("a"))
    harness.submit(unit("db", data=Data.AS_IMAGE), unit("web"))
    harness.send(MachineSet(machine("b")))
    assert planned(harness) == ["web>b"]


def test_a_forced_drain_does_not_wait_for_a_starting_image():
    harness = Harness(machine("a"), machine("b"))
    harness.submit(unit("db", data=Data.AS_IMAGE))
    assert drain(harness, "a", force=True) == ["db>b"]


def test_the_volume_of_an_image_holds_a_unit_until_it_is_unloaded_while_its_machine_is_down():
    harness, db = Harness(machine("a"), machine("b")), unit("db", data=Data.AS_IMAGE)
    harness.submit(db)
    harness.send(StateSet(UnitState(db.name, "a", db.hash, "loaded", "active", has_volumes=True)))
    assert harness.send(MachineGone("a")) == []
    harness.submit(replace(db, desired=JobState.INACTIVE))
    assert harness.submit(db) == "db:b"
