"""Example-based tests of the scheduler's decisions."""

from __future__ import annotations

from dataclasses import replace

import pytest

from services.fleet.engine import ClusterState, explain, step
from services.fleet.engine.testkit import Harness, machine, moves, unit
from services.fleet.events import (
    AssignmentsObserved,
    MachineGone,
    MachineSet,
    Ready,
    StateSet,
    UnitGone,
    UnitReleased,
    UnitSet,
)
from services.fleet.model import Affinity, Assignment, CutOff, JobState, Outcome, Resources
from services.fleet.unit import unit as parsed_unit
from services.fleet.unit_state import UnitState

GB = 1 << 30

A, B, C = machine("a", zone="x"), machine("b", zone="y", disk="ssd"), machine("c", zone="y")
BIG = machine("big", Resources(cpu=8, memory=8 * GB))
SMALL = machine("small", Resources(cpu=1, memory=GB))

PLACEMENTS = {
    "the least loaded first": ((A, B), (unit("1"), unit("2"), unit("3")), "1:a 2:b 3:a"),
    "one value of a key": ((A, B, C), (unit("1", metadata={"zone": "y"}),), "1:b"),
    "one of several values": ((A, B), (unit("1", metadata={"zone": "w|y"}),), "1:b"),
    "all keys": ((C, B), (unit("1", metadata={"zone": "y", "disk": "ssd"}),), "1:b"),
    "no machine with a key": ((A, B), (unit("1", metadata={"gpu": "1"}),), "1:-"),
    "pinned by machine ID": ((A, B), (unit("1", machine="b"),), "1:b"),
    "an unknown machine": ((A, B), (unit("1", machine="z"),), "1:-"),
    "MachineOf": ((A, B), (unit("1"), unit("2", machine_of=("1.service",))), "1:a 2:a"),
    "MachineOf a unit submitted later": (
        (A, B),
        (unit("2", machine_of=("1.service",)), unit("0"), unit("1")),
        "2:b 0:a 1:b",
    ),
    "MachineOf units on different machines": (
        (A, B),
        (unit("1"), unit("2"), unit("3", machine_of=("1.service", "2.service"))),
        "1:a 2:b 3:-",
    ),
    "conflict declared by the new unit": (
        (A, B),
        (unit("1"), unit("2"), unit("3", conflicts=("1.service",))),
        "1:a 2:b 3:b",
    ),
    "conflict declared by an existing unit": (
        (A, B),
        (unit("1", conflicts=("3.service",)), unit("2"), unit("3")),
        "1:a 2:b 3:b",
    ),
    "a pattern keeps instances apart": (
        (A, B),
        tuple(unit(f"w@{i}", conflicts=("w@*",)) for i in range(3)),
        "w@0:a w@1:b w@2:-",
    ),
    "glob added after the matching unit": (
        (A, B),
        (unit("w@1"), unit("x"), unit("y", conflicts=("w@*",))),
        "w@1:a x:b y:b",
    ),
    "glob of an existing unit": (
        (A, B),
        (unit("y", conflicts=("w*",)), unit("x"), unit("w@1")),
        "y:a x:b w@1:b",
    ),
    "capacity is respected": (
        (SMALL, BIG),
        (
            unit("1", resources=Resources(memory=GB)),
            unit("2", resources=Resources(memory=GB)),
            unit("3", resources=Resources(2)),
        ),
        "1:small 2:big 3:big",
    ),
    "capacity is exhausted": (
        (SMALL,),
        (unit("1", resources=Resources(1)), unit("2", resources=Resources(0.5))),
        "1:small 2:-",
    ),
    "port collision": (
        (A, B),
        tuple(unit(str(i), resources=Resources(ports=frozenset({80}))) for i in range(3)),
        "0:a 1:b 2:-",
    ),
    "bin packing": (
        (machine("a", Resources(2)), machine("b", Resources(2))),
        tuple(unit(str(i), resources=Resources(1), pack=True) for i in range(4)),
        "0:a 1:a 2:b 3:b",
    ),
    "spread over zones": (
        (A, B, C),
        tuple(unit(f"w@{i}", spread="zone") for i in range(4)),
        "w@0:a w@1:b w@2:a w@3:c",
    ),
    "affinity": ((A, B), (unit("1", affinities=(Affinity("disk", "ssd"),)),), "1:b"),
    "anti-affinity": ((A, B), (unit("1", affinities=(Affinity("zone", "x", -1),)),), "1:b"),
    "affinity is not a constraint": (
        (A,),
        (unit("1", affinities=(Affinity("disk", "ssd"),)),),
        "1:a",
    ),
    "a cordoned machine": ((machine("a", cordoned=True), B), (unit("1"), unit("2")), "1:b 2:b"),
    "inactive": ((A,), (unit("1", JobState.INACTIVE),), "1:-"),
    "only loaded": ((A,), (unit("1", JobState.LOADED),), "1:a"),
}


