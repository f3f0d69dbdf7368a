"""The reboot locks of the FleetLock protocol: a counting semaphore for each lock group.

A machine takes one of its group's slots before it reboots, and releases it once it is back.

By default, a slot never expires: a machine that a release has broken keeps its slot, and so keeps
the others from rebooting. An operator can set an expiry for a group, at the risk that such a
release breaks one machine after another.
"""

from __future__ import annotations

import re
import time
from collections.abc import Callable
from dataclasses import dataclass

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncConnection

from services.update_server.errors import ConflictError, InvalidError, NotFoundError
from services.update_server.model.settings import require_range
from services.update_server.store import audit
from services.update_server.store.database import Database, insert
from services.update_server.store.schema import lock_clients, lock_groups, machines

DEFAULT_SLOTS = 1
MAX_GROUPS = 1000
"""Clients cannot create groups beyond this number. Operators can."""
MAX_WAITING = 100
"""The most clients of a group that are listed as waiting.

The list is only for display, and is no queue: a free slot goes to whichever client asks next.
"""
WAITING_S = 3600
"""A client that has not asked for this long no longer counts as waiting."""

_GROUP = re.compile(r"[a-zA-Z0-9.-]{1,255}")
_clients = lock_clients.c


class FullError(ConflictError):
    """The group has no free slot."""


@dataclass(frozen=True, slots=True)
class Client:
    """A client that holds a slot or waits for one.

    Attributes:
        id: the *lock ID*, by which the client names itself in FleetLock requests.
        since: when it got the slot or began to wait.
        seen: when it last asked.
        machine_id: the machine with this lock ID, if one checks for updates on this server.
            `app_id`, `group_id` and `alias` are that machine's. Its `group_id` is an update group,
            and not the lock group.
    """

    id: str
    address: str
    since: float
    seen: float
    app_id: str | None = None
    group_id: str | None = None
    machine_id: str | None = None
    alias: str | None = None


@dataclass(frozen=True, slots=True)
class LockGroup:
    """A group and its clients, oldest first.

    Attributes:
        expire_after: how long after its holder's last request a slot is free again, or None.
    """

    name: str
    slots: int
    holders: tuple[Client, ...]
    waiting: tuple[Client, ...]
    expire_after: float | None = None


@dataclass(frozen=True, slots=True)
class Locks:
    """The slots as clients use them. Every change is on disk when its method returns."""

    db: Database
    clock: Callable[[], float] = time.time

    async def acquire(self, group: str, client: str, address: str) -> None:
        """Reserve a slot, unless the client has one. An unknown group is created.

        Raises:
            InvalidError: the group's name is not valid, or there are too many groups.
            FullError: no slot is free.
        """
        _require_name(group)
        async with self.db.write() as conn:
            slots = await _lock(conn, group)
            now = self.clock()
            in_group = _clients.group_name == group
            gave_up = ~_clients.holding & (_clients.seen < now - WAITING_S)
            await conn.execute(lock_clients.delete().where(in_group, gave_up))
            await _expire(conn, group, client, now)
            rows = (await conn.execute(lock_clients.select().where(in_group))).all()
            held_since = [row.since for row in rows if row.holding]
            own = next((row for row in rows if row.id == client), None)
            already_holds = own is not None and bool(own.holding)
            holding = already_holds or len(held_since) < slots
            waiting_count = len(rows) - len(held_since)
            # A new client that gets no slot is recorded only while the waiting list has space.
            if holding or own or waiting_count < MAX_WAITING:
                # `since` starts again when a waiting client becomes a holder.
                since = own.since if own and own.holding == holding else now
                values = {"address": address, "holding": holding, "since": since, "seen": now}
                await conn.execute(
                    insert(conn, lock_clients)
                    .values(group_name=group, id=client, **values)
                    .on_conflict_do_update(index_elements=["group_name", "id"], set_=values)
                )
        if not holding:
            raise FullError(_why_full(group, slots, held_since, now))

    async def steady(self, group: str, client: str) -> None:
        """Release the client's slot, or end its wait. This is FleetLock's `steady-state`.

        Raises InvalidError if the group's name is not valid.
        """
        _require_name(group)
        async with self.db.write() as conn:
            await conn.execute(_delete(group, client))


