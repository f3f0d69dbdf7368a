"""Machines and their timelines. Every change to a machine also changes the tallies.

The table `tallies` holds each group's number of machines by state, version, reason to wait and
zone, so that counting never has to scan a group.
"""

from __future__ import annotations

import dataclasses
import operator
import re
from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from typing import Any

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncConnection

from services.lib.machine.zincati import node_id
from services.update_server.model import BUSY, Event, MachineRecord, State
from services.update_server.policy.machine_counts import StateCount
from services.update_server.store.database import insert
from services.update_server.store.prepared import Prepared, Rows, one_of
from services.update_server.store.schema import events, groups, machines, tallies

_FIELDS = tuple(field.name for field in dataclasses.fields(MachineRecord))
_CHANGING = tuple(name for name in _FIELDS if name not in ("app_id", "id"))
_without_time = operator.attrgetter(*(name for name in _FIELDS if name != "last_seen"))
_EVENT_FIELDS = tuple(field.name for field in dataclasses.fields(Event))
_event_values = operator.attrgetter(*_EVENT_FIELDS)
_TALLY_FIELDS = tuple(tallies.columns.keys())
_MACHINE_ID = re.compile(r"[0-9a-f]{32}")

_Tally = tuple[str, str, str, str, str, str]


def _parameters(names: Iterable[str]) -> dict[str, Any]:
    return {name: sa.bindparam(name) for name in names}


def _listed(conn: AsyncConnection, column: sa.Column[Any]) -> sa.ColumnElement[bool]:
    """Return the condition that a row is about one of the machines `ids` of `app`."""
    return (column.table.c.app_id == sa.bindparam("app")) & one_of(conn, column, "ids")


def _add_to_tally(conn: AsyncConnection) -> sa.Executable:
    """Return the statement that adds a number, which may be negative, to a row of `tallies`."""
    add = insert(conn, tallies).values(_parameters(_TALLY_FIELDS))
    total = {"machines": tallies.c.machines + add.excluded.machines}
    return add.on_conflict_do_update(index_elements=tallies.primary_key, set_=total)


_SELECT = sa.select(*(machines.c[name] for name in _FIELDS))
_LOCK = Prepared(
    lambda conn: (
        _SELECT.where(_listed(conn, machines.c.id)).order_by(machines.c.id).with_for_update()
    )
)
_SEEN = Prepared(
    lambda conn: (
        machines.update().where(_listed(conn, machines.c.id)).values(last_seen=sa.bindparam("time"))
    )
)
_INSERT = Rows(machines, (*_FIELDS, "lock_id"))
_UPDATE = Rows(machines, (*_FIELDS, "lock_id"), replace=_CHANGING)
_DELETE = Prepared(lambda conn: machines.delete().where(_listed(conn, machines.c.id)))
_ADD_TO_TALLY = Prepared(_add_to_tally)
_ADD_EVENT = Rows(events, _EVENT_FIELDS)
_DELETE_EVENTS = Prepared(lambda conn: events.delete().where(_listed(conn, events.c.machine_id)))
_STORED_EVENTS = Prepared(
    lambda conn: sa.select(events.c.machine_id, events.c.event_id).where(
        _listed(conn, events.c.machine_id), one_of(conn, events.c.event_id, "event_ids")
    )
)


async def lock(
    conn: AsyncConnection, app_id: str, ids: Collection[str]
) -> dict[str, MachineRecord]:
    """Lock the machines that exist among `ids`, and return them by ID."""
    found = await _LOCK.rows(conn, app=app_id, ids=list(ids))
    return {machine.id: machine for machine in map(_machine, found)}


async def lock_unseen(
    conn: AsyncConnection,
    group: tuple[str, str],
    states: Iterable[State],
    since: float,
    most: int,
    *conditions: sa.ColumnElement[bool],
) -> list[MachineRecord]:
    """Lock up to `most` machines of a group that are in one of `states`, and unseen after `since`.

    Machines that another transaction has locked are skipped.
    """
    app_id, group_id = group
    query = _SELECT.where(
        machines.c.app_id == app_id,
        machines.c.group_id == group_id,
        machines.c.state.in_(sorted(states)),
        machines.c.last_seen < since,
        *conditions,
    )
    found = await conn.execute(query.limit(most).with_for_update(skip_locked=True))
    return list(map(_machine, found))


async def find(
    conn: AsyncConnection,
    condition: sa.ColumnElement[bool],
    order: Iterable[sa.ColumnElement[Any]],
    most: int,
) -> list[MachineRecord]:
    """Return up to `most` machines that meet a condition, without locking them."""
    found = await conn.execute(_SELECT.where(condition).order_by(*order).limit(most))
    return list(map(_machine, found))


