"""What operators do to a single machine: order an update, set its attributes, or delete it."""

from __future__ import annotations

from dataclasses import replace

from sqlalchemy.ext.asyncio import AsyncConnection

from services.update_server.errors import ConflictError, InvalidError, NotFoundError
from services.update_server.model import Event, EventKind, MachineRecord
from services.update_server.model.settings import format_labels, parse_labels, require_interval
from services.update_server.policy import architecture
from services.update_server.policy.change import Change
from services.update_server.policy.rollouts import require_version
from services.update_server.store import catalog, groups, machines, participants, rollouts


async def order(
    conn: AsyncConnection, app_id: str, machine_id: str, version: str | None, now: float, by: str
) -> MachineRecord:
    """Order an update for one machine. It takes effect at the machine's next check.

    Without `version`, that of the group's rollout is ordered, or else that of its channel. In a
    group that requires approval, only the version of the approved current rollout can be ordered.
    """
    machine = await _lock(conn, app_id, machine_id)
    group = await groups.get(conn, app_id, machine.group_id)
    releases = await catalog.load(conn, app_id)
    rollout = await rollouts.current(conn, group)
    version = version or (
        rollout.version if rollout else releases.head(group.channel, group.policy.max_version)
    )
    if version is None:
        raise InvalidError(f"channel {group.channel} has no version", "name a version")
    require_version(releases, group, version)
    if releases.runs(machine.version, version):
        raise ConflictError(f"machine {machine_id} already runs {version}")
    machine_architecture = architecture.of_variant(machine.variant)
    # `architecture.wait` returns a reason if the version has no build for the architecture.
    no_build = architecture.wait(
        releases, releases.source(group.channel), version, machine_architecture
    )
    if no_build:
        raise InvalidError(no_build.text, "name another version")
    approved = rollout.version if rollout and rollout.approved_by else None
    if group.policy.require_approval and version != approved:
        raise ConflictError(
            f"group {group.id} requires approval, and {version} has none",
            "create a rollout of it, and have a second person approve that",
        )
    change = Change(replace(machine, ordered_version=version, ordered_at=now), now)
    change.log(Event(EventKind.ORDERED, target=version, detail=f"ordered by {by}"))
    await machines.add_events(conn, change.events)
    return await _save(conn, machine, change.machine)


async def cancel(
    conn: AsyncConnection, app_id: str, machine_id: str, now: float, by: str
) -> MachineRecord:
    """Take back an order. The group's policy decides again from the next check on."""
    machine = await _lock(conn, app_id, machine_id)
    if machine.ordered_version is None:
        raise ConflictError(f"machine {machine_id} has no order")
    change = Change(replace(machine, ordered_version=None, ordered_at=None), now)
    change.log(
        Event(
            EventKind.ORDER_CANCELLED, target=machine.ordered_version, detail=f"cancelled by {by}"
        )
    )
    await machines.add_events(conn, change.events)
    return await _save(conn, machine, change.machine)


async def set_interval(
    conn: AsyncConnection, app_id: str, machine_id: str, seconds: int | None
) -> MachineRecord:
    """Set the time between a machine's checks. None returns it to the group's."""
    require_interval(seconds)
    machine = await _lock(conn, app_id, machine_id)
    return await _save(conn, machine, replace(machine, interval=seconds))


async def set_zone(
    conn: AsyncConnection, app_id: str, machine_id: str, zone: str | None
) -> MachineRecord:
    """Assign a zone. None returns the machine to the zone that it reports at its next check."""
    machine = await _lock(conn, app_id, machine_id)
    assigned = replace(machine, assigned_zone=zone or None, zone=zone or machine.zone)
    return await _save(conn, machine, assigned)


async def set_labels(
    conn: AsyncConnection, app_id: str, machine_id: str, changes: dict[str, str | None]
) -> MachineRecord:
    """Set some of a machine's labels. The value None removes one."""
    machine = await _lock(conn, app_id, machine_id)
    merged = {**parse_labels(machine.labels), **changes}
    labels = format_labels({key: value for key, value in merged.items() if value is not None})
    return await _save(conn, machine, replace(machine, labels=labels))


async def forget(conn: AsyncConnection, app_id: str, machine_id: str) -> None:
    """Delete a machine and its timeline. It registers again if it sends another request."""
    await machines.delete(conn, app_id, [await _lock(conn, app_id, machine_id)])
    await participants.forgive(conn, app_id, machine_id)  # No stage waits for it any more.


async def _lock(conn: AsyncConnection, app_id: str, machine_id: str) -> MachineRecord:
    machine = (await machines.lock(conn, app_id, [machine_id])).get(machine_id)
    if machine is None:
        raise NotFoundError(f"there is no machine {machine_id}")
    return machine


async def _save(conn: AsyncConnection, old: MachineRecord, new: MachineRecord) -> MachineRecord:
    await machines.save(conn, [(old, new)])
    return new