async def groups(conn: AsyncConnection, now: float) -> list[LockGroup]:
    """Return all lock groups, sorted by name."""
    machine = machines.c
    query = (
        sa.select(
            lock_clients,
            machine.app_id,
            machine.group_id,
            machine.alias,
            machine.id.label("machine"),
        )
        .outerjoin(machines, machine.lock_id == _clients.id)
        .where(_clients.holding | (_clients.seen >= now - WAITING_S))
        .order_by(_clients.since, _clients.id, machine.last_seen)
    )
    # The clients by (group, whether they hold a slot), and then by ID. If several machines have one
    # lock ID, the row of the machine that was seen last comes last, and replaces the others.
    listed: dict[tuple[str, bool], dict[str, Client]] = {}
    for row in await conn.execute(query):
        of_machine = (row.app_id, row.group_id, row.machine, row.alias)
        client = Client(row.id, row.address, row.since, row.seen, *of_machine)
        listed.setdefault((row.group_name, row.holding), {})[row.id] = client

    def clients(name: str, *, holding: bool) -> tuple[Client, ...]:
        return tuple(listed.get((name, holding), {}).values())

    return [
        LockGroup(
            row.name,
            row.slots,
            clients(row.name, holding=True),
            clients(row.name, holding=False),
            row.expire_after,
        )
        for row in await conn.execute(lock_groups.select().order_by(lock_groups.c.name))
    ]


async def release(conn: AsyncConnection, group: str, client: str) -> None:
    """Take a slot from its holder. Raises NotFoundError."""
    if not (await conn.execute(_delete(group, client).where(_clients.holding))).rowcount:
        raise NotFoundError(f"{client} holds no slot in the lock group {group}")


async def set_slots(conn: AsyncConnection, group: str, slots: int) -> None:
    """Create or resize a group. Holders keep their slots if it shrinks. Raises InvalidError."""
    _require_name(group)
    require_range("slots", slots, 0, 1_000_000)
    create = insert(conn, lock_groups).values(name=group, slots=slots)
    await conn.execute(create.on_conflict_do_update(index_elements=["name"], set_={"slots": slots}))


async def set_expiry(conn: AsyncConnection, group: str, seconds: float | None) -> None:
    """Let the slots of an existing group expire, or with None, never. Raises InvalidError."""
    require_range("expire_after", seconds, 60, 366 * 86400)
    await conn.execute(lock_groups.update().filter_by(name=group).values(expire_after=seconds))


async def remove(conn: AsyncConnection, group: str) -> None:
    """Delete a group that has no holders. Raises NotFoundError, ConflictError."""
    named = lock_groups.c.name == group
    if await conn.scalar(lock_groups.select().where(named).with_for_update()) is None:
        raise NotFoundError(f"there is no lock group {group}")
    if await conn.scalar(
        sa.exists().where(_clients.group_name == group, _clients.holding).select()
    ):
        raise ConflictError(f"the lock group {group} has holders", "release their slots first")
    await conn.execute(lock_groups.delete().where(named))


async def _lock(conn: AsyncConnection, group: str) -> int:
    """Lock a group against other replicas until the transaction ends, and return its slots.

    A group that does not exist is created.
    """
    column = lock_groups.c.slots
    slots = await conn.scalar(sa.select(column).filter_by(name=group).with_for_update())
    if slots is None:
        count = await conn.execute(sa.select(sa.func.count()).select_from(lock_groups))
        if count.scalar_one() >= MAX_GROUPS:
            raise InvalidError(f"there is no lock group {group}, and too many to create it")
        create = insert(conn, lock_groups).values(name=group, slots=DEFAULT_SLOTS)
        # Another replica may have created the group just now. The upsert then sets `slots` to its
        # own value, which changes nothing but locks the row.
        upsert = create.on_conflict_do_update(index_elements=["name"], set_={"slots": column})
        slots = (await conn.execute(upsert.returning(column))).scalar_one()
    return int(slots)


async def _expire(conn: AsyncConnection, group: str, asking: str, now: float) -> None:
    """Free the slots of a locked group whose holders have not asked for too long.

    The client `asking` is making a request right now, so it keeps its slot.
    """
    seconds = await conn.scalar(sa.select(lock_groups.c.expire_after).filter_by(name=group))
    if seconds is None:
        return
    expired = lock_clients.delete().where(
        _clients.group_name == group,
        _clients.holding,
        _clients.id != asking,
        _clients.seen <= now - seconds,
    )
    holders: list[str] = list(await conn.scalars(expired.returning(_clients.id)))
    for holder in holders:
        await audit.record(
            conn, audit.SERVER, "lock.expired", target=group, details={"holder": holder}
        )


def _delete(group: str, client: str) -> sa.Delete:
    return lock_clients.delete().where(_clients.group_name == group, _clients.id == client)


def _require_name(group: str) -> None:
    if not _GROUP.fullmatch(group):
        raise InvalidError("a lock group's name has 1 to 255 letters, digits, dots and hyphens")


def _why_full(group: str, slots: int, held: list[float], now: float) -> str:
    """Explain a refusal. `held` has the time at which each holder got its slot.

    The text names no holder, because anyone who knows a holder's ID may be able to release its
    slot.
    """
    if not slots:
        return f"an operator has set the lock group {group} to 0 slots"
    minutes = max(0, int(now - min(held)) // 60)
    return (
        f"the lock group {group} has no free slot ({len(held)} of {slots} in use,"
        f" the oldest for {minutes} min)"
    )
