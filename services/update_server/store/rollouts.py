"""Rollouts. Each change locks the group, applies a function of `policy.rollouts` and stores it.

A rollout takes one version to a group of machines. The group's *current* rollout is its latest one.
`Group.earlier` lists the versions whose rollouts were replaced, and go on for the machines that the
current one has not reached. A rollout's *participants* are its records of each machine's outcome.
When a rollout stops or is cancelled, its version is *halted* in the group: no machine gets the
version until an operator allows it again.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection
from dataclasses import replace

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncConnection

from services.update_server.errors import ConflictError, NotFoundError
from services.update_server.model import Group, Plan, Progress, Reason, Rollout, RolloutState, State
from services.update_server.model.files import ServedFiles
from services.update_server.policy import following, replacement, stalls, widening
from services.update_server.policy import progress as progress_rules
from services.update_server.policy import rollouts as rules
from services.update_server.policy.group_state import GroupState
from services.update_server.policy.machine_counts import GroupCount
from services.update_server.store import (
    audit,
    catalog,
    evidence,
    groups,
    machines,
    participants,
    rows,
    schema,
)
from services.update_server.store.prepared import Prepared

_table = schema.rollouts
_COLUMNS = _table.columns.keys()
_GET = Prepared(lambda _: sa.select(_table).where(_table.c.id == sa.bindparam("rollout_id")))
_SMALL_GROUP = 20_000
"""Below this number of machines, a running rollout's progress names machines that it waits for.

In a larger group, that search is expensive, so it runs only if the rollout is stuck or stalled.
"""
RECOUNTED_GROUP = 2000
"""Below this number of machines, the counts that operators see are never reused."""
_UPDATE = _table.update().where(_table.c.id == sa.bindparam("rollout_id"))


async def get(conn: AsyncConnection, rollout_id: int) -> Rollout:
    """Return a rollout. Raises NotFoundError."""
    fits_column = 0 <= rollout_id < 1 << 63
    found = await _GET.rows(conn, rollout_id=rollout_id) if fits_column else []
    if not found:
        raise NotFoundError(f"there is no rollout {rollout_id}")
    return rows.from_values(Rollout, _COLUMNS, found[0])


async def current(conn: AsyncConnection, group: Group) -> Rollout | None:
    """Return a group's latest rollout."""
    return None if group.rollout_id is None else await get(conn, group.rollout_id)


async def latest_of(
    conn: AsyncConnection, group: Group, versions: Collection[str]
) -> dict[str, Rollout]:
    """Return a group's latest rollouts of some versions."""
    if not versions:
        return {}
    query = _table.select().filter_by(app_id=group.app_id, group_id=group.id)
    found = await conn.execute(query.where(_table.c.version.in_(versions)).order_by(_table.c.id))
    return {row.version: rows.load(Rollout, row) for row in found}


async def create(
    conn: AsyncConnection,
    app_id: str,
    group_id: str,
    version: str | None,
    plan: Plan,
    by: str,
    now: float,
    *,
    paused: bool = False,
    subject: str = "",
) -> Rollout:
    """Create a rollout of a version, or of the channel's. It supersedes the group's current one.

    This is for a rollout that an operator starts. Unlike in `follow`, the machines' earlier
    outcomes with the version are forgotten, and an earlier stop of the version ends. `subject` is
    the OpenID Connect subject of the operator `by`.
    """
    group = await groups.lock(conn, app_id, group_id)
    state = GroupState(await catalog.load(conn, app_id), group, await current(conn, group))
    version = version or replacement.default_version(state.catalog, group, state.rollout)
    rules.require_version(state.catalog, group, version)
    rollout = replace(
        rules.new(group, version, plan, by, now, paused=paused), creator_subject=subject
    )
    await participants.clear(conn, rollout)
    previous = state.rollout
    rollout = await _start(conn, state, rollout, now)
    # The versions that the group has rolled out, or that its machines run.
    had = set(await latest_of(conn, group, list(state.catalog.packages)))
    had.update((await evidence.of_group(conn, rollout)).versions)
    group = replacement.choose(state.catalog, state.group, previous, rollout, had)
    await _set_group(conn, state, group)
    return rollout


async def follow(conn: AsyncConnection, state: GroupState, now: float) -> None:
    """Start a rollout if a group follows its channel, and the channel has moved to another version.

    The caller must have locked the group. Suppose that the channel has moved to 402.0.0. No rollout
    starts if the current one is of 402.0.0 already. Nor does one start if the current rollout is a
    downgrade and 402.0.0 is halted, as it is after a downgrade from that version. If the group has
    had a rollout of 402.0.0 before, the new rollout takes over its counts.
    """
    version = following.version_to_follow(state.catalog, state.group)
    if version is None:
        return
    if state.rollout and replacement.outlasts(state.group, state.rollout, version):
        await _set_group(conn, state, replacement.adopt(state.catalog, state.group, state.rollout))
        return
    earlier = (await latest_of(conn, state.group, [version])).get(version)
    rollout = following.follow(state.group, state.rollout, version, now, earlier)
    if earlier is None:
        await participants.clear(conn, rollout)
    await _record(conn, "rollout.created", await _start(conn, state, rollout, now))


