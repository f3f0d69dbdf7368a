"""Random edits and faults, with the rollout's invariants checked whenever a machine changes."""

import random
from collections import Counter
from contextlib import suppress
from dataclasses import replace

import pytest

from services.cluster.group_config import groups, keys, rollout, store
from services.cluster.group_config.history import Outcome
from services.cluster.group_config.model import State
from services.cluster.group_config.snapshot import Snapshot, in_order
from services.cluster.group_config.testkit import World

NAMES = "abcde"
GROUPS = ("all", "role=web", "role=db")
ROLES = ("web", "web", "db")


class Checker:
    def __init__(self, world):
        self.world, self.attempts = world, Counter()
        world.on_take = self.check

    def check(self, machine, target):
        snapshot = Snapshot(self.world.store.keys.read(keys.PREFIX))
        has_turn = snapshot.turn is not None and snapshot.turn.machine == machine.id
        before = machine.status.layers
        for layer in set(target.layers) - set(before):
            outcome = snapshot.outcome(layer)
            assert outcome is not Outcome.FAILED, "a failed revision has reached a further machine"
            assert outcome is Outcome.APPLIED or has_turn, "an unproven revision without the turn"
            if "bad" in self.world.texts[layer.digest]:
                self.attempts[layer] += 1
                assert self.attempts[layer] == 1, "a bad revision has reached two machines"
        same_groups = [each.group for each in before] == [each.group for each in target.layers]
        assert has_turn or not same_groups or before == target.layers, "a change without the turn"


def disturb(world, rng, serial):
    name, group = rng.choice(NAMES), rng.choice(GROUPS)
    machine = world.machines[name]
    match rng.randrange(12):
        case 0 | 1 | 2:
            kind = rng.choice(("good", "good", "good", "bad", "cut", f"bad@{name}"))
            world.set(group, f"{kind} {serial}")
        case 3:
            with suppress(groups.GroupError):
                world.call(store.roll_back(world.store, group, None, "root", world.now))
        case 4:
            with suppress(groups.GroupError):
                world.call(store.remove(world.store, group, "root", world.now))
        case 5:
            world.stop(name)
        case 6 | 7:
            world.start(name)
            machine.postpones = machine.hangs = False
        case 8:
            world.elect(name)
        case 9 if not machine.target:
            setattr(machine, rng.choice(("postpones", "hangs")), True)
        case 10 if not machine.target:
            world.add(name, role=rng.choice(ROLES))
        case 11:
            machine.status = replace(machine.status, metadata={"role": rng.choice(ROLES)})


@pytest.mark.costly
@pytest.mark.parametrize("seed", range(12))
def test_invariants_hold_and_the_cluster_converges(seed):
    rng, world = random.Random(seed), World(*NAMES, role="web")
    Checker(world)
    for serial in range(250):
        if rng.random() < 0.2:
            disturb(world, rng, serial)
        world.tick(lagging=rng.random() < 0.2)
    for name, machine in world.machines.items():
        world.start(name)
        machine.postpones = machine.hangs = False
    world.elect()
    world.tick()
    world.now += rollout.MAX_RETRY_S
    assert any(world.is_quiet(65) for _ in range(10))
    assert world.snapshot.turn is None
    for node in world.snapshot.nodes().values():
        histories = [
            h for h in world.snapshot.histories.values() if groups.selects(h.group, node.metadata)
        ]
        if not world.snapshot.has_given_up(node):
            assert not any(each.pending for each in histories)
            assert node.status.state is not State.APPLYING
            assert node.status.layers == in_order(each.layer(each.good) for each in histories)