@pytest.mark.parametrize(("machines", "units", "expected"), PLACEMENTS.values(), ids=PLACEMENTS)
def test_placement(machines, units, expected):
    assert Harness(*machines).submit(*units) == expected


def test_units_of_a_dead_machine_are_rescheduled():
    harness = Harness(A, B, C)
    harness.submit(unit("1"), unit("2"), unit("3"), unit("4"))
    assert moves(harness.send(MachineGone("a"))) == ["1>b", "4>c"]


def test_returning_machine_keeps_the_unit_until_it_runs_elsewhere():
    harness, subject = Harness(A, B), unit("1")
    harness.submit(subject)
    assert moves(harness.send(MachineGone("a"))) == ["1>b"]
    assert harness.send(MachineSet(A)) == []
    assert moves(harness.report_state(subject)) == ["1<a"]


def test_if_the_new_holder_dies_too_the_first_one_is_the_holder_again():
    harness, subject = Harness(A, B), unit("1")
    harness.submit(subject)
    harness.send(MachineGone("a"), MachineSet(A))
    assert moves(harness.send(MachineGone("b"))) == ["1>a"]


@pytest.mark.parametrize(
    ("cut_off", "expected"), [(CutOff.KEEP, ["1>b"]), (CutOff.STOP, ["1>b"]), (CutOff.STAY, [])]
)
def test_cut_off(cut_off, expected):
    harness = Harness(A, B)
    harness.submit(unit("1", cut_off=cut_off))
    decisions = harness.send(MachineGone("a"))
    assert moves(decisions) == expected
    assert all(
        subject.exclusive == (cut_off is CutOff.STOP) and subject.previous == "a"
        for subject in decisions
    )


def test_unit_moves_only_after_it_is_released():
    harness, subject = Harness(A, B), unit("1", machine="a")
    harness.submit(subject)
    moved = unit("1", machine="b")
    assert moves(harness.send(UnitSet(moved), auto_release=False)) == ["1<a"]
    assert harness.send(UnitSet(moved), auto_release=False) == []
    assert moves(harness.send(UnitReleased("1.service", "a"))) == ["1>b"]


def test_machine_of_follows_its_peer():
    harness = Harness(A, B)
    harness.submit(unit("1"), unit("2", machine_of=("1.service",)))
    assert moves(harness.send(MachineGone("a"))) == ["1>b", "2>b"]
    decisions = moves(harness.send(UnitSet(unit("1", JobState.INACTIVE))))
    assert decisions == ["1<a", "1<b", "2<b"]
    assert moves(harness.send(MachineSet(A))) == ["2<a"]


def test_replaces():
    harness, old = Harness(A), unit("1")
    harness.submit(old)
    assert moves(harness.send(UnitSet(unit("2", replaces=("1.*",))))) == ["2>a", "1<a"]
    assert harness.holder(old) == "-"
    assert moves(harness.send(MachineSet(B))) == ["1>b"]


@pytest.mark.parametrize("names", [("2.service", "1.service"), ("2*", "1*"), ("*", "*")])
def test_first_of_two_mutually_replacing_units_stays(names):
    harness = Harness(A, B)
    subject, two = unit("1", replaces=names[:1]), unit("2", replaces=names[1:])
    assert harness.submit(subject, two) == "1:a 2:-"
    assert "it and 1.service replace each other" in " ".join(explain(harness.cluster, two.name))
    assert moves(harness.send(MachineGone("a"))) == ["1>b"]
    assert moves(harness.send(UnitSet(unit("1", JobState.INACTIVE)))) == ["1<a", "1<b", "2>b"]


