"""A simulated network with message loss, delay, duplication and partitions."""

from __future__ import annotations

from collections.abc import Iterable, Sequence, Set
from itertools import combinations
from random import Random

from services.etcd.raft.model import Message
from tests.simulators.raft.plan import TICK, Plan

_STRAGGLE_TICKS = 40


class Network:
    """The links between hosts. Setting `healthy` disables loss, duplication and partitions."""

    def __init__(self, plan: Plan, random: Random) -> None:
        self._plan = plan
        self._random = random
        self._cut_links: set[tuple[int, int]] = set()
        self.healthy = False

    def arrivals(self) -> Sequence[int]:
        """Draw a delay for each copy of a message. An empty result means that it is lost."""
        plan = self._plan
        random = self._random
        if self.healthy:
            return (1 + random.randrange(plan.delay),)
        if random.random() < plan.loss:
            return ()
        if random.random() < plan.stragglers:
            return (random.randrange(_STRAGGLE_TICKS * TICK),)
        copies = 2 if random.random() < plan.duplication else 1
        # Most messages arrive quickly and a few very late, which reorders them.
        late = 4 if random.random() < 0.05 else 1
        return [1 + random.randrange(plan.delay * late) for _ in range(copies)]

    def maybe_truncate(self, message: Message) -> Message:
        """Return the message, sometimes with only a prefix of its entries.

        This simulates a leader with a smaller message size limit.
        """
        if self.healthy or not message.entries or self._random.random() >= self._plan.truncation:
            return message
        kept = self._random.randrange(len(message.entries))
        return message.replace(entries=message.entries[:kept])

    def is_connected(self, sender: int, to: int) -> bool:
        """Return whether the link from `sender` to `to` is currently up."""
        return self.healthy or (sender, to) not in self._cut_links

    def partition(self, hosts: Sequence[int]) -> None:
        """Split the hosts into two random groups, sometimes in one direction only."""
        side = {host for host in hosts if self._random.random() < 0.5}
        one_way = self._random.random() < 0.3
        self._cut_links = {
            (a, b)
            for a in hosts
            for b in hosts
            if (a in side) != (b in side) and (a in side or not one_way)
        }

    def cut_random_links(self, hosts: Sequence[int]) -> None:
        """Cut each link independently at random, in one direction or both."""
        self._cut_links = {
            link
            for a, b in combinations(hosts, 2)
            if self._random.random() < 0.5
            for link in self._random.choice(
                (((a, b), (b, a)), ((a, b), (b, a)), ((a, b),), ((b, a),))
            )
        }

    def isolate(self, group: Set[int], hosts: Iterable[int]) -> None:
        """Isolate `group` from all or about half of the other hosts.

        Incoming links are always cut, and outgoing links half of the time. Existing partitions
        remain.
        """
        spared = self._random.choice((0.0, 0.5))
        others = [h for h in hosts if h not in group and self._random.random() >= spared]
        self._cut_links |= {(other, host) for other in others for host in group}
        if self._random.random() < 0.5:
            self._cut_links |= {(host, other) for other in others for host in group}

    def rejoin(self, group: Set[int]) -> None:
        """Restore all links to and from `group`."""
        self._cut_links = {(a, b) for a, b in self._cut_links if a not in group and b not in group}

    def heal(self) -> None:
        """Restore all links."""
        self._cut_links = set()
