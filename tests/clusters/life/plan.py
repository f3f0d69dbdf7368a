"""Draw a sequence of steps from a seed. No I/O, so a seed gives the same steps everywhere."""

import random
from collections.abc import Iterable
from typing import NamedTuple

MAX_MEMBERS = 4
MAX_WORKERS = 2


class Size(NamedTuple):
    """The numbers of members and of workers. The worker that runs the client is not counted."""

    members: int
    workers: int = 0


class Step(NamedTuple):
    """What a step needs, and how it changes the cluster's size."""

    needs: Size
    adds: Size = Size(0, 0)


STEPS = {
    "add-worker": Step(Size(1), Size(0, 1)),
    "add-member": Step(Size(1), Size(1)),
    "add-member-blocked": Step(Size(1), Size(1)),
    "evict-worker": Step(Size(1, 1), Size(0, -1)),
    "evict-member": Step(Size(3), Size(-1)),
    "evict-too-many": Step(Size(3)),
    "worker-leaves": Step(Size(1, 1), Size(0, -1)),
    "member-leaves": Step(Size(2), Size(-1)),
    "promote": Step(Size(1, 1), Size(1, -1)),
    "demote": Step(Size(2), Size(-1, 1)),
    "wipe-etcd": Step(Size(3)),
    "replace-disk": Step(Size(3)),
    "change-address": Step(Size(3)),
    "clone-member": Step(Size(2)),
    "rotate-ca": Step(Size(1)),
    "block-port": Step(Size(3)),
    "reboot-without-quorum": Step(Size(2)),
    "backup": Step(Size(1)),
    "roll-back": Step(Size(1)),
    "lose-majority": Step(Size(2)),
    "move-all": Step(Size(2)),
    "lose-all": Step(Size(1)),
}


def after(size: Size, name: str) -> Size | None:
    """Return the cluster's size after a step, or None if the step is not possible."""
    step = STEPS[name]
    new = Size(size.members + step.adds.members, size.workers + step.adds.workers)
    has_enough = size.members >= step.needs.members and size.workers >= step.needs.workers
    return new if has_enough and new.members <= MAX_MEMBERS and new.workers <= MAX_WORKERS else None


def impossible(members: int, names: Iterable[str]) -> str | None:
    """Return the first step that is unknown, or that the cluster has the wrong size for."""
    size = Size(members)
    for name in names:
        if name not in STEPS or (new := after(size, name)) is None:
            return name
        size = new
    return None


def draw(seed: int, members: int, count: int) -> list[str]:
    """Return `count` steps. Those that have occurred are less likely to occur again."""
    generator = random.Random(seed)
    size = Size(members)
    names: list[str] = []
    for _ in range(count):
        possible = {name: new for name in STEPS if (new := after(size, name))}
        weights = [1 / (1 + 3 * names.count(name)) for name in possible]
        names += generator.choices(list(possible), weights)
        size = possible[names[-1]]
    return names