def test_global_units_run_on_every_eligible_machine():
    harness = Harness(A, B)
    global_unit = unit("g", is_global=True, metadata={"zone": "y"})
    assert moves(harness.send(UnitSet(global_unit))) == ["g>b"]
    assert moves(harness.send(MachineSet(C))) == ["g>c"]
    assert moves(harness.send(UnitSet(unit("g", is_global=True)))) == ["g>a"]
    assert moves(harness.send(UnitGone("g.service"))) == ["g<b", "g<c", "g<a"]
    assert not harness.cluster.jobs


def test_pending_unit_is_placed_when_capacity_is_freed():
    harness = Harness(SMALL)
    units = [unit(str(i), resources=Resources(1)) for i in range(3)]
    assert harness.submit(*units) == "0:small 1:- 2:-"
    assert moves(harness.send(UnitGone("0.service"))) == ["0<small", "1>small"]
    assert moves(harness.send(MachineSet(BIG))) == ["2>big"]


def test_uncordoned_machine_receives_pending_units():
    harness = Harness(machine("a", cordoned=True))
    harness.submit(unit("1"))
    assert moves(harness.send(MachineSet(machine("a")))) == ["1>a"]


def test_metadata_change_reschedules_constrained_units():
    harness = Harness(B, C)
    harness.submit(unit("1", metadata={"disk": "ssd"}), unit("2"))
    changed = harness.send(MachineSet(machine("b")), MachineSet(machine("c", disk="ssd")))
    assert moves(changed) == ["1<b", "1>c"]


