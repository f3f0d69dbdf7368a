"""What a restore must not undo, and what an operator has to check after it.

The *replaced* database is the one that the backup overwrites. If it can be read:

- Tokens that it has revoked stay revoked, and webhooks that it has deleted stay deleted.
- Its pauses stay in force, and so do its *halts*: the versions that a group must not give out.
- Its reboot locks are kept.
- All other changes that operators made after the backup are undone, and listed.

The replaced database *continues* the backup if it shows everything that followed the backup. For
that, it must come from the same server, be at least as new, and have lost no changes in an earlier
restore. Its reboot locks then take the place of the backup's. If it does not continue the backup,
the locks of both are kept, and the output tells the operator which changes may have been lost.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Any

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncConnection

from services.update_server.auth.roles import Role
from services.update_server.auth.tokens import revoke, unexpired
from services.update_server.model import OS_APP_ID, Group, Rollout, RolloutState
from services.update_server.policy import replacement
from services.update_server.policy import rollouts as rules
from services.update_server.policy.waits import moment
from services.update_server.store import audit, groups, restore_history, rollouts, rows, schema
from services.update_server.store.database import insert

_MAX_CHANGES = 200
_KEPT_ACTIONS = (
    *("token.revoked", "user.deleted", "user.logged-in", "webhook.deleted"),
    *("group.paused", "rollout.cancelled", "lock.released", "lock.updated"),
)
"""The actions in the audit log that a restore does not undo, and so does not list."""
_LOCK_TABLES = (schema.lock_groups, schema.lock_clients)


@dataclass(frozen=True, slots=True)
class Replaced:
    """What a restore needs of the database that it replaces.

    Attributes:
        tokens: the IDs of its tokens.
        revoked: the IDs of the tokens that it has revoked, and of the webhooks that it has deleted.
        groups: its groups, in which the version of a paused rollout is halted.
        locks: the rows of `_LOCK_TABLES`.
        changes: the newest audit entries about operators' changes that a restore would undo.
        last_activity: the time of the newest audit entry or request.
        lost_at: the time of its last restore that lost changes, such as one onto a new disk. It is
            0 if there was no such restore.
    """

    tokens: set[str]
    revoked: set[str]
    groups: list[Group]
    locks: list[list[dict[str, Any]]]
    changes: Sequence[sa.Row[Any]]
    last_activity: float
    lost_at: float
    last_audit_id: int


async def read(conn: AsyncConnection) -> Replaced:
    """Read the database that is about to be replaced."""
    groups_with_halts = []
    for group in await _groups(conn):
        rollout = await rollouts.current(conn, group)
        if rollout and rollout.state is RolloutState.PAUSED:
            # Only groups are carried into the backup. So the pause is recorded in the group as a
            # halt, as if a newer rollout had replaced this one.
            group = rules.remember(group, rollout, now=0, current=False)
        groups_with_halts.append(group)
    locks = [await conn.execute(table.select()) for table in _LOCK_TABLES]
    log = schema.audit.c
    changes = schema.audit.select().where(
        log.actor != audit.SERVER.name, log.action.not_in(_KEPT_ACTIONS)
    )
    return Replaced(
        tokens=set(await conn.scalars(sa.select(schema.tokens.c.id))),
        revoked=set(await conn.scalars(schema.revocations.select())),
        groups=groups_with_halts,
        locks=[[row._asdict() for row in table] for table in locks],
        changes=(await conn.execute(changes.order_by(log.id.desc()).limit(_MAX_CHANGES))).all(),
        last_activity=max(await _last_entry(conn), await _last_request(conn)),
        lost_at=(await restore_history.load(conn)).lost_at,
        last_audit_id=await conn.scalar(sa.select(sa.func.max(log.id))) or 0,
    )


async def apply(
    conn: AsyncConnection, replaced: Replaced | None, now: float, *, pause: bool
) -> list[str]:
    """Make a backup safe to serve, and return the lines that its operator has to read.

    `conn` leads to a working copy of the backup. `replaced` is None if there is no database to
    replace, or if it cannot be read. With `pause`, all groups are paused.
    """
    backed_up_at = await _last_entry(conn)
    is_continued = replaced is not None and await _continues_backup(conn, replaced)
    # New audit entries must not reuse the IDs of lost ones. The time in milliseconds is higher
    # than any ID that a server can have reached.
    first_id = max(int(now * 1000), replaced.last_audit_id + 1 if replaced else 0)
    await restore_history.change(
        conn,
        first_audit_id=first_id,
        pause_new_groups=pause,
        restored_at=now,
        heard_until=await _last_request(conn),
    )
    await conn.execute(schema.tokens.delete().filter_by(kind="session"))
    lines = []
    if replaced:
        lines += await _keep_revocations(conn, replaced)
        lines += await _keep_halts(conn, replaced, now)
        lines += await _undone_changes(conn, replaced, backed_up_at)
        if is_continued:
            # Drop the backup's locks, so that only those of the replaced database remain.
            await conn.execute(schema.lock_groups.delete())
        lines += await _keep_locks(conn, replaced)
    if replaced and is_continued:
        lines += await _doubtful_tokens(conn, replaced.tokens, now)
    else:
        await restore_history.change(conn, lost_at=now)
        lines += await _unknown_since_backup(conn, now)
    lines += await _orders(conn)
    if pause:
        lines += await _pause_groups(conn, now)
    return lines


async def _continues_backup(conn: AsyncConnection, replaced: Replaced) -> bool:
    """Return whether the replaced database knows everything that followed the backup."""
    own_tokens: set[str] = set(await conn.scalars(sa.select(schema.tokens.c.id)))
    last_activity = max(await _last_entry(conn), await _last_request(conn))
    # Token IDs are random, so two databases that have one in common come from the same server.
    is_same_server = bool(own_tokens & (replaced.tokens | replaced.revoked))
    is_newer = replaced.last_activity >= last_activity
    # Suppose that Monday's backup was restored onto a new disk on Wednesday, and is now restored
    # again. The replaced database is newer than the backup, and yet lacks Tuesday's changes. Its
    # `lost_at` is Wednesday, and so differs from the backup's.
    has_no_gap = replaced.lost_at == (await restore_history.load(conn)).lost_at
    return is_same_server and is_newer and has_no_gap


async def _unknown_since_backup(conn: AsyncConnection, now: float) -> list[str]:
    """Return the warnings for a restore in which no database continues the backup."""
    serving = [group for group in await _groups(conn) if group.earlier]
    return [
        "no database shows what happened after the backup: repeat any later stop, pause,"
        " downgrade, change of a plan or policy, and deletion of a webhook",
        *_listed(
            "older machines can get these earlier versions; withdraw any that has turned out bad",
            (f"{', '.join(group.earlier)} in {_name(group)}" for group in serving),
        ),
        *await _doubtful_locks(conn),
        *await _doubtful_tokens(conn, set(), now),
    ]


async def _keep_revocations(conn: AsyncConnection, replaced: Replaced) -> list[str]:
    """Delete the backup's tokens and webhooks that were revoked or deleted after it."""
    await revoke(conn, replaced.revoked)
    tokens = schema.tokens
    hooks = schema.webhooks
    revoked = schema.revocations.select()
    deleted_tokens = await conn.execute(
        tokens.delete().where(tokens.c.id.in_(revoked)).returning(tokens)
    )
    lines = _listed("these tokens stay revoked", map(_token, deleted_tokens))
    deleted_hooks: Iterable[str] = await conn.scalars(
        hooks.delete().where(hooks.c.id.in_(revoked)).returning(hooks.c.id)
    )
    roles: Iterable[list[str]] = await conn.scalars(sa.select(tokens.c.roles).filter_by(kind="api"))
    if lines and not any(Role.ADMIN in granted for granted in roles):
        lines.append("no admin token is left: start the server with --new-admin-token")
    return lines + _listed("these webhooks stay deleted", deleted_hooks)


