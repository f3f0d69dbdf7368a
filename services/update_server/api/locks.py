"""The reboot locks as operators see them.

A *lock group* has a number of slots, and a machine takes one of them before it reboots. Lock groups
are independent of the update groups that rollouts use, so they belong to the whole server. A token
that is limited to one update group sees and releases only the slots of the machines in that group.
"""

from __future__ import annotations

import dataclasses

from pydantic import Field
from sqlalchemy.ext.asyncio import AsyncConnection

from services.update_server.api import routing
from services.update_server.api.access import Access, Authenticated
from services.update_server.api.routing import Input, Items, items
from services.update_server.auth.roles import Role
from services.update_server.errors import NotFoundError
from services.update_server.locks import semaphore
from services.update_server.locks.semaphore import Client, LockGroup

router = routing.router("locks")


class Slots(Input):
    slots: int
    expire_after: float | None = Field(
        default=None,
        description="The seconds after its holder's last request at which a slot is free again."
        " With null, it never is. Without this field, the setting stays.",
    )


@router.get("/locks")
async def list_locks(access: Authenticated) -> Items[LockGroup]:
    """List the lock groups with their holders and the clients that wait."""
    async with access.db.read() as conn:
        return items(await visible(access, conn))


@router.put("/locks/{name}")
async def set_lock_slots(access: Authenticated, name: str, new: Slots) -> LockGroup:
    """Create or resize a lock group. With 0 slots, no further machine gets one."""
    access.caller.require(Role.OPERATOR)
    async with access.db.write() as conn:
        await semaphore.set_slots(conn, name, new.slots)
        if "expire_after" in new.model_fields_set:
            await semaphore.set_expiry(conn, name, new.expire_after)
        await access.record(conn, "lock.updated", name, **new.model_dump(exclude_unset=True))
        return next(group for group in await visible(access, conn) if group.name == name)


@router.delete("/locks/{name}", status_code=204)
async def delete_lock(access: Authenticated, name: str) -> None:
    """Delete a lock group that has no holders."""
    access.caller.require(Role.OPERATOR)
    async with access.db.write() as conn:
        await semaphore.remove(conn, name)
        await access.record(conn, "lock.deleted", name)


@router.delete("/locks/{name}/holders/{holder:path}", status_code=204)
async def release_lock(access: Authenticated, name: str, holder: str) -> None:
    """Take a slot from its holder, which is named by its lock ID or by its machine ID."""
    async with access.db.write() as conn:
        held = (
            client
            for group in await visible(access, conn)
            if group.name == name
            for client in group.holders
        )
        client = next((client for client in held if holder in (client.id, client.machine_id)), None)
        if client is None:
            raise NotFoundError(f"{holder} holds no slot in the lock group {name}")
        scope = client.app_id, client.group_id
        access.caller.require(Role.OPERATOR, *scope)
        await semaphore.release(conn, name, client.id)
        await access.record(
            conn, "lock.released", name, *scope, holder=client.id, alias=client.alias
        )


async def visible(access: Access, conn: AsyncConnection) -> list[LockGroup]:
    """Return the lock groups with the clients that the caller can see.

    A viewer of the whole server sees everything. Any other caller sees only the machines of its own
    update groups, and only the lock groups in which one of those holds a slot or waits.
    """
    groups = await semaphore.groups(conn, access.now)
    if access.caller.has(Role.VIEWER):
        return groups

    def own(clients: tuple[Client, ...]) -> tuple[Client, ...]:
        return tuple(
            client
            for client in clients
            if access.caller.has(Role.VIEWER, client.app_id, client.group_id)
        )

    groups = [
        dataclasses.replace(group, holders=own(group.holders), waiting=own(group.waiting))
        for group in groups
    ]
    return [group for group in groups if group.holders or group.waiting]