async def approve(conn: AsyncConnection, rollout_id: int, by: str, now: float) -> Rollout:
    """Approve a rollout that someone else created."""
    return await _change(conn, rollout_id, lambda rollout: rules.approve(rollout, by, now))


async def pause(conn: AsyncConnection, rollout_id: int, now: float) -> Rollout:
    """Pause a rollout."""
    return await _change(conn, rollout_id, lambda rollout: rules.pause(rollout, now))


async def resume(conn: AsyncConnection, rollout_id: int, now: float) -> Rollout:
    """Continue a paused rollout."""
    return await _change(conn, rollout_id, lambda rollout: rules.resume(rollout, now))


async def cancel(conn: AsyncConnection, rollout_id: int, now: float) -> Rollout:
    """End a rollout for good."""
    return await _change(
        conn, rollout_id, lambda rollout: rules.cancel(rollout, now), also_earlier=True
    )


async def advance(
    conn: AsyncConnection, rollout_id: int, now: float, *, stage: int | None = None
) -> Rollout:
    """Confirm or force the next stage. With `stage`, only if the rollout is still in that one."""
    return await _change(
        conn, rollout_id, lambda rollout: rules.advance(rollout, now, stage), also_earlier=True
    )


async def reset(
    conn: AsyncConnection, rollout_id: int, now: float, *, retry: bool = False
) -> Rollout:
    """Clear an automatic stop. With `retry`, the machines that failed try again."""
    return await _change(conn, rollout_id, lambda rollout: rules.reset(rollout, now, retry=retry))


async def recounted(
    conn: AsyncConnection, rollout: Rollout, now: float, files: ServedFiles
) -> Rollout:
    """Return a rollout for display, whose stage's counts are as new as those of its progress.

    The stored counts come from the ticker, the background task that widens rollouts, and may be
    some seconds old. They are returned as they are for a large group whose rollout is below 100 %.
    """
    if rollout.ended_at is not None:
        return rollout
    group_count = await evidence.of_group(conn, rollout)
    if rollout.percent >= 100:
        return replace(rollout, members=group_count.members, updated=group_count.updated)
    if group_count.versions.total() >= RECOUNTED_GROUP:
        return rollout
    group = await groups.get(conn, rollout.app_id, rollout.group_id)
    state = GroupState(await catalog.load(conn, rollout.app_id), group, rollout, files=files)
    snapshot = await evidence.snapshot(conn, state, rollout, now)
    # With `since=now`, the tick only counts, and no soak time passes. Its result is not stored.
    new = widening.tick(state, rollout, group_count, snapshot, now, since=now)
    if new.stage != rollout.stage:  # The stage has just passed, and the ticker is about to end it.
        return rollout
    return replace(rollout, members=new.members, updated=new.updated, evidence=new.evidence)


async def progress(
    conn: AsyncConnection, rollout: Rollout, now: float, files: ServedFiles
) -> Progress:
    """Return how far a rollout has come, and what it waits for."""
    group = await groups.get(conn, rollout.app_id, rollout.group_id)
    state = GroupState(await catalog.load(conn, rollout.app_id), group, rollout, files=files)
    replaced = [version for version in group.earlier if version != rollout.version]
    if group.rollout_id == rollout.id:
        state.earlier = await latest_of(conn, group, replaced)
        return await _describe(conn, state, rollout, now)
    # This rollout has been replaced. It is described with the counts that were last stored in it.
    if rollout.version in group.earlier:
        state.earlier = await latest_of(conn, group, [rollout.version])
    return progress_rules.describe(
        state, rollout, GroupCount(rollout.members, rollout.updated), (), now
    )


async def _describe(
    conn: AsyncConnection, state: GroupState, rollout: Rollout, now: float
) -> Progress:
    """Return the progress of a current rollout, with some machines that it waits for."""
    group_count = await evidence.of_group(conn, rollout)
    is_running = rollout.state is RolloutState.RUNNING
    records = []
    is_still = rollout.stalled_at or progress_rules.stands_still(rollout, group_count, now)
    is_worth_search = rollout.stuck or group_count.members < _SMALL_GROUP
    if is_still or (is_running and is_worth_search):
        # One more than are named shows whether there are others.
        records = await evidence.awaited(conn, state, rollout, now, progress_rules.MAX_NAMED + 1)
    awaited = [stalls.explain(state, rollout, machine, now) for machine in records]
    states: Counter[str] = Counter()
    for count in await machines.counts(conn, rollout.app_id, rollout.group_id):
        states[count.state] += count.machines
    refusal = state.catalog.refusal(state.catalog.source(state.group.channel), rollout.version)
    return replace(
        progress_rules.describe(state, rollout, group_count, awaited, now),
        failed=states[State.FAILED] + states[State.ROLLED_BACK],
        silent=states[State.SILENT],
        withdrawn=refusal is not None and refusal.reason is Reason.WITHDRAWN,
    )