async def lock_ahead(conn: AsyncConnection, after: float, most: int) -> list[MachineRecord]:
    """Lock up to `most` machines whose records have a time that is later than `after`.

    This finds the times that are in the future after the server's clock was set back.
    """
    names = ("last_seen", "changed_at", "failed_at", "ordered_at", "updated_at")
    times = (machines.c[name] for name in names)
    query = _SELECT.where(sa.or_(*(time > after for time in times)))
    found = await conn.execute(query.limit(most).with_for_update(skip_locked=True))
    return list(map(_machine, found))


async def save(
    conn: AsyncConnection, changes: Iterable[tuple[MachineRecord | None, MachineRecord]]
) -> None:
    """Write machines. A pair is the locked record (None for a new machine) and its successor."""
    added = []
    updated = []
    seen: dict[tuple[str, float], list[str]] = {}
    difference: Counter[_Tally] = Counter()
    for old, new in changes:
        # Most checks change only `last_seen`. Those machines share one statement for each time.
        if old and _without_time(old) == _without_time(new):
            seen.setdefault((new.app_id, new.last_seen), []).append(new.id)
            continue
        difference[_tally(new)] += 1
        if old:
            difference[_tally(old)] -= 1
            # "" fills the column `lock_id`, which `_UPDATE` does not write to an existing row.
            updated.append((*new.values(), ""))
        else:
            added.append((*new.values(), _lock_id(new.id)))
    for (app_id, time), ids in seen.items():
        await _SEEN.rows(conn, app=app_id, ids=ids, time=time)
    await _UPDATE.write(conn, updated)
    await _INSERT.write(conn, added)
    await _add_to_tallies(conn, difference)


async def delete(conn: AsyncConnection, app_id: str, locked: Sequence[MachineRecord]) -> None:
    """Delete machines of one application, with their timelines."""
    for statement in (_DELETE_EVENTS, _DELETE):
        await statement.rows(conn, app=app_id, ids=[machine.id for machine in locked])
    difference: Counter[_Tally] = Counter()
    difference.subtract(map(_tally, locked))
    await _add_to_tallies(conn, difference)


async def add_events(conn: AsyncConnection, entries: Iterable[Event]) -> None:
    """Append entries to their machines' timelines."""
    await _ADD_EVENT.write(conn, list(map(_event_values, entries)))


async def stored_events(
    conn: AsyncConnection, app_id: str, sent: Collection[tuple[str, str]]
) -> set[tuple[str, str]]:
    """Return those pairs of a machine's ID and an event's ID that are stored already."""
    if not sent:
        return set()
    ids, event_ids = map(list, zip(*sent, strict=True))
    found = await _STORED_EVENTS.rows(conn, app=app_id, ids=ids, event_ids=event_ids)
    return {(row[0], row[1]) for row in found}


async def counts(conn: AsyncConnection, app_id: str, group_id: str) -> list[StateCount]:
    """Count a group's machines, without reading them."""
    query = sa.select(*(tallies.c[name] for name in StateCount._fields)).where(
        tallies.c.app_id == app_id, tallies.c.group_id == group_id, tallies.c.machines > 0
    )
    return [StateCount._make(row) for row in await conn.execute(query)]


async def total(conn: AsyncConnection) -> int:
    """Count the machines of all groups, including those that are gone."""
    return int(await conn.scalar(sa.select(sa.func.sum(tallies.c.machines))) or 0)


async def protected_groups(conn: AsyncConnection, lock_id: str) -> list[tuple[str, str]]:
    """Return the groups that require a credential and contain the client of a reboot lock.

    `lock_id` is the ID that the client sends to FleetLock: a machine ID, or the ID that Zincati
    derives from one. Each group is returned as its application's ID and its own.
    """
    query = sa.select(groups.c.app_id, groups.c.id).join(machines)
    named = machines.c.lock_id.in_((lock_id, _lock_id(lock_id)))
    found = await conn.execute(query.where(named, groups.c.require_credential))
    return [(row.app_id, row.id) for row in found]


def _lock_id(machine_id: str) -> str:
    """Return the ID under which a machine takes reboot locks.

    Zincati derives that from a machine ID of 32 hexadecimal digits. Any other ID is used as it is.
    """
    return node_id(machine_id) if _MACHINE_ID.fullmatch(machine_id) else machine_id


def _machine(row: Sequence[Any]) -> MachineRecord:
    machine = MachineRecord(*row)
    machine.state = State(machine.state)
    return machine


def _tally(machine: MachineRecord) -> _Tally:
    """Return the key of the row of `tallies` that counts a machine.

    The zone matters only for the limits on updating machines, and so is empty for all others.
    """
    zone = machine.zone if machine.state in BUSY else ""
    return machine.app_id, machine.group_id, machine.state, machine.version, machine.reason, zone


async def _add_to_tallies(conn: AsyncConnection, difference: Counter[_Tally]) -> None:
    # All transactions change the rows in the same order, so they cannot deadlock.
    values = [
        dict(zip(_TALLY_FIELDS, (*key, number), strict=True))
        for key, number in sorted(difference.items())
        if number
    ]
    await _ADD_TO_TALLY.run_many(conn, values)
