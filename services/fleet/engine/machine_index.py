"""The best machine for a unit, found by looking at a few.

For each shape of units, the machines that fit are kept in the order of their load. A machine that
has no room for a shape, or a conflict, leaves that order until something ends there: filling up
can never make it fit again. So whoever comes first fits, in an empty cluster as in a full one.
Where units are spread, there is an order for each value of the key, and one of the values.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from services.fleet.engine.ranking import Fit, Ranking
from services.fleet.engine.records import Host, Shape, count

WISH_WEIGHT = 10
"""A wish of weight 1 outweighs this many units that take nothing; of 100, a full machine."""
MOST_RANKED = 2_000_000
"""Machines in all orders together, some 300 MB; then the order unused for longest is forgotten."""

Key = tuple[Shape, frozenset[int], str]
"""Shape, ports and the key of metadata over which units are spread."""


@dataclass(slots=True)
class Spread:
    """Instances of a template over the values of a key of metadata."""

    counts: dict[str, int] = field(default_factory=dict)
    numbers: dict[str, int] = field(default_factory=dict)
    values: list[str] = field(default_factory=list)
    rankings: dict[Key, Ranking] = field(default_factory=dict)
    """Values by how many instances they have."""

    def number(self, value: str) -> int:
        """A value as an item of rankings."""
        if value not in self.numbers:
            self.numbers[value] = len(self.values)
            self.values.append(value)
        return self.numbers[value]

    def offer(self, value: str) -> None:
        """There may be room at a value, or fewer instances."""
        number = self.number(value)
        for ranking in self.rankings.values():
            ranking.offer(number)

    def ranking(self, key: Key) -> Ranking:
        """The values for units of a kind."""
        if key not in self.rankings:
            self.rankings[key] = Ranking(self._instances, range(len(self.values)))
        return self.rankings[key]

    def _instances(self, number: int) -> int:
        return self.counts.get(self.values[number], 0)


class MachineIndex:
    """All machines in all orders that were asked for."""

    def __init__(self) -> None:
        self.hosts: list[Host] = []
        self.ports: dict[int, set[int]] = {}
        """Machines where a port is taken."""
        self._ranked: dict[Key, dict[str, Ranking]] = {}
        """By value where units are spread, else one."""
        self._size = 0
        self._packed: set[Key] = set()
        self._spreads: dict[tuple[str, str], Spread] = {}
        """By template and key of metadata."""

    def offer(self, host: Host, *, more_room: bool = True) -> None:
        """A machine may fit where it did not, or come earlier.

        One that only took a unit comes earlier where machines are filled one after another.
        """
        metadata, index = host.machine.metadata, host.index
        for key in self._ranked if more_room else self._packed:
            shape, _, spread = key
            if shape.admits(metadata):
                value = metadata.get(spread, "") if spread else ""
                ranking = self._ranked[key].get(value)
                if ranking is not None:
                    ranking.offer(index)
        if more_room:
            for (_, spread), group in self._spreads.items():
                group.offer(metadata.get(spread, ""))

    def count(self, template: str, spread: str, host: Host, sign: int) -> None:
        """An instance came to, or went from, a machine."""
        group, value = self._spread(template, spread), host.machine.metadata.get(spread, "")
        count(group.counts, value, sign)
        if sign < 0:
            group.offer(value)

    def best(
        self, key: Key, template: str, shunned: frozenset[int] | set[int]
    ) -> tuple[Host, int] | None:
        """The best machine but for those shunned, and how many came into question; or None."""
        if not key[2]:
            return self._best(key, "", shunned)
        group = self._spread(template, key[2])
        found: list[tuple[Host, int]] = []

        def fits(number: int) -> Fit:
            one = self._best(key, group.values[number], shunned)
            if one is None:
                return Fit.NOT_NOW if len(self._ranking(key, group.values[number])) else Fit.NO
            found.append(one)
            return Fit.YES

        group.ranking(key).first(fits)
        return found[0] if found else None

    def _best(
        self, key: Key, value: str, shunned: frozenset[int] | set[int]
    ) -> tuple[Host, int] | None:
        (shape, ports, _), hosts = key, self.hosts
        taken = [self.ports[port] for port in ports if port in self.ports]

        def fits(index: int) -> Fit:
            if index in shunned:
                return Fit.NOT_NOW
            if hosts[index].obstacle(shape) or any(index in one for one in taken):
                return Fit.NO
            return Fit.YES

        ranking = self._ranking(key, value)
        found = ranking.first(fits)
        return None if found is None else (hosts[found], len(ranking))

    def _spread(self, template: str, spread: str) -> Spread:
        group = self._spreads.get((template, spread))
        if group is None:
            group = self._spreads[template, spread] = Spread()
            for host in self.hosts:
                group.number(host.machine.metadata.get(spread, ""))
        return group

    def _ranking(self, key: Key, value: str) -> Ranking:
        """The order asked for, which is from now on the one used last."""
        rankings = self._ranked.pop(key, None)
        if rankings is None:
            rankings = {}
        self._ranked[key] = rankings
        ranking = rankings.get(value)
        if ranking is None:
            (shape, _, spread), members = key, []
            for host in self.hosts:
                metadata = host.machine.metadata
                if (not spread or metadata.get(spread, "") == value) and not host.obstacle(shape):
                    members.append(host.index)
            ranking = rankings[value] = Ranking(self._rank(shape), members)
            if shape.pack:
                self._packed.add(key)
            self._size += len(members)
            while self._size > MOST_RANKED and len(self._ranked) > 1:
                oldest = next(iter(self._ranked))
                self._size -= sum(map(len, self._ranked.pop(oldest).values()))
                self._packed.discard(oldest)
        return ranking

    def _rank(self, shape: Shape) -> Callable[[int], int]:
        hosts = self.hosts

        def least(index: int) -> int:
            return hosts[index].load

        def fullest(index: int) -> int:
            return -hosts[index].load

        by_load = fullest if shape.pack else least
        if not shape.wishes:
            return by_load

        def by_wishes(index: int) -> int:
            return by_load(index) - WISH_WEIGHT * shape.preference(hosts[index].machine.metadata)

        return by_wishes