async def announce_stall(
    conn: AsyncConnection, state: GroupState, old: Rollout, now: float
) -> None:
    """Add an audit entry if a group's current rollout has just stalled, or has just recovered.

    `old` is the same rollout before the change.
    """
    rollout = state.rollout
    if rollout is None:
        return
    is_stalled = rollout.stalled_at is not None
    was_stalled = old.stalled_at is not None
    if is_stalled == was_stalled:
        return
    if is_stalled:
        described = await _describe(conn, state, rollout, now)
        await _record(
            conn,
            "rollout.stalled",
            rollout,
            since=rollout.moved_at,
            reason=described.status,
            hint=described.hint,
            machines=[rows.dump(machine) for machine in described.machines],
        )
    elif rollout.state in rules.SERVING:
        await _record(conn, "rollout.recovered", rollout)


async def save(conn: AsyncConnection, old: Rollout | None, new: Rollout | None) -> None:
    """Store what machines or time did to a rollout, and announce what operators must know."""
    if old is None or new is None or old == new:
        return
    await write(conn, new)
    if new.stage != old.stage:
        await _record(conn, "rollout.stage", new)
    waits = progress_rules.waits_for_operator(new)
    if waits and waits != progress_rules.waits_for_operator(old):
        await _record(conn, "rollout.waiting", new, reason=waits.text, hint=waits.hint)
    if new.state is not old.state and new.state in (RolloutState.STOPPED, RolloutState.FINISHED):
        await _record(conn, f"rollout.{new.state}", new)


async def _change(
    conn: AsyncConnection,
    rollout_id: int,
    change: Callable[[Rollout], Rollout],
    *,
    also_earlier: bool = False,
) -> Rollout:
    """Apply an operator's change to a rollout, and to the halts of its group.

    It must be the current rollout, or with `also_earlier`, a replaced one that goes on.
    """
    # This first reading only finds the group. The rollout is read again under the group's lock.
    unlocked = await get(conn, rollout_id)
    group = await groups.lock(conn, unlocked.app_id, unlocked.group_id)
    if group.rollout_id != rollout_id:
        earlier = await latest_of(conn, group, {unlocked.version} & set(group.earlier))
        hint = f"the current rollout of group {group.id} is {group.rollout_id}"
        if rollout_id not in (replaced.id for replaced in earlier.values()):
            raise ConflictError(f"rollout {rollout_id} is no longer in effect", hint)
        if not also_earlier:
            raise ConflictError(
                f"rollout {rollout_id} was replaced, and can only be advanced or cancelled",
                f"{hint}, whose pause also holds this one's stages",
            )
    old = await get(conn, rollout_id)
    rollout = change(old)
    await write(conn, rollout)
    await groups.save(conn, group, replacement.steered(group, old, rollout))
    if rollout.state is RolloutState.STOPPED:
        await _record(conn, "rollout.stopped", rollout)
    return rollout


async def _start(conn: AsyncConnection, state: GroupState, rollout: Rollout, now: float) -> Rollout:
    """Insert a rollout, and make it the current one in the database and in `state`."""
    rollout = rules.with_cohort(state.catalog, state.group, rollout)
    if previous := state.rollout:
        # `retire` decides which replaced rollouts go on, and lists their versions in the group.
        earlier = await latest_of(conn, state.group, state.group.earlier)
        await _set_group(
            conn, state, replacement.retire(state.group, previous, rollout, earlier, now)
        )
        await write(conn, rules.supersede(previous, now))
    rollout = replace(rollout, unmatched=await evidence.unmatched(conn, rollout))
    values = rows.dump(rollout)
    del values["id"]
    added = await conn.execute(_table.insert().values(values).returning(_table.c.id))
    rollout = replace(rollout, id=added.scalar_one())
    state.rollout = rollout
    await _set_group(conn, state, replacement.adopt(state.catalog, state.group, rollout))
    return rollout


async def _set_group(conn: AsyncConnection, state: GroupState, group: Group) -> None:
    await groups.save(conn, state.group, group)
    state.group = group


async def write(conn: AsyncConnection, rollout: Rollout) -> None:
    """Store a rollout of a locked group, without announcing anything."""
    values = rows.dump(rollout)
    values["rollout_id"] = values.pop("id")
    await conn.execute(_UPDATE, values)


async def _record(conn: AsyncConnection, action: str, rollout: Rollout, **more: object) -> None:
    details = {"rollout": rollout.id, "percent": rollout.percent, "state": rollout.state.value}
    await audit.record(
        conn,
        audit.SERVER,
        action,
        app_id=rollout.app_id,
        group_id=rollout.group_id,
        target=rollout.version,
        details=details | ({"reason": rollout.note} if rollout.note else {}) | more,
    )