async def _keep_halts(conn: AsyncConnection, replaced: Replaced, now: float) -> list[str]:
    """Carry the halts and the pauses of the replaced database's groups into the backup.

    A group that was created after the backup is normally dropped. In two cases, it is added to the
    backup instead:

    - It has a halt or a pause.
    - It is the default group of a channel that the backup lacks too, such as a new lts2027. The
      server would create that group again when it finds the channel, but without its policy.

    A group cannot be added if the backup lacks its application. If that drops a halt or a pause,
    the output says so.
    """
    backed_up = {(group.app_id, group.id): group for group in await _groups(conn)}
    apps: set[str] = set(await conn.scalars(sa.select(schema.applications.c.id)))
    channels: set[str] = set(
        await conn.scalars(sa.select(schema.channels.c.name).filter_by(app_id=OS_APP_ID))
    )
    still_halted = []
    paused = []
    added = []
    lost = []
    for later in replaced.groups:  # `later` is a group's state after the backup was made.
        key = later.app_id, later.id
        is_held = later.halts or later.paused_at
        # A channel's default group belongs to the operating system, and has the channel's name.
        of_new_channel = key == (OS_APP_ID, later.channel) and later.id not in channels
        if in_backup := backed_up.get(key):
            rollout = await _keep_in_group(conn, in_backup, later, now)
            if rollout and rollout.state is RolloutState.PAUSED:
                paused.append(f"{rollout.version} in {_name(in_backup)}")
        elif later.app_id in apps and (is_held or of_new_channel):
            added.append(_name(later))
            group = replace(later, rollout_id=None, followed=None, earlier=())
            await conn.execute(schema.groups.insert().values(rows.dump(group)))
        else:
            if is_held:
                lost.append(f"{_name(later)}, halted versions: {', '.join(later.halts) or 'none'}")
            continue
        new_halts = later.halts.keys() - (in_backup.halts if in_backup else ())
        still_halted += [f"{version} in {_name(later)}" for version in sorted(new_halts)]
    return [
        *_listed("these groups are newer than the backup, and stay with their rules", added),
        *_listed("these groups are lost with a pause or a halt; create them with --paused", lost),
        *_listed("these versions stay halted", still_halted),
        *_listed("these rollouts are paused", paused),
    ]


