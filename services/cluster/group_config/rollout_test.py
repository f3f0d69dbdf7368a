from dataclasses import replace

import pytest

from services.cluster.ca import records
from services.cluster.group_config import keys, rollout, store
from services.cluster.group_config.model import Layer, State, Status
from services.cluster.group_config.testkit import World
from services.fleet.registry import changes

WEB = "role=web"


@pytest.fixture
def world():
    """Three machines that have the config `one`."""
    found = World("a", "b", "c", role="web")
    found.set(WEB, "one")
    found.run(20)
    return found


def everywhere(world):
    return {name: world.configs(name) for name in world.machines}


def applying(world):
    return [machine.id for machine in world.machines.values() if machine.target]


def test_a_revision_reaches_the_machines_of_its_group_one_at_a_time(world):
    world.add("db", role="db")
    world.run(5)
    world.set(WEB, "two")
    seen = []
    for _ in range(20):
        world.tick()
        seen.append(applying(world))
    assert [names[0] for names in seen if names] == ["a", "a", "b", "b", "c", "c"]
    assert max(map(len, seen)) == 1
    assert everywhere(world) == {"a": ["two"], "b": ["two"], "c": ["two"], "db": []}
    assert world.outcomes(WEB) == ["applied", "applied"]
    assert world.is_quiet()


def test_groups_share_one_turn_and_apply_from_general_to_specific():
    world = World("a", "b", role="web", zone="x")
    for group in ("role=web,zone=x", "zone=x", WEB, "all"):
        world.set(group, group)
    for _ in range(40):
        world.tick()
        assert len(applying(world)) <= 1
    assert world.configs("b") == ["all", WEB, "zone=x", "role=web,zone=x"]


def test_a_bad_revision_stops_at_one_machine(world):
    world.set(WEB, "bad")
    world.run(10)
    world.add("new", role="web")
    world.stop("b")
    world.start("b")
    world.run(10)
    assert world.tried("bad") == ["a"]
    assert set(map(tuple, everywhere(world).values())) == {("one",)}
    failed = world.snapshot.history(WEB).revisions[-1]
    assert (failed.outcome, failed.machine, failed.reason) == ("failed", "a", "web.service failed")
    assert world.states(WEB) == {"a": "reverted", "b": "current", "c": "current", "new": "current"}
    assert world.is_quiet()


@pytest.mark.parametrize("had", [["one"], []])
def test_a_late_failure_takes_the_earlier_machines_back_one_at_a_time(had):
    world = World("a", "b", "c", "d", role="web")
    for text in had:
        world.set(WEB, text)
        world.run(20)
    world.set(WEB, "bad@c")
    for _ in range(30):
        world.tick()
        assert len(applying(world)) <= 1
    assert world.tried("bad@c") == ["a", "b", "c"]
    assert list(everywhere(world).values()) == [had] * 4


def test_a_machine_that_cuts_itself_off_fails_the_revision(world):
    world.set(WEB, "cut")
    world.run(int(rollout.SILENCE_S) + 5)
    assert "lost contact" in world.snapshot.history(WEB).revisions[-1].reason
    assert world.states(WEB)["a"] == "down"
    world.run(30)
    assert world.tried("cut") == ["a"]
    assert world.states(WEB)["a"] == "reverted"


def test_a_restart_of_fleetd_by_the_config_is_no_failure(world):
    world.set(WEB, "two")
    world.run_until(lambda: applying(world))
    machine = world.machines["a"]
    world.store.keys.expire(machine.lease)
    machine.up, machine.lease = False, 0
    world.run(15)
    assert applying(world) == ["a"]
    machine.up = True
    world.run(20)
    assert world.outcomes(WEB) == ["applied", "applied"]


def test_a_machine_that_never_finishes_fails_the_revision(world):
    world.set(WEB, "two")
    world.run_until(lambda: applying(world))
    world.machines["a"].hangs = True
    world.run(2)
    world.now += rollout.APPLY_S
    world.run(2)
    assert "did not finish" in world.snapshot.history(WEB).revisions[-1].reason


def test_a_machine_that_dies_before_it_takes_the_revision_is_not_blamed(world):
    world.machines["a"].hangs = True
    world.set(WEB, "two")
    world.run(10)
    world.stop("a")
    world.run(25)
    assert world.outcomes(WEB) == ["applied", "applied"]
    assert world.states(WEB) == {"a": "down", "b": "current", "c": "current"}


def test_machines_that_were_down_catch_up_one_at_a_time(world):
    world.stop("a")
    world.stop("b")
    world.set(WEB, "two")
    world.run(15)
    assert world.outcomes(WEB) == ["applied", "applied"]
    world.start("a")
    world.start("b")
    for _ in range(15):
        world.tick()
        assert len(applying(world)) <= 1
    assert list(everywhere(world).values()) == [["two"]] * 3


