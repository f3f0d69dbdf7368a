"""An index that finds the best machine for a unit without scanning all machines.

A *scheduling class* is what units with the same requirements ask of a machine.

For each scheduling class, the feasible machines are kept in a *ranking*, a heap ordered by load. A
machine that lacks capacity or has a conflict is dropped from the heap, because further placements
cannot make it feasible again. Once something is freed on it, it is *offered*: put back into the
heaps with its current load. A lookup is therefore as cheap in a full cluster as in an empty one.

For `Spread=`, there is one heap of machines per metadata value, and one heap of the values.

The instances of a template prefer different machines. A lookup passes over the machines that have
an instance, and settles for the one with the fewest if no other is left. For example, A has the
load 1 and runs `web@1`, and B has the load 5. `api.service` goes to A, the top of the heap. `web@2`
passes over A and goes to B, unless B does not fit it.

`Spread=` and affinities (`Prefer=` and `Avoid=`) outrank this preference. If `Spread=zone` chooses
the zone a, the lookup stays in that zone even if all its machines have an instance. Likewise, it
never takes a machine with a lower affinity score just to avoid an instance.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from services.fleet.engine.ranking import NO, NOT_NOW, YES, Feasibility, Ranking, heap_entry
from services.fleet.engine.records import MachineRecord, SchedulingClass, count

AFFINITY_WEIGHT = 10
"""The load that one point of affinity makes up for.

A unit without resource requests adds a load of 1, so an affinity of weight 1 outweighs 10 such
units. An affinity of weight 100 outweighs a full machine.
"""
MAX_RANKED_ENTRIES = 2_000_000
"""The limit on entries in all rankings, about 300 MB. The least recently used are evicted."""
MAX_PASSED_OVER = 32
"""A lookup passes over at most this many machines that have an instance of the template.

A template that already runs on so many machines gains little from one more.
"""

Key = tuple[SchedulingClass, frozenset[int], str]
"""The scheduling class, the common ports and the `Spread=` metadata key.

The *common ports* are those of the unit's ports that are in use on too many machines for the caller
to exclude these machines one by one.
"""


@dataclass(slots=True)
class SpreadCounts:
    """The number of a template's instances for each value of a metadata key."""

    counts: dict[str, int] = field(default_factory=dict)
    indexes: dict[str, int] = field(default_factory=dict)
    values: list[str] = field(default_factory=list)
    rankings: dict[Key, Ranking] = field(default_factory=dict)
    """The metadata values, ranked by their instance count."""

    def index_of(self, value: str) -> int:
        """Return the integer that represents `value` in rankings, allocating one if necessary."""
        if value not in self.indexes:
            self.indexes[value] = len(self.values)
            self.values.append(value)
        return self.indexes[value]

    def offer(self, value: str) -> None:
        """Re-rank a value that may have gained free capacity or lost instances."""
        value_index = self.index_of(value)
        for ranking in self.rankings.values():
            ranking.offer(value_index)

    def ranking(self, key: Key) -> Ranking:
        """Return the ranking of metadata values for `key`, creating it on first use."""
        if key not in self.rankings:
            self.rankings[key] = Ranking(self._by_instances, range(len(self.values)))
        return self.rankings[key]

    def _by_instances(self, value_index: int) -> int:
        return heap_entry(self.counts.get(self.values[value_index], 0), value_index)