async def _keep_in_group(
    conn: AsyncConnection, old: Group, later: Group, now: float
) -> Rollout | None:
    """Give a backup's group the halts and pauses of its `later` state, and return its rollout."""
    group, rollout = replacement.restored(old, await rollouts.current(conn, old), later, now)
    await groups.save(conn, old, group)
    if rollout:
        await rollouts.write(conn, rollout)
    return rollout


async def _undone_changes(conn: AsyncConnection, replaced: Replaced, since: float) -> list[str]:
    """List the changes that operators made after the backup's time, `since`."""
    current = {group.rollout_id for group in await _groups(conn)}
    lines = []
    for entry in reversed(replaced.changes):
        # The pause of a rollout that is current in the backup has been carried over.
        is_kept_pause = entry.action == "rollout.paused" and entry.details.get("rollout") in current
        if entry.time > since and not is_kept_pause:
            place = f" in {entry.group_id}" if entry.group_id else ""
            what = f"{entry.action} {entry.target!r}{place} by {entry.actor}"
            lines.append(f"{moment(entry.time)}: {what} {json.dumps(entry.details)}")
    which = f"these {_MAX_CHANGES} and earlier" if len(lines) == _MAX_CHANGES else "these"
    return _listed(f"the restore undoes {which} changes; repeat those that you still want", lines)


async def _keep_locks(conn: AsyncConnection, replaced: Replaced) -> list[str]:
    for table, lock_rows in zip(_LOCK_TABLES, replaced.locks, strict=True):
        if lock_rows:
            await conn.execute(insert(conn, table).on_conflict_do_nothing(), lock_rows)
    return ["kept the reboot locks of the replaced database"] if any(replaced.locks) else []


async def _doubtful_locks(conn: AsyncConnection) -> list[str]:
    holders = await conn.execute(schema.lock_clients.select().filter_by(holding=True))
    return [
        "reboot locks that were taken after the backup are free again: make sure that no machine"
        " is down after a reboot before you start the server",
        *_listed(
            "these reboot locks are held again; check them with `updateservicectl lock list`",
            (f"{holder.group_name} by {holder.id!r}" for holder in holders),
        ),
    ]


async def _doubtful_tokens(conn: AsyncConnection, still_valid: set[str], now: float) -> list[str]:
    """List the backup's tokens, except those that are known to be `still_valid`."""
    tokens = await conn.execute(schema.tokens.select().where(unexpired(now)))
    return _listed(
        "these tokens are valid; if you revoked one later, repeat `updateservicectl token revoke`",
        (_token(token) for token in tokens if token.id not in still_valid),
    )


async def _orders(conn: AsyncConnection) -> list[str]:
    ordered = schema.machines.select().where(schema.machines.c.ordered_version.is_not(None))
    return _listed(
        "these orders are in force; end one with `updateservicectl instance cancel-order`",
        (f"{row.ordered_version} for {row.id!r}" for row in await conn.execute(ordered)),
    )


async def _pause_groups(conn: AsyncConnection, now: float) -> list[str]:
    all_groups = await _groups(conn)
    active = [group for group in all_groups if group.paused_at is None]
    # An operator can order one machine to update although its group is paused. Such an order
    # overrides only a pause that is older than the order. The restore must stop those machines too,
    # so even the groups that are paused already get the present time.
    await conn.execute(schema.groups.update().values(paused_at=now))
    for group in active:
        await groups.record_restore_pause(conn, group)
    lines = ["the group of a channel that the backup does not know starts paused"]
    if all_groups:
        names = ", ".join(map(_name, all_groups))
        lines.append(
            f"paused the groups {names}, because the backup knows no later"
            " failure; check each, and run `updateservicectl group unpause --group-id GROUP`"
        )
    return lines


async def _groups(conn: AsyncConnection) -> list[Group]:
    found = await conn.execute(schema.groups.select().order_by(*schema.groups.primary_key))
    return [rows.load(Group, row) for row in found]


async def _last_entry(conn: AsyncConnection) -> float:
    """Return the time of the newest audit entry, or 0."""
    newest = sa.select(schema.audit.c.time).order_by(schema.audit.c.id.desc()).limit(1)
    return await conn.scalar(newest) or 0.0


async def _last_request(conn: AsyncConnection) -> float:
    """Return the time of the last request of any machine, or 0."""
    return await conn.scalar(sa.select(sa.func.max(schema.machines.c.last_seen))) or 0.0


def _name(group: Group) -> str:
    return group.id if group.app_id == OS_APP_ID else f"{group.app_id}/{group.id}"


def _token(token: sa.Row[Any]) -> str:
    return f"{token.id} of {token.user_name} ({', '.join(token.roles)})"


def _listed(heading: str, entries: Iterable[str]) -> list[str]:
    lines = [f"  {entry}" for entry in entries]
    return [f"{heading}:", *lines] if lines else []
