"""What is decided, case by case."""

from __future__ import annotations

import pytest

from services.fleet.engine import (
    Cluster,
    Held,
    MachineGone,
    MachineSet,
    Ready,
    Released,
    StateSet,
    UnitGone,
    UnitSet,
    explain,
    step,
)
from services.fleet.engine.testkit import Game, machine, moves, unit
from services.fleet.model import CutOff, Desired, Need, Order, UnitState, Wish

GB = 1 << 30

A, B, C = machine("a", zone="x"), machine("b", zone="y", disk="ssd"), machine("c", zone="y")
BIG = machine("big", Need(cpu=8, memory=8 * GB))
SMALL = machine("small", Need(cpu=1, memory=GB))

PLACES = {
    "the least loaded first": ((A, B), (unit("1"), unit("2"), unit("3")), "1:a 2:b 3:a"),
    "one value of a key": ((A, B, C), (unit("1", metadata={"zone": "y"}),), "1:b"),
    "one of several values": ((A, B), (unit("1", metadata={"zone": "w|y"}),), "1:b"),
    "all keys": ((C, B), (unit("1", metadata={"zone": "y", "disk": "ssd"}),), "1:b"),
    "no machine with a key": ((A, B), (unit("1", metadata={"gpu": "1"}),), "1:-"),
    "a machine by name": ((A, B), (unit("1", machine="b"),), "1:b"),
    "an unknown machine": ((A, B), (unit("1", machine="z"),), "1:-"),
    "beside another": ((A, B), (unit("1"), unit("2", machine_of=("1.service",))), "1:a 2:a"),
    "beside one that comes later": (
        (A, B),
        (unit("2", machine_of=("1.service",)), unit("0"), unit("1")),
        "2:b 0:a 1:b",
    ),
    "beside two that are apart": (
        (A, B),
        (unit("1"), unit("2"), unit("3", machine_of=("1.service", "2.service"))),
        "1:a 2:b 3:-",
    ),
    "not beside whom it names": (
        (A, B),
        (unit("1"), unit("2"), unit("3", conflicts=("1.service",))),
        "1:a 2:b 3:b",
    ),
    "not beside who names it": (
        (A, B),
        (unit("1", conflicts=("3.service",)), unit("2"), unit("3")),
        "1:a 2:b 3:b",
    ),
    "a pattern keeps instances apart": (
        (A, B),
        tuple(unit(f"w@{i}", conflicts=("w@*",)) for i in range(3)),
        "w@0:a w@1:b w@2:-",
    ),
    "a pattern that comes later": (
        (A, B),
        (unit("w@1"), unit("x"), unit("y", conflicts=("w@*",))),
        "w@1:a x:b y:b",
    ),
    "a pattern of another one": (
        (A, B),
        (unit("y", conflicts=("w*",)), unit("x"), unit("w@1")),
        "y:a x:b w@1:b",
    ),
    "room is kept": (
        (SMALL, BIG),
        (unit("1", need=Need(memory=GB)), unit("2", need=Need(memory=GB)), unit("3", need=Need(2))),
        "1:small 2:big 3:big",
    ),
    "room is over": ((SMALL,), (unit("1", need=Need(1)), unit("2", need=Need(0.5))), "1:small 2:-"),
    "a port is taken once": (
        (A, B),
        tuple(unit(str(i), need=Need(ports=frozenset({80}))) for i in range(3)),
        "0:a 1:b 2:-",
    ),
    "the fullest first": (
        (machine("a", Need(2)), machine("b", Need(2))),
        tuple(unit(str(i), need=Need(1), pack=True) for i in range(4)),
        "0:a 1:a 2:b 3:b",
    ),
    "spread over zones": (
        (A, B, C),
        tuple(unit(f"w@{i}", spread="zone") for i in range(4)),
        "w@0:a w@1:b w@2:a w@3:c",
    ),
    "a wish": ((A, B), (unit("1", wishes=(Wish("disk", "ssd"),)),), "1:b"),
    "a wish against": ((A, B), (unit("1", wishes=(Wish("zone", "x", -1),)),), "1:b"),
    "a wish is no condition": ((A,), (unit("1", wishes=(Wish("disk", "ssd"),)),), "1:a"),
    "a cordoned machine": ((machine("a", cordoned=True), B), (unit("1"), unit("2")), "1:b 2:b"),
    "inactive": ((A,), (unit("1", Desired.INACTIVE),), "1:-"),
    "only loaded": ((A,), (unit("1", Desired.LOADED),), "1:a"),
}