def test_a_rollout_does_not_end_because_all_leases_expire_at_once(world):
    world.set(WEB, "bad@c")
    world.run_until(lambda: world.configs("a") == ["bad@c"])
    for name in "abc":
        world.stop(name)
    world.run(5)
    for name in "abc":
        world.start(name)
    world.run(30)
    assert world.outcomes(WEB) == ["applied", "failed"]


@pytest.mark.parametrize("trouble", ["postpones", "hangs"])
def test_a_machine_that_cannot_take_the_revision_is_passed_over(world, trouble):
    setattr(world.machines["a"], trouble, True)
    world.set(WEB, "two")
    world.run_until(lambda: world.outcomes(WEB) == ["applied", "applied"])
    assert world.now < 100
    assert world.states(WEB) == {"a": "postponed", "b": "current", "c": "current"}
    assert any(world.is_quiet(100) for _ in range(4)), "the retries do not slow down"
    world.stop("a")
    setattr(world.machines["a"], trouble, False)
    world.start("a")
    world.run(12)
    assert world.configs("a") == ["two"]


def test_a_machine_without_the_config_service_is_not_waited_for(world):
    machine = world.add("other", role="web")
    machine.status = replace(machine.status, state=State.UNSUPPORTED)
    world.set(WEB, "two")
    world.run(12)
    assert world.outcomes(WEB) == ["applied", "applied"]
    assert world.states(WEB)["other"] == "unsupported"


def test_new_machines_get_the_good_revision_together_during_a_rollout(world):
    world.set(WEB, "bad@c")
    world.run_until(lambda: applying(world))
    for name in "xyz":
        world.add(name, role="web")
    world.run(4)
    assert [world.configs(name) for name in "xyz"] == [["one"]] * 3
    world.run(30)
    assert world.tried("bad@c") == ["a", "b", "c"]


def test_a_reset_machine_gets_its_config_again(world):
    world.add("b", role="web")
    world.run(4)
    assert world.configs("b") == ["one"]


@pytest.mark.parametrize(("text", "attempts"), [("good", 3), ("bad", 1)])
def test_a_revision_that_no_machine_matches_is_tried_by_the_first_that_does(world, text, attempts):
    world.set("role=db", text)
    world.set(WEB, "two")
    world.run(30)
    assert (world.outcomes("role=db"), world.configs("c")) == (["pending"], ["two"])
    for name in "xyz":
        world.add(name, role="db")
    world.run(2)
    assert world.tried(text) == ["x"]
    world.run(20)
    assert len(world.tried(text)) == attempts


def test_an_override_wins_over_declared_metadata_and_moves_a_machine(world):
    world.add("db", role="db")
    world.set("role=db", "secret")
    world.put("changed/liar", changes.dump({"metadata": {"role": "web"}}))
    world.add("liar", role="db")
    world.run(20)
    assert world.configs("liar") == ["one"]
    for name in "ab":
        world.put(f"changed/{name}", changes.dump({"metadata": {"role": "db"}}))
    world.run(3)
    assert world.configs("a") == world.configs("b") == ["secret"]


def test_a_newer_revision_replaces_a_rollout_without_going_back_first(world):
    world.set(WEB, "two")
    world.run_until(lambda: applying(world) == ["b"])
    world.set(WEB, "three")
    world.run(20)
    assert world.outcomes(WEB) == ["applied", "superseded", "applied"]
    assert (world.tried("one"), world.tried("two")) == (["a", "b", "c"], ["a", "b"])
    assert list(everywhere(world).values()) == [["three"]] * 3


def test_a_failure_after_a_superseded_revision_goes_back_to_the_good_one(world):
    world.set(WEB, "two")
    world.run_until(lambda: applying(world) == ["b"])
    world.set(WEB, "bad")
    world.run(20)
    assert list(everywhere(world).values()) == [["one"]] * 3


def test_the_failure_of_a_superseded_revision_does_not_fail_its_successor(world):
    world.set(WEB, "bad")
    world.run_until(lambda: applying(world))
    world.set(WEB, "fixed")
    world.run(20)
    assert world.outcomes(WEB) == ["applied", "failed", "applied"]


def test_a_machine_that_fails_a_good_revision_neither_condemns_nor_loops(world):
    world.set("all", "bad@x")
    world.run(20)
    world.add("x", role="web")
    world.run(10)
    assert world.states("all")["x"] == "failed"
    assert world.is_quiet()
    world.set(WEB, "two")
    world.run(20)
    assert world.outcomes(WEB) == ["applied", "applied"]
    assert world.outcomes("all") == ["applied"]
    attempts = world.tried("bad@x").count("x")
    assert world.set("all", "bad@x") == store.Edit("all", 1, changed=False, retried=1)
    world.run(10)
    assert world.tried("bad@x").count("x") == attempts + 1
    world.set("all", "fixed")
    world.run(20)
    assert world.configs("x") == ["fixed", "two"]


