"""The nemesis, which injects faults in rounds while clients run.

Each fault comes up once before any comes up again. Most aim at the leader, half outlast a lease,
and half of those on one member overlap with a second. After each round, every member must catch up.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Collection, Coroutine
from dataclasses import dataclass
from enum import Enum, auto
from random import Random

from services.lib.runtime import tasks
from tests.faults import leases
from tests.faults.inject import hosts, network, operations, storage
from tests.faults.inject.injection import Injection, Testbed, until_healthy
from tests.harness.scenario import ScenarioError

_AT_LEADER = 0.7
_CALM_SECONDS = 1.5


class Needs(Enum):
    """What a fault needs from the host or from the server."""

    NOTHING = auto()
    NAMESPACES = auto()
    TRAFFIC_CONTROL = auto()
    STRACE = auto()
    OUR_SERVER = auto()
    OTHER_RELEASE = auto()


class Reach(Enum):
    """What a fault affects."""

    MEMBER = auto()
    """Only its victim, which the others must do without."""
    DEGRADED = auto()
    """Only its victim, but that may remain a leader that is too slow for the clients."""
    CLUSTER = auto()


@dataclass(frozen=True, slots=True)
class FaultKind:
    inject: Callable[[Injection], Coroutine[None, None, None]]
    reach: Reach = Reach.MEMBER
    needs: Needs = Needs.NOTHING


FAULTS = {
    "kill": FaultKind(hosts.kill),
    "kill-two": FaultKind(hosts.kill_two, Reach.CLUSTER),
    "power-cut": FaultKind(hosts.power_cut, Reach.CLUSTER),
    "pause": FaultKind(hosts.pause),
    "suspend": FaultKind(hosts.suspend, Reach.CLUSTER),
    "restart": FaultKind(hosts.restart),
    "clock-jump": FaultKind(hosts.clock_jump, needs=Needs.OUR_SERVER),
    "damage-log": FaultKind(storage.damage_log, needs=Needs.OUR_SERVER),
    "damage-snapshot": FaultKind(storage.damage_snapshot, needs=Needs.OUR_SERVER),
    "slow-disk": FaultKind(storage.slow_disk, Reach.DEGRADED, Needs.STRACE),
    "hanging-disk": FaultKind(storage.hanging_disk, needs=Needs.STRACE),
    "failing-disk": FaultKind(storage.failing_disk, needs=Needs.STRACE),
    "full-disk": FaultKind(storage.full_disk, needs=Needs.STRACE),
    "crash-point": FaultKind(storage.crash_point, needs=Needs.STRACE),
    "isolate": FaultKind(network.isolate, needs=Needs.NAMESPACES),
    "isolate-from-peers": FaultKind(network.isolate_from_peers, needs=Needs.NAMESPACES),
    "cut-link": FaultKind(network.cut_link, needs=Needs.NAMESPACES),
    "delay-packets": FaultKind(network.delay_packets, Reach.DEGRADED, Needs.TRAFFIC_CONTROL),
    "drop-packets": FaultKind(network.drop_packets, Reach.DEGRADED, Needs.TRAFFIC_CONTROL),
    "compact": FaultKind(operations.compact),
    "defragment": FaultKind(operations.defragment),
    "move-leader": FaultKind(operations.move_leader, Reach.CLUSTER),
    "replace-member": FaultKind(operations.replace_member, Reach.CLUSTER),
    "missed-change": FaultKind(operations.missed_change, Reach.CLUSTER),
    "switch-release": FaultKind(operations.switch_release, Reach.CLUSTER, Needs.OTHER_RELEASE),
}


class Nemesis:
    """A fault injector. `counts` counts the faults by name."""

    def __init__(
        self, bed: Testbed, enabled: Collection[str], seed: int, progress: Callable[[str], None]
    ) -> None:
        self._bed = bed
        self._enabled = sorted(enabled)
        self._random = Random(seed)
        self._progress = progress
        self._deck: list[str] = []
        self.counts: Counter[str] = Counter()

    async def run_round(self) -> None:
        """Inject one or two faults, and wait for the recovery. Raises ScenarioError."""
        await asyncio.sleep(_CALM_SECONDS)
        random = self._random
        members = self._bed.cluster.members
        names = self._draw()
        leader = await self._bed.leader()
        victims = random.sample(members, len(members))
        if random.random() < _AT_LEADER:
            victims.sort(key=lambda member: member is not leader)
        has_majority = len(names) < len(members) / 2 and all(
            FAULTS[name].reach is Reach.MEMBER for name in names
        )
        injections = []
        labels = []
        for name, victim in zip(names, victims, strict=False):
            seconds = random.choice((0, leases.TTL)) + random.uniform(1, 3)
            fault = Injection(self._bed, victim, Random(random.random()), seconds, has_majority)
            injections.append(FAULTS[name].inject(fault))
            target = f"the leader {victim.name}" if victim is leader else victim.name
            labels.append(name if FAULTS[name].reach is Reach.CLUSTER else f"{name} on {target}")
        self._progress(label := " and ".join(labels))
        self.counts.update(names)
        try:
            await tasks.until_first_error(*injections)
            for member in members:
                await until_healthy(member)
        except ScenarioError as error:
            raise ScenarioError(f"{label}: {error.message}", error.hint) from error

    def _draw(self) -> list[str]:
        self._deck = self._deck or self._random.sample(self._enabled, len(self._enabled))
        first = self._deck.pop()
        partners = [name for name in self._deck if FAULTS[name].reach is not Reach.CLUSTER]
        if FAULTS[first].reach is Reach.CLUSTER or not partners or self._random.random() < 0.5:
            return [first]
        self._deck.remove(partners[0])
        return [first, partners[0]]
