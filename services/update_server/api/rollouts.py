"""Rollouts: starting them, steering them, and their progress."""

from __future__ import annotations

import dataclasses
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Annotated, Any

from fastapi import Path, Query
from pydantic import Field
from sqlalchemy.ext.asyncio import AsyncConnection

from services.update_server import model
from services.update_server.api import routing
from services.update_server.api.access import Access, AppId, Authenticated, one
from services.update_server.api.routing import MAX_INTEGER, Input, Items, Paging, Scope, items
from services.update_server.auth.roles import Role
from services.update_server.errors import ConflictError, NotFoundError
from services.update_server.store import audit, rollouts, rows, schema

router = routing.router("rollouts")

RolloutId = Annotated[int, Path(ge=0, le=MAX_INTEGER)]
_CHOICES = {"version", "channel", "max_version"}
"""The settings that decide which version a group follows."""
_FOLLOW_SECONDS = 60
"""The time after such a change within which an automatic rollout counts as its result."""
_Step = Callable[[AsyncConnection, int, float], Awaitable[model.Rollout]]


@dataclasses.dataclass(frozen=True, kw_only=True)
class Rollout(model.Rollout):
    """One version on its way to the machines of one group, and how far it has come."""

    progress: model.Progress


class NewRollout(Input):
    version: str | None = Field(default=None, description="The default is the channel's version.")
    plan: model.Plan | None = Field(
        default=None, description="The default is the policy's plan, or else the last forward one."
    )
    paused: bool = Field(default=False, description="Wait until the rollout is resumed.")


class Advance(Input):
    stage: int | None = Field(
        default=None, description="Refuse unless the rollout is still in the stage with this index."
    )


class Reset(Input):
    retry: bool = Field(default=False, description="Let the machines that failed try again.")


class RolloutQuery(Scope, Paging):
    pass


@router.get("/rollouts")
async def list_rollouts(
    access: Authenticated, query: Annotated[RolloutQuery, Query()]
) -> Items[Rollout]:
    """List rollouts, newest first."""
    table = schema.rollouts
    async with access.db.read() as conn:
        is_visible = await access.scoped(conn, table, query.app_id, query.group_id)
        newest = table.select().where(is_visible).order_by(table.c.id.desc())
        page, total = await routing.page(conn, newest, query)
        loaded = [rows.load(model.Rollout, row) for row in page]
        return items([await _describe(access, conn, rollout) for rollout in loaded], total)


@router.get("/rollouts/{rollout_id}")
async def get_rollout(access: Authenticated, rollout_id: RolloutId) -> Rollout:
    """Show a rollout."""
    async with access.db.read() as conn:
        return await _describe(access, conn, await find(access, conn, rollout_id))


@router.get("/apps/{app_id}/groups/{group_id}/rollout")
async def get_current_rollout(access: Authenticated, app_id: AppId, group_id: str) -> Rollout:
    """Show a group's latest rollout."""
    async with access.db.read() as conn:
        rollout = await current(access, conn, await _group(access, conn, app_id, group_id))
    if rollout is None:
        raise NotFoundError(f"the group {group_id} has no rollout")
    return rollout


@router.post("/apps/{app_id}/groups/{group_id}/rollouts", status_code=201)
async def create_rollout(
    access: Authenticated, app_id: AppId, group_id: str, new: NewRollout | None = None
) -> Rollout:
    """Start a rollout. It replaces the group's current one."""
    access.caller.require(Role.OPERATOR, app_id, group_id)
    new = new or NewRollout()
    user = access.caller.user
    async with access.db.write() as conn:
        group = await _group(access, conn, app_id, group_id)
        plan = new.plan or group.next_plan
        rollout = await rollouts.create(
            conn,
            app_id,
            group_id,
            new.version,
            plan,
            user,
            access.now,
            paused=new.paused,
            subject=access.caller.subject,
        )
        await _record(access, conn, "created", rollout, plan=rows.dump(plan), state=rollout.state)
        return await _describe(access, conn, rollout)


@router.post("/rollouts/{rollout_id}/approve")
async def approve_rollout(access: Authenticated, rollout_id: RolloutId) -> Rollout:
    """Approve a rollout that another user started."""

    async def approve(conn: AsyncConnection, rollout_id: int, now: float) -> model.Rollout:
        rollout = await rollouts.approve(conn, rollout_id, access.caller.user, now)
        # The error below rolls the transaction back, and the approval with it.
        initiator = await _initiator(access, conn, rollout)
        caller = access.caller
        same_subject = bool(caller.subject) and initiator.subject == caller.subject
        if same_subject or initiator.name.casefold() == caller.user.casefold():
            raise ConflictError(
                f"{access.caller.user} chose {rollout.version}, and so cannot approve its rollout",
                "ask another operator of the group",
            )
        return rollout

    return await _steer(access, rollout_id, approve, "approved")