def test_measured_usage_counts_against_capacity():
    harness, subject = (
        Harness(machine("a", Resources(memory=GB)), machine("b", Resources(memory=2 * GB))),
        unit("1"),
    )
    harness.submit(subject)
    used = UnitState(subject.name, "a", subject.hash, used=Resources(memory=GB // 2))
    harness.send(StateSet(used))
    assert harness.submit(unit("2", resources=Resources(memory=GB * 3 // 4))) == "2:b"


@pytest.mark.parametrize(("used", "where"), [(GB // 4, "3:a"), (GB * 3 // 4, "3:b")])
def test_measured_usage_affects_ranking_only_above_half_capacity(used, where):
    harness, subject = (
        Harness(machine("a", Resources(memory=GB)), machine("b", Resources(memory=GB))),
        unit("1"),
    )
    harness.submit(subject, unit("2"))
    harness.send(StateSet(UnitState(subject.name, "a", subject.hash, used=Resources(memory=used))))
    assert harness.submit(unit("3")) == where


def test_unit_change_updates_the_assignment():
    harness, subject = Harness(A), unit("1", JobState.LOADED)
    harness.submit(subject)
    (placement,) = harness.send(UnitSet(unit("1", contents="[Service]\n")))
    assert (placement.machine, placement.previous, placement.assignment.desired) == (
        "a",
        "a",
        JobState.LAUNCHED,
    )
    assert placement.assignment.hash != subject.hash


def test_new_leader_does_not_move_running_units():
    units = [unit(str(i), resources=Resources(i % 3 / 4)) for i in range(20)]
    old = Harness(A, B, C)
    old.submit(*units)
    cluster = ClusterState()
    events = [UnitSet(subject) for subject in units]
    for subject in units:
        job = old.cluster.jobs[subject.name]
        events.append(AssignmentsObserved(subject.name, old.holder(subject), dict(job.assignments)))
    events += [MachineSet(A), MachineSet(B), MachineSet(C), Ready()]
    assert [decision for event in events for decision in step(cluster, event)] == []


def test_new_leader_reschedules_units_of_a_dead_machine():
    cluster, subject = ClusterState(), unit("1")
    assignment = Assignment(JobState.LAUNCHED, subject.hash)
    events = (
        UnitSet(subject),
        AssignmentsObserved(subject.name, "gone", {"gone": assignment}),
        MachineSet(A),
        Ready(),
    )
    decisions = [decision for event in events for decision in step(cluster, event)]
    assert moves(decisions) == ["1>a"] and decisions[0].previous == "gone"


def test_orphaned_assignments_are_removed():
    cluster = ClusterState()
    events = (AssignmentsObserved("old.service", "a", {"a": Assignment()}), MachineSet(A), Ready())
    decisions = [decision for event in events for decision in step(cluster, event)]
    assert moves(decisions) == ["old<a"]


NEW = "[Service]\n"


def test_new_version_starts_elsewhere_before_the_old_one_stops():
    harness, old, new = Harness(A, B), unit("1"), unit("1", contents=NEW)
    harness.submit(old)
    harness.report_state(old)
    (placement,) = harness.send(UnitSet(new))
    assert (placement.machine, placement.previous, placement.overlap) == ("b", "a", True)
    assert harness.report_state(new, "activating") == []
    assert moves(harness.report_state(new)) == ["1<a"]


def test_failed_new_version_leaves_the_old_one_running():
    harness, old = Harness(A, B, C), unit("1")
    harness.submit(old)
    harness.report_state(old)
    assert moves(harness.send(UnitSet(unit("1", contents=NEW)))) == ["1>b"]
    assert harness.report_state(unit("1", contents=NEW), "failed") == []
    assert moves(harness.send(UnitSet(unit("1", contents=NEW * 2)))) == ["1>b"]
    assert moves(harness.send(UnitSet(old))) == ["1>a", "1<b"]


IN_PLACE = {
    "exclusive": ((A, B), {"cut_off": CutOff.STAY}, "active"),
    "pinned by machine ID": ((A, B), {"machine": "a"}, "active"),
    "no other eligible machine": ((A, machine("b", cordoned=True)), {}, "active"),
    "not running": ((A, B), {}, "failed"),
}


@pytest.mark.parametrize(("machines", "requirements", "active"), IN_PLACE.values(), ids=IN_PLACE)
def test_in_place_update(machines, requirements, active):
    harness, old = Harness(*machines), unit("1", **requirements)
    harness.submit(old)
    harness.report_state(old, active)
    assert moves(harness.send(UnitSet(unit("1", contents=NEW, **requirements)))) == ["1>a"]


def test_previously_exclusive_unit_is_updated_in_place():
    harness, old = Harness(A, B), unit("1", cut_off=CutOff.STOP)
    harness.submit(old)
    harness.report_state(old)
    assert moves(harness.send(UnitSet(unit("1", contents=NEW)))) == ["1>a"]


def test_global_unit_is_updated_by_a_rolling_update():
    harness, old = Harness(A, B, C), unit("g", is_global=True)
    new = unit("g", contents=NEW, is_global=True)
    harness.submit(old)
    harness.report_state(old, "active", "a", "b", "c")
    assert moves(harness.send(UnitSet(new))) == ["g>a"]
    assert moves(harness.report_state(new, "active", "a")) == ["g>b"]
    assert harness.report_state(new, "failed", "b") == []
    assert moves(harness.send(MachineSet(machine("d")))) == ["g>d"]
    assert moves(harness.send(UnitSet(old))) == ["g>b", "g>a"]
    assert moves(harness.report_state(old, "active", "a")) == ["g>d"]
    assert harness.cluster.jobs["g.service"].rollout is None


def test_after_delays_the_start_until_the_dependency_is_up():
    harness, first = Harness(A, B), unit("db")
    (placed, placement) = harness.send(UnitSet(first), UnitSet(unit("web", after=("db.service",))))
    assert (placed.assignment.desired, placement.assignment.desired) == (
        JobState.LAUNCHED,
        JobState.LOADED,
    )
    assert placement.reason.endswith("; it starts after db.service")
    assert harness.report_state(first, "activating") == []
    (placement,) = harness.report_state(first)
    assert (placement.unit, placement.assignment.desired) == ("web.service", JobState.LAUNCHED)
    assert harness.report_state(first, "failed") == []
    assert moves(harness.send(UnitSet(unit("db", contents=NEW)))) == ["db>a"]


NOT_AWAITED = {
    "stopped dependency": (unit("db", JobState.LOADED),),
    "unschedulable dependency": (unit("db", machine="z"),),
    "self-dependency": (unit("web", after=("web.service",)),),
    "dependency cycle": (unit("db", after=("web.service",)),),
}


@pytest.mark.parametrize("others", NOT_AWAITED.values(), ids=NOT_AWAITED)
def test_after_does_not_block(others):
    harness, web = Harness(A), unit("web", after=("db.service",))
    harness.send(*(UnitSet(subject) for subject in others), UnitSet(web))
    assert harness.cluster.jobs["web.service"].assignments["a"].desired is JobState.LAUNCHED


REASONS = {
    "placed": ((A, B), unit("1"), ["1.service is on a: least loaded of 2 eligible machines"]),
    "metadata and capacity": (
        (A, machine("s", Resources(1), gpu="1"), machine("t", cordoned=True)),
        unit("1", resources=Resources(2), metadata={"gpu": "1"}),
        [
            "1.service is waiting for a machine",
            "1 machine cordoned",
            "1 machine without 2 free CPUs",
            "1 machine without gpu=1",
        ],
    ),
    "no such machine": (
        (A,),
        unit("1", machine="zz"),
        ["1.service is waiting for a machine", "machine zz does not exist"],
    ),
    "no such peer": (
        (A,),
        unit("1", machine_of=("2.service",)),
        [
            "1.service is waiting for a machine",
            "MachineOf=2.service names a unit that does not exist",
        ],
    ),
}


@pytest.mark.parametrize(("machines", "subject", "expected"), REASONS.values(), ids=REASONS)
def test_reasons(machines, subject, expected):
    harness = Harness(*machines)
    harness.submit(subject)
    assert list(explain(harness.cluster, subject.name)) == expected


def test_full_disk_is_the_last_resort():
    harness = Harness(replace(machine("a"), disk_full=True), machine("b"))
    assert harness.submit(unit("x"), unit("y", pack=True)) == "x:b y:b"
    assert harness.submit(unit("z", conflicts=("x.service",))) == "z:a"
    harness.send(MachineSet(machine("a")))
    assert harness.submit(unit("w")) == "w:a"


def test_kept_unit_is_placed_where_it_runs():
    harness = Harness(machine("a"), replace(machine("b", cordoned=True), kept=("db.service",)))
    assert harness.submit(unit("db")) == "db:b"


def test_global_unit_arrives_when_a_conflict_has_left():
    harness = Harness(machine("a"))
    harness.submit(unit("x"), unit("all", is_global=True, conflicts=("x.service",)))
    assert moves(harness.send(UnitGone("x.service"))) == ["x<a", "all>a"]


def test_global_unit_that_becomes_ordinary_gets_its_first_holder():
    harness = Harness(machine("a"))
    harness.submit(unit("x", is_global=True))
    (placement,) = harness.send(UnitSet(unit("x", contents="new")))
    assert (placement.machine, placement.previous) == ("a", "")


def test_old_version_stays_if_the_new_one_exits():
    harness, old, new = Harness(machine("a"), machine("b")), unit("x"), unit("x", contents="new")
    harness.submit(old)
    harness.report_state(old)
    assert harness.submit(new) == "x:b"
    state = UnitState(new.name, "b", new.hash, "loaded", "inactive", since=1.0)
    assert harness.send(StateSet(replace(state, outcome=Outcome.EXITED))) == []
    assert moves(harness.send(StateSet(replace(state, outcome=Outcome.FINISHED)))) == ["x<a"]


@pytest.mark.parametrize(
    ("volume", "option", "is_apart"),
    [
        ("kv:/data", "", True),
        ("%p-data:/data", "SingleWriter=true", True),
        ("kv-%i:/data", "", False),
        ("kv:/data:ro", "", False),
        ("/var/log/kv:/log", "", False),
        ("kv:/data", "Data=disposable", False),
        ("kv:/data", "MachineID=a", False),
    ],
)
def test_instances_do_not_share_a_named_volume_by_chance(volume, option, is_apart):
    text = f"[Service]\nExecStart=/usr/bin/podman run -v {volume} kv\n[X-Fleet]\n{option}\n"
    instances = (parsed_unit(f"kv@{number}.service", text, JobState.LAUNCHED) for number in (1, 2))
    assert Harness(machine("a")).submit(*instances) == f"kv@1:a kv@2:{'-' if is_apart else 'a'}"
