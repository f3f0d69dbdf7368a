"""Derive the DNS records of units from the registry's machines, assignments and states. No I/O.

A machine reports its copies itself, and an intruder on a worker could claim any name that way. So a
report alone gives no record:

1. A copy has a record while its machine is registered and reports it as healthy, and the engine has
   assigned the unit to that machine.
2. A registry that was emptied or restored lacks assignments. The machines *keep* such units
   running, and list them in their registration. A kept copy has a record if it had one before.
3. After a restore, it is possible that no member remembers the earlier records. The first list of
   kept units from each machine is then trusted: the units in it get records, except for those that
   are assigned to another machine.
4. A unit that a machine has dropped from its list of kept units cannot come back by rule 2 or 3.
5. Different *spellings* of a name, such as `My_Db` and `my-db`, can give the same DNS label. One of
   the assigned units gets that label, here `my-db`, and the others get it with a hash as a suffix.

For example, `web@1.service` moves from A to B. B is assigned the unit, but its copy gets the record
`1.web` only when its health check passes. A and B then both have one. When the engine tells A to
release the unit, A's record goes, although A still reports its copy as healthy. If etcd is now
emptied, B lists the unit as kept, and its record stays. If C lists it too, C gets no record.
"""

from __future__ import annotations

import logging
import re
import sys
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from services.cluster.dns import endpoints, records
from services.cluster.dns.records import Record
from services.fleet.addresses import is_ip
from services.fleet.model import JobState
from services.fleet.registry import Item, changes
from services.fleet.registry.feed import DECODE_ERRORS
from services.fleet.unit import Name, check_name, dns_names
from services.fleet.unit.discovery import Port

log = logging.getLogger("strake.fleet.dns")

SOURCES = ("machines/", "placed/", "states/")
_MACHINE_ID = re.compile(r"[0-9a-f]{8,64}")

Copy = tuple[str, str]
"""A unit's name, and the ID of a machine."""


class _Machine(NamedTuple):
    address: str
    kept: frozenset[str]