@router.post("/rollouts/{rollout_id}/pause")
async def pause_rollout(access: Authenticated, rollout_id: RolloutId) -> Rollout:
    """Pause a rollout, also for machines that have the update and have not rebooted."""
    return await _steer(access, rollout_id, rollouts.pause, "paused")


@router.post("/rollouts/{rollout_id}/resume")
async def resume_rollout(access: Authenticated, rollout_id: RolloutId) -> Rollout:
    """Resume a paused rollout."""
    return await _steer(access, rollout_id, rollouts.resume, "resumed")


@router.post("/rollouts/{rollout_id}/advance")
async def advance_rollout(
    access: Authenticated, rollout_id: RolloutId, options: Advance | None = None
) -> Rollout:
    """Start the next stage now."""
    step = partial(rollouts.advance, stage=options.stage if options else None)
    return await _steer(access, rollout_id, step, "advanced")


@router.post("/rollouts/{rollout_id}/cancel")
async def cancel_rollout(access: Authenticated, rollout_id: RolloutId) -> Rollout:
    """End a rollout. Machines keep the version that they run."""
    return await _steer(access, rollout_id, rollouts.cancel, "cancelled")


@router.post("/rollouts/{rollout_id}/reset")
async def reset_rollout(
    access: Authenticated, rollout_id: RolloutId, options: Reset | None = None
) -> Rollout:
    """Clear an automatic stop, and count failures from zero."""
    retry = bool(options and options.retry)
    step = partial(rollouts.reset, retry=retry)
    return await _steer(access, rollout_id, step, "reset", retry=retry)


async def find(access: Access, conn: AsyncConnection, rollout_id: int) -> model.Rollout:
    """Return a rollout. To the caller, those of other groups do not exist."""
    query = schema.rollouts.select().where(access.visible(schema.rollouts)).filter_by(id=rollout_id)
    return rows.load(model.Rollout, await one(conn, query, f"rollout {rollout_id}"))


async def current(access: Access, conn: AsyncConnection, group: model.Group) -> Rollout | None:
    """Return a group's latest rollout, if it has one."""
    if group.rollout_id is None:
        return None
    return await _describe(access, conn, await find(access, conn, group.rollout_id))


async def _group(access: Access, conn: AsyncConnection, app_id: str, group_id: str) -> model.Group:
    query = schema.groups.select().where(access.visible(schema.groups, app_id, group_id))
    return rows.load(model.Group, await one(conn, query, f"group {group_id}"))


async def _describe(access: Access, conn: AsyncConnection, rollout: model.Rollout) -> Rollout:
    rollout = await rollouts.recounted(conn, rollout, access.now, access.files)
    fields = {field.name: getattr(rollout, field.name) for field in dataclasses.fields(rollout)}
    return Rollout(
        **fields, progress=await rollouts.progress(conn, rollout, access.now, access.files)
    )


async def _steer(
    access: Access, rollout_id: int, step: _Step, verb: str, **details: Any
) -> Rollout:
    """Apply an operator's step to a rollout, and log it as `rollout.VERB`."""
    async with access.db.write() as conn:
        old = await find(access, conn, rollout_id)
        access.caller.require(Role.OPERATOR, old.app_id, old.group_id)
        rollout = await step(conn, rollout_id, access.now)
        is_repeated = verb in ("paused", "resumed") and rollout.state is old.state
        if not is_repeated:
            await _record(access, conn, verb, rollout, **details)
        return await _describe(access, conn, rollout)


async def _record(
    access: Access, conn: AsyncConnection, verb: str, rollout: model.Rollout, **details: Any
) -> None:
    scope = rollout.app_id, rollout.group_id
    await access.record(
        conn, f"rollout.{verb}", rollout.version, *scope, rollout=rollout.id, **details
    )


async def _initiator(access: Access, conn: AsyncConnection, rollout: model.Rollout) -> audit.Actor:
    """Return the user who started a rollout, or whose change made the server start it.

    That change is the newest one in the audit log, to the group or its channel, that either named
    the rollout's version, or changed one of `_CHOICES` just before the rollout was created.
    """
    if rollout.created_by != audit.SERVER.name:
        return audit.Actor(rollout.created_by, subject=rollout.creator_subject)
    group = await _group(access, conn, rollout.app_id, rollout.group_id)
    log = schema.audit.c
    is_channel_change = log.action.in_(("channel.created", "channel.updated"))
    of_channel = is_channel_change & (log.target == group.channel)
    of_group = (log.action == "group.updated") & (log.group_id == group.id)
    changes = schema.audit.select().where(log.app_id == rollout.app_id, of_channel | of_group)
    for entry in await conn.execute(changes.order_by(log.id.desc())):
        changed_settings = {*entry.details, *entry.details.get("policy", ())}
        just_before = 0 <= rollout.created_at - entry.time < _FOLLOW_SECONDS
        named_the_version = entry.details.get("version") == rollout.version
        if named_the_version or (just_before and changed_settings & _CHOICES):
            return audit.Actor(entry.actor, subject=entry.subject)
    return audit.SERVER