@pytest.mark.parametrize(("machines", "units", "expected"), PLACES.values(), ids=PLACES)
def test_places(machines, units, expected):
    assert Game(*machines).run(*units) == expected


def test_a_dead_machines_units_go_elsewhere():
    game = Game(A, B, C)
    game.run(unit("1"), unit("2"), unit("3"), unit("4"))
    assert moves(game.tell(MachineGone("a"))) == ["1>b", "4>c"]


def test_a_machine_that_comes_back_goes_on_until_the_unit_runs_elsewhere():
    game, one = Game(A, B), unit("1")
    game.run(one)
    assert moves(game.tell(MachineGone("a"))) == ["1>b"]
    assert game.tell(MachineSet(A)) == []
    assert moves(game.started(one)) == ["1<a"]


def test_if_the_new_holder_dies_too_the_first_one_is_the_holder_again():
    game, one = Game(A, B), unit("1")
    game.run(one)
    game.tell(MachineGone("a"), MachineSet(A))
    assert moves(game.tell(MachineGone("b"))) == ["1>a"]


@pytest.mark.parametrize(
    ("cut_off", "expected"), [(CutOff.KEEP, ["1>b"]), (CutOff.STOP, ["1>b"]), (CutOff.STAY, [])]
)
def test_cut_off(cut_off, expected):
    game = Game(A, B)
    game.run(unit("1", cut_off=cut_off))
    made = game.tell(MachineGone("a"))
    assert moves(made) == expected
    assert all(one.alone == (cut_off is CutOff.STOP) and one.before == "a" for one in made)


def test_a_unit_goes_elsewhere_only_when_the_first_machine_has_stopped_it():
    game, one = Game(A, B), unit("1", machine="a")
    game.run(one)
    moved = unit("1", machine="b")
    assert moves(game.tell(UnitSet(moved), obey=False)) == ["1<a"]
    assert game.tell(UnitSet(moved), obey=False) == []
    assert moves(game.tell(Released("1.service", "a"))) == ["1>b"]


def test_who_stands_beside_another_follows():
    game = Game(A, B)
    game.run(unit("1"), unit("2", machine_of=("1.service",)))
    assert moves(game.tell(MachineGone("a"))) == ["1>b", "2>b"]
    made = moves(game.tell(UnitSet(unit("1", Desired.INACTIVE))))
    assert made == ["1<a", "1<b", "2<b"]
    assert moves(game.tell(MachineSet(A))) == ["2<a"]


def test_replaces():
    game, old = Game(A), unit("1")
    game.run(old)
    assert moves(game.tell(UnitSet(unit("2", replaces=("1.*",))))) == ["2>a", "1<a"]
    assert game.where(old) == "-"
    assert moves(game.tell(MachineSet(B))) == ["1>b"]


@pytest.mark.parametrize("names", [("2.service", "1.service"), ("2*", "1*"), ("*", "*")])
def test_of_two_that_replace_each_other_the_first_stays(names):
    game = Game(A, B)
    one, two = unit("1", replaces=names[:1]), unit("2", replaces=names[1:])
    assert game.run(one, two) == "1:a 2:-"
    assert "it and 1.service replace each other" in " ".join(explain(game.cluster, two.name))
    assert moves(game.tell(MachineGone("a"))) == ["1>b"]
    assert moves(game.tell(UnitSet(unit("1", Desired.INACTIVE)))) == ["1<a", "1<b", "2>b"]


def test_global_units_are_on_each_machine_that_fits():
    game = Game(A, B)
    everywhere = unit("g", everywhere=True, metadata={"zone": "y"})
    assert moves(game.tell(UnitSet(everywhere))) == ["g>b"]
    assert moves(game.tell(MachineSet(C))) == ["g>c"]
    assert moves(game.tell(UnitSet(unit("g", everywhere=True)))) == ["g>a"]
    assert moves(game.tell(UnitGone("g.service"))) == ["g<b", "g<c", "g<a"]
    assert not game.cluster.jobs