class Catalog:
    """The machines, assignments and states from which the DNS records are derived.

    The caller passes each changed key to `apply`. `changed` then has the copies whose `record` may
    have changed.
    """

    def __init__(self, had_record: Iterable[Copy] = ()) -> None:
        """`had_record` has the copies with records before the registry was lost; see rule 2."""
        self.changed: set[Copy] = set()
        self._had_record = set(had_record)
        self.is_restored = False
        """Whether rule 3 applies."""
        self._trusted: dict[str, set[str]] = {}
        """For rule 3: by machine ID, the units of the machine's first list of kept units that it
        has not dropped since."""
        self._machines: dict[str, _Machine] = {}
        self._serving: dict[str, dict[str, tuple[str, tuple[Port, ...]]]] = {}
        """The address and ports of the healthy units, by machine and unit."""
        self._assigned: dict[Copy, bool] = {}
        """For each copy with an assignment: True, or False if the machine has been told to release
        the unit."""
        self._claims: Counter[tuple[str, str]] = Counter()
        """The number of assignments that use each scope and spelling; see `_parts`."""
        self._spellings: dict[tuple[str, str], tuple[str, ...]] = {}
        """The spellings that compete for each scope and label."""

    def apply(self, item: Item) -> None:
        """Take in a changed key under one of `SOURCES`. An invalid value counts as deleted."""
        try:
            self._apply(item.key, item.value)
        except DECODE_ERRORS as error:
            log.warning("cannot read %s: %s", item.key, error)
            self._apply(item.key, None)

    def record(self, copy: Copy) -> Record | None:
        """Return the record that a copy should have now."""
        unit, machine_id = copy
        machine = self._machines.get(machine_id)
        serving = self._serving.get(machine_id, {}).get(unit)
        if machine is None or serving is None:
            return None
        is_assigned = self._assigned.get(copy, False)
        is_kept = not is_assigned and unit in machine.kept and self._may_keep(copy)
        if not (is_assigned or is_kept):
            return None
        own_address, ports = serving
        address = own_address or machine.address
        name = ".".join(self._label(*part) for part in reversed(list(_parts(unit))))
        return Record(unit, machine_id, name, address, ports, is_kept) if address else None

    def _may_keep(self, copy: Copy) -> bool:
        """Return whether a kept copy without an assignment gets a record, by rule 2 or 3."""
        unit, machine_id = copy
        if copy in self._had_record:
            return True
        if unit not in self._trusted.get(machine_id, ()):
            return False
        return not any(self._assigned.get((unit, other)) for other in self._machines)

    def _apply(self, key: str, value: bytes | None) -> None:
        kind, _, rest = key.partition("/")
        machine_id, _, unit = rest.partition("/")
        if not _MACHINE_ID.fullmatch(machine_id):
            return
        machine_id = sys.intern(machine_id)
        copy = sys.intern(unit), machine_id
        if kind == "machines" and not unit:
            self._set_machine(machine_id, value)
        elif kind == "placed" and endpoints.can_have_name(unit):
            self._set_assignment(copy, value)
        elif kind == "states" and endpoints.can_have_name(unit):
            self._set_state(copy, value)

    def _set_machine(self, machine_id: str, value: bytes | None) -> None:
        before = self._machines.pop(machine_id, None)
        self.changed.update((unit, machine_id) for unit in self._serving.get(machine_id, ()))
        if value is None:
            return
        machine = changes.decode_machine(machine_id, value, None)
        address = records.address(machine.address) if is_ip(machine.address) else ""
        kept = set(machine.kept)
        self._machines[machine_id] = _Machine(address, frozenset(kept))
        if machine_id in self._trusted:
            self._trusted[machine_id] &= kept
        elif self.is_restored and kept:  # Rule 3.
            self._trusted[machine_id] = kept
        if before:  # Rule 4.
            self._had_record -= {(unit, machine_id) for unit in before.kept - kept}

    def _set_state(self, copy: Copy, value: bytes | None) -> None:
        unit, machine_id = copy
        serving = self._serving.setdefault(machine_id, {})
        serving.pop(unit, None)
        self.changed.add(copy)
        if value is not None:
            state = changes.decode_state(machine_id, check_name(unit).full, value)
            if endpoints.is_serving(state):
                address = records.address(state.address) if state.address else ""
                serving[unit] = address, records.ports(state.ports)
        if not serving:
            del self._serving[machine_id]

    def _set_assignment(self, copy: Copy, value: bytes | None) -> None:
        existed = copy in self._assigned
        if value is None:
            self._assigned.pop(copy, None)
        else:
            self._assigned[copy] = changes.decode_assignment(value).desired is not JobState.INACTIVE
            if self._assigned[copy]:
                self._had_record.discard(copy)
        self.changed.add(copy)
        # By rule 3, an assignment also affects the copies of this unit that other machines keep.
        unit, _ = copy
        self.changed.update(
            (unit, keeper) for keeper, kept in self._trusted.items() if unit in kept
        )
        exists = value is not None
        if existed != exists:
            for scope, spelling in _parts(unit):
                self._claim(scope, spelling, -1 if existed else 1)

    def _claim(self, scope: str, spelling: str, count: int) -> None:
        """Add `count`, which is 1 or -1, to the number of assignments that use a spelling.

        Spellings compete for a label as long as they are assigned, and not only while they are
        healthy. So `My_Db` does not take over the label `my-db` while the unit `my-db` is down.
        """
        self._claims[scope, spelling] += count
        key = scope, dns_names.label(spelling)
        before = self._spellings.pop(key, ())
        others = tuple(other for other in before if other != spelling)
        if self._claims[scope, spelling]:
            after = (*others, spelling)
        else:
            after = others
            del self._claims[scope, spelling]
        if after:
            self._spellings[key] = after
        # A rival has come or gone, so the label may have a new owner. Check all records again.
        if others and len(after) != len(before):
            self.changed.update(
                (unit, machine_id) for machine_id, units in self._serving.items() for unit in units
            )

    def _label(self, scope: str, spelling: str) -> str:
        """Return a spelling's label by rule 5: plain for its owner, and otherwise with a suffix."""
        label = dns_names.label(spelling)
        rivals = self._spellings.get((scope, label), ())
        is_owner = dns_names.owner(label, (spelling, *rivals)) == spelling
        return label if is_owner else dns_names.unique_label(spelling)


def _parts(unit: str) -> Iterator[tuple[str, str]]:
    """Yield the scope and the spelling of each part of a unit's name that becomes a label.

    Labels compete only within a scope. `My_Db@1.service` has ("", "My_Db") and ("My_Db", "1").
    """
    name = Name(unit)
    yield "", sys.intern(name.prefix)
    if name.instance:
        yield sys.intern(name.prefix), name.instance