class MachineIndex:
    """Rankings of machines, built on demand for each `Key`."""

    def __init__(self) -> None:
        self.hosts: list[MachineRecord] = []
        self.ports: dict[int, set[int]] = {}
        """Maps a port to the indexes of the hosts on which it is in use."""
        self._ranked: dict[Key, dict[str, Ranking]] = {}
        """One ranking per metadata value with `Spread=`, otherwise one ranking under ""."""
        self._built_sizes: dict[Key, int] = {}
        """The number of hosts that each key's rankings had when they were built."""
        self._size = 0
        """The sum of `_built_sizes`, which `MAX_RANKED_ENTRIES` limits."""
        self._bin_packing_keys: set[Key] = set()
        self._spreads: dict[tuple[str, str], SpreadCounts] = {}
        """Keyed by template and metadata key."""
        self._least_loaded: list[int] = []
        """Each host's current heap entry by load, which all rankings share.

        A placement changes a host's entry for every ranking, so the entry is computed only once.
        """
        self._most_loaded: list[int] = []
        """The same for bin packing."""

    def add_host(self, host: MachineRecord) -> None:
        """Add a host whose index is the next one. It is not ranked until it is offered."""
        self.hosts.append(host)
        self._least_loaded.append(heap_entry(host.load, host.index))
        self._most_loaded.append(heap_entry(-host.load, host.index))

    def offer(self, host: MachineRecord, *, capacity_freed: bool = True) -> None:
        """Re-rank a host whose load has changed, or that may have become feasible or preferable.

        Pass `capacity_freed=False` if the host only gained a unit. That improves its rank only in
        the bin-packing rankings.
        """
        metadata = host.machine.metadata
        index = host.index
        self._least_loaded[index] = heap_entry(host.load, index)
        self._most_loaded[index] = heap_entry(-host.load, index)
        affected_keys = self._ranked if capacity_freed else self._bin_packing_keys
        for key in affected_keys:
            scheduling_class, _, spread = key
            if scheduling_class.matches_metadata(metadata):
                value = metadata.get(spread, "") if spread else ""
                ranking = self._ranked[key].get(value)
                if ranking is not None:
                    ranking.offer(index)
        if capacity_freed:
            for (_, spread), group in self._spreads.items():
                group.offer(metadata.get(spread, ""))

    def count(self, template: str, spread: str, host: MachineRecord, sign: int) -> None:
        """Count an instance that was added to (`sign` 1) or removed from (`sign` -1) a host."""
        group = self._spread(template, spread)
        value = host.machine.metadata.get(spread, "")
        count(group.counts, value, sign)
        if sign < 0:
            group.offer(value)

    def best_host(
        self, key: Key, template: str, excluded: frozenset[int] | set[int], apart: str = ""
    ) -> tuple[MachineRecord, int] | None:
        """Return the best host that is not in `excluded` and the number of candidates, or None.

        `excluded` has host indexes. `template` names the instances that `Spread=` distributes.
        `apart` is the template whose instances prefer different machines, or "" for none.
        """
        _, _, spread = key
        if not spread:
            return self._best(key, "", excluded, apart)
        group = self._spread(template, spread)
        chosen: list[tuple[MachineRecord, int]] = []

        def fits(value_index: int) -> Feasibility:
            result = self._best(key, group.values[value_index], excluded, apart)
            if result is None:
                # If hosts are left in the ranking, they were skipped only for this lookup.
                return NOT_NOW if len(self._ranking(key, group.values[value_index])) else NO
            chosen.append(result)
            return YES

        group.ranking(key).first(fits)  # It stops at the first value that has a host.
        return chosen[0] if chosen else None

    def _best(
        self, key: Key, value: str, excluded: frozenset[int] | set[int], apart: str
    ) -> tuple[MachineRecord, int] | None:
        """Like `best_host`, among the hosts that have one `value` of the `Spread=` key."""
        scheduling_class, ports, _ = key
        hosts = self.hosts
        port_users = [self.ports[port] for port in ports if port in self.ports] if ports else ()
        passed_over: list[MachineRecord] = []

        def is_feasible(host: MachineRecord) -> bool:
            if host.infeasible_reason(scheduling_class):
                return False
            return not (port_users and any(host.index in users for users in port_users))

        def fits(index: int) -> Feasibility:
            """`NOT_NOW` skips a host in this lookup, and `NO` drops it until it is offered."""
            if index in excluded:
                return NOT_NOW
            host = hosts[index]
            if apart in host.instances and len(passed_over) < MAX_PASSED_OVER:
                # A host that is passed over is seldom chosen, so its check is normally put off
                # until `_with_fewest`. With conflicts or a cordon, the check is likely to fail, so
                # it is made now, which drops the host from the heap.
                if (scheduling_class.conflicts or host.machine.cordoned) and not is_feasible(host):
                    return NO
                passed_over.append(host)
                return NOT_NOW
            return YES if is_feasible(host) else NO

        ranking = self._ranking(key, value)
        best_index = ranking.first(fits)
        best = None if best_index is None else hosts[best_index]
        # A host that was passed over can still win: if no other fits, if the best one has an
        # instance too, or if it has a higher affinity score.
        if passed_over and (best is None or apart in best.instances or scheduling_class.affinities):
            ranked = [*passed_over, best] if best else passed_over
            best = _with_fewest(apart, ranked, scheduling_class, is_feasible)
        return None if best is None else (best, len(ranking))

    def _spread(self, template: str, spread: str) -> SpreadCounts:
        group = self._spreads.get((template, spread))
        if group is None:
            group = SpreadCounts()
            self._spreads[template, spread] = group
            for host in self.hosts:
                group.index_of(host.machine.metadata.get(spread, ""))
        return group

    def _ranking(self, key: Key, value: str) -> Ranking:
        """Return a ranking, building it if necessary, and mark it as most recently used."""
        rankings = self._ranked.pop(key, None)
        if rankings is None:
            rankings = {}
        self._ranked[key] = rankings
        ranking = rankings.get(value)
        if ranking is None:
            scheduling_class, _, spread = key
            hosts = self.hosts
            if spread:
                hosts = [host for host in hosts if host.machine.metadata.get(spread, "") == value]
            members = [host.index for host in hosts if not host.infeasible_reason(scheduling_class)]
            ranking = Ranking(self._entry_function(scheduling_class), members)
            rankings[value] = ranking
            if scheduling_class.pack:
                self._bin_packing_keys.add(key)
            self._built_sizes[key] = self._built_sizes.get(key, 0) + len(members)
            self._size += len(members)
            while self._size > MAX_RANKED_ENTRIES and len(self._ranked) > 1:
                oldest = next(iter(self._ranked))
                del self._ranked[oldest]
                self._size -= self._built_sizes.pop(oldest)
                self._bin_packing_keys.discard(oldest)
        return ranking

    def _entry_function(self, scheduling_class: SchedulingClass) -> Callable[[int], int]:
        by_load = self._most_loaded if scheduling_class.pack else self._least_loaded
        if not scheduling_class.affinities:
            return by_load.__getitem__
        hosts = self.hosts

        def by_affinity(index: int) -> int:
            host = hosts[index]
            load = -host.load if scheduling_class.pack else host.load
            score = scheduling_class.affinity_score(host.machine.metadata)
            return heap_entry(load - AFFINITY_WEIGHT * score, index)

        return by_affinity


def _with_fewest(
    template: str,
    ranked: list[MachineRecord],
    scheduling_class: SchedulingClass,
    is_feasible: Callable[[MachineRecord], bool],
) -> MachineRecord | None:
    """Return the feasible host with the fewest instances of a template, or None.

    `ranked` has the best host first, and that order breaks ties. A host is not considered if its
    affinity score is below that of the first feasible host.
    """
    if scheduling_class.affinities and (feasible := list(filter(is_feasible, ranked))):
        score = scheduling_class.affinity_score
        wanted = score(feasible[0].machine.metadata)
        ranked = [host for host in feasible if score(host.machine.metadata) >= wanted]
    # Sorting is cheaper than checking each host, and the first one is nearly always feasible.
    by_instances = sorted(ranked, key=lambda host: host.instances.get(template, 0))
    return next((host for host in by_instances if is_feasible(host)), None)