def test_what_waits_is_placed_when_something_ends():
    game = Game(SMALL)
    units = [unit(str(i), need=Need(1)) for i in range(3)]
    assert game.run(*units) == "0:small 1:- 2:-"
    assert moves(game.tell(UnitGone("0.service"))) == ["0<small", "1>small"]
    assert moves(game.tell(MachineSet(BIG))) == ["2>big"]


def test_a_machine_that_is_uncordoned_takes_what_waits():
    game = Game(machine("a", cordoned=True))
    game.run(unit("1"))
    assert moves(game.tell(MachineSet(machine("a")))) == ["1>a"]


def test_metadata_that_changes_moves_what_needs_it():
    game = Game(B, C)
    game.run(unit("1", metadata={"disk": "ssd"}), unit("2"))
    changed = game.tell(MachineSet(machine("b")), MachineSet(machine("c", disk="ssd")))
    assert moves(changed) == ["1<b", "1>c"]


def test_measured_needs_count():
    game, one = Game(machine("a", Need(memory=GB)), machine("b", Need(memory=2 * GB))), unit("1")
    game.run(one)
    used = UnitState(one.name, "a", one.hash, used=Need(memory=GB // 2))
    game.tell(StateSet(used))
    assert game.run(unit("2", need=Need(memory=GB * 3 // 4))) == "2:b"


@pytest.mark.parametrize(("used", "where"), [(GB // 4, "3:a"), (GB * 3 // 4, "3:b")])
def test_only_a_busy_machine_is_spared_units_that_declare_nothing(used, where):
    game, one = Game(machine("a", Need(memory=GB)), machine("b", Need(memory=GB))), unit("1")
    game.run(one, unit("2"))
    game.tell(StateSet(UnitState(one.name, "a", one.hash, used=Need(memory=used))))
    assert game.run(unit("3")) == where


def test_changes_are_told_to_the_holder():
    game, one = Game(A), unit("1", Desired.LOADED)
    game.run(one)
    (told,) = game.tell(UnitSet(unit("1", text="[Service]\n")))
    assert (told.machine, told.before, told.order.desired) == ("a", "a", Desired.LAUNCHED)
    assert told.order.hash != one.hash


def test_a_new_engine_moves_nothing_that_runs():
    units = [unit(str(i), need=Need(i % 3 / 4)) for i in range(20)]
    old = Game(A, B, C)
    old.run(*units)
    cluster = Cluster()
    events = [UnitSet(one) for one in units]
    for one in units:
        job = old.cluster.jobs[one.name]
        events.append(Held(one.name, old.where(one), dict(job.orders)))
    events += [MachineSet(A), MachineSet(B), MachineSet(C), Ready()]
    assert [decision for event in events for decision in step(cluster, event)] == []


def test_a_new_engine_moves_what_a_dead_machine_held():
    cluster, one = Cluster(), unit("1")
    order = Order(Desired.LAUNCHED, one.hash)
    events = (UnitSet(one), Held(one.name, "gone", {"gone": order}), MachineSet(A), Ready())
    made = [decision for event in events for decision in step(cluster, event)]
    assert moves(made) == ["1>a"] and made[0].before == "gone"


def test_orders_without_a_unit_are_taken_back():
    cluster = Cluster()
    events = (Held("old.service", "a", {"a": Order()}), MachineSet(A), Ready())
    made = [decision for event in events for decision in step(cluster, event)]
    assert moves(made) == ["old<a"]


NEW = "[Service]\n"


def test_a_new_text_starts_elsewhere_before_the_old_one_ends():
    game, old, new = Game(A, B), unit("1"), unit("1", text=NEW)
    game.run(old)
    game.started(old)
    (told,) = game.tell(UnitSet(new))
    assert (told.machine, told.before, told.meanwhile) == ("b", "a", True)
    assert game.started(new, "activating") == []
    assert moves(game.started(new)) == ["1<a"]


def test_a_new_text_that_fails_leaves_the_old_one_alone():
    game, old = Game(A, B, C), unit("1")
    game.run(old)
    game.started(old)
    assert moves(game.tell(UnitSet(unit("1", text=NEW)))) == ["1>b"]
    assert game.started(unit("1", text=NEW), "failed") == []
    assert moves(game.tell(UnitSet(unit("1", text=NEW * 2)))) == ["1>b"]
    assert moves(game.tell(UnitSet(old))) == ["1>a", "1<b"]


IN_PLACE = {
    "never twice": ((A, B), {"cut_off": CutOff.STAY}, "active"),
    "a machine by name": ((A, B), {"machine": "a"}, "active"),
    "nowhere else": ((A, machine("b", cordoned=True)), {}, "active"),
    "it does not run": ((A, B), {}, "failed"),
}


@pytest.mark.parametrize(("machines", "wanted", "active"), IN_PLACE.values(), ids=IN_PLACE)
def test_a_new_text_in_place(machines, wanted, active):
    game, old = Game(*machines), unit("1", **wanted)
    game.run(old)
    game.started(old, active)
    assert moves(game.tell(UnitSet(unit("1", text=NEW, **wanted)))) == ["1>a"]


def test_what_never_ran_twice_does_not_while_that_is_changed():
    game, old = Game(A, B), unit("1", cut_off=CutOff.STOP)
    game.run(old)
    game.started(old)
    assert moves(game.tell(UnitSet(unit("1", text=NEW)))) == ["1>a"]


def test_global_units_change_on_one_machine_after_another():
    game, old = Game(A, B, C), unit("g", everywhere=True)
    new = unit("g", text=NEW, everywhere=True)
    game.run(old)
    game.started(old, "active", "a", "b", "c")
    assert moves(game.tell(UnitSet(new))) == ["g>a"]
    assert moves(game.started(new, "active", "a")) == ["g>b"]
    assert game.started(new, "failed", "b") == []
    assert moves(game.tell(MachineSet(machine("d")))) == ["g>d"]
    assert moves(game.tell(UnitSet(old))) == ["g>b", "g>a"]
    assert moves(game.started(old, "active", "a")) == ["g>d"]
    assert game.cluster.jobs["g.service"].rollout is None


def test_who_comes_after_another_starts_when_that_one_has():
    game, first = Game(A, B), unit("db")
    (placed, told) = game.tell(UnitSet(first), UnitSet(unit("web", after=("db.service",))))
    assert (placed.order.desired, told.order.desired) == (Desired.LAUNCHED, Desired.LOADED)
    assert told.reason.endswith("; it starts after db.service")
    assert game.started(first, "activating") == []
    (told,) = game.started(first)
    assert (told.unit, told.order.desired) == ("web.service", Desired.LAUNCHED)
    assert game.started(first, "failed") == []
    assert moves(game.tell(UnitSet(unit("db", text=NEW)))) == ["db>a"]


NOT_AWAITED = {
    "one that is stopped": (unit("db", Desired.LOADED),),
    "one that fits nowhere": (unit("db", machine="z"),),
    "itself": (unit("web", after=("web.service",)),),
    "one that waits for it": (unit("db", after=("web.service",)),),
}


@pytest.mark.parametrize("others", NOT_AWAITED.values(), ids=NOT_AWAITED)
def test_nobody_waits_for(others):
    game, web = Game(A), unit("web", after=("db.service",))
    game.tell(*(UnitSet(one) for one in others), UnitSet(web))
    assert game.cluster.jobs["web.service"].orders["a"].desired is Desired.LAUNCHED


REASONS = {
    "placed": ((A, B), unit("1"), ["1.service is on a: least loaded of 2 machines that fit"]),
    "metadata and room": (
        (A, machine("s", Need(1), gpu="1"), machine("t", cordoned=True)),
        unit("1", need=Need(2), metadata={"gpu": "1"}),
        [
            "1.service waits for a machine",
            "1 machine cordoned",
            "1 machine without 2 processors to spare",
            "1 machine without gpu=1",
        ],
    ),
    "no such machine": (
        (A,),
        unit("1", machine="zz"),
        ["1.service waits for a machine", "there is no machine zz"],
    ),
    "no such peer": (
        (A,),
        unit("1", machine_of=("2.service",)),
        [
            "1.service waits for a machine",
            "there is no unit 2.service, beside which it belongs",
        ],
    ),
}


@pytest.mark.parametrize(("machines", "one", "expected"), REASONS.values(), ids=REASONS)
def test_reasons(machines, one, expected):
    game = Game(*machines)
    game.run(one)
    assert list(explain(game.cluster, one.name)) == expected