def test_a_fix_reaches_a_group_whose_only_machine_has_failed():
    world = World("a", role="web")
    world.set(WEB, "bad@x")
    world.run(10)
    world.stop("a")
    world.add("x", role="web")
    world.run(20)
    world.set(WEB, "fixed")
    world.run(10)
    assert (world.configs("x"), world.outcomes(WEB)) == (["fixed"], ["applied", "applied"])


def test_a_removal_is_rolled_out_and_can_be_rolled_back(world):
    world.call(store.remove(world.store, WEB, "root", world.now))
    for _ in range(15):
        world.tick()
        assert len(applying(world)) <= 1
    assert list(everywhere(world).values()) == [[]] * 3
    world.call(store.roll_back(world.store, WEB, None, "root", world.now))
    world.run(15)
    assert list(everywhere(world).values()) == [["one"]] * 3


def test_a_failed_removal_is_undone_one_machine_at_a_time(world):
    world.call(store.remove(world.store, WEB, "root", world.now))
    world.run_until(lambda: applying(world) == ["c"])
    world.stop("c")
    world.start("c")
    for _ in range(15):
        world.tick()
        assert len(applying(world)) <= 1
    assert list(everywhere(world).values()) == [["one"]] * 3


def test_members_and_the_leader_come_last(world):
    for name in "ab":
        world.put(records.MACHINES + name, records.Enrollment(role=records.MEMBER).encode())
    world.elect("a")
    order = []
    world.on_take = lambda machine, _: order.append(machine.id)
    world.set(WEB, "two")
    world.run(15)
    assert order == ["c", "b", "a"]


def test_an_evicted_machine_is_forgotten_without_failing_its_revision(world):
    world.set(WEB, "two")
    world.run_until(lambda: applying(world))
    world.put(records.MACHINES + "a", records.Enrollment(revoked=1.0).encode())
    world.stop("a")
    world.run(12)
    assert world.outcomes(WEB) == ["applied", "applied"]
    assert not [key for key in world.backup() if key.startswith("config/") and key.endswith("/a")]


def test_a_machine_is_forgotten_after_a_week_and_can_return(world):
    world.stop("a")
    world.tick()
    world.now += rollout.FORGET_S
    world.set(WEB, "two")
    world.run(10)
    assert list(world.states(WEB)) == ["b", "c"]
    world.start("a")
    world.run(5)
    assert world.configs("a") == ["two"]


def test_an_empty_registry_takes_nothing_away(world):
    world.replace_registry({})
    world.set("all", "base")
    world.run(20)
    assert list(everywhere(world).values()) == [["base", "one"]] * 3
    assert set(world.states(WEB).values()) == {"kept"}
    world.set(WEB, "bad@c")
    world.run(30)
    assert list(everywhere(world).values()) == [["base", "one"]] * 3
    world.set(WEB, "two")
    world.run(20)
    assert list(everywhere(world).values()) == [["base", "two"]] * 3


def test_a_config_that_the_registry_has_lost_can_be_removed(world):
    world.replace_registry({})
    world.run(3)
    world.call(store.remove(world.store, WEB, "root", world.now))
    world.run(20)
    assert list(everywhere(world).values()) == [[]] * 3


@pytest.mark.parametrize("ticks", [0, 1, 4, 20])
def test_a_restored_registry_does_not_take_machines_back(world, ticks):
    world.set(WEB, "two")
    world.run(ticks)
    backup = world.backup()
    world.run(20)
    world.set(WEB, "three")
    world.run(20)
    world.replace_registry(backup)
    world.run(40)
    assert list(everywhere(world).values()) == [["three"]] * 3
    world.set(WEB, "four")
    world.run(20)
    assert list(everywhere(world).values()) == [["four"]] * 3


@pytest.mark.parametrize(
    "value",
    [b"", b"[]", b'{"serial":1e999,"state":"idle","layers":[]}', b"[" * 100_000, b'{"serial":1}'],
    ids=range(5),
)
def test_a_malformed_status_affects_no_other_machine(world, value):
    world.put(keys.STATUSES + "odd", value)
    world.set(WEB, "two")
    world.run(15)
    assert world.outcomes(WEB) == ["applied", "applied"]


def test_a_thousand_machines_cost_a_few_small_writes_each():
    world = World()
    world.set("all", "x" * 500_000)
    world.tick()
    layer = world.snapshot.history("all").layer(world.snapshot.history("all").pending)
    assert isinstance(layer, Layer)
    for number in range(1000):
        status = Status(1, State.APPLIED, (layer,) if number else ())
        world.put(f"{keys.STATUSES}{number}", keys.encode_status(status))
        world.put(f"{keys.LIVE}{number}", b"")
    world.elect()
    (change,) = world.rollout.step(0)
    assert [key for key, _ in change.puts] == [f"{keys.TARGETS}0", keys.TURN]
    assert sum(len(value) for _, value in change.puts) < 300
