"""Groups, with their policies and their current figures.

A group is a set of machines that follow one channel under one policy. When the rollout of 402.0.0
replaces that of 401.0.0, some machines cannot have 402.0.0 yet, for example because its first stage
does not include them. The *earlier* rollout of 401.0.0 goes on for those machines. An earlier
version is *proven* once its rollout has reached 100 %.
"""

from __future__ import annotations

import dataclasses
import math
from collections import Counter, defaultdict
from typing import Any, get_type_hints

import pydantic
from pydantic import BaseModel, Field
from sqlalchemy.ext.asyncio import AsyncConnection

from services.lib.omaha import normalize_id
from services.update_server import model
from services.update_server.api import rollouts, routing
from services.update_server.api.access import Access, AppId, Authenticated, one, require_app
from services.update_server.api.routing import Input, Items, Name, Text, items
from services.update_server.api.statistics import PRESENT
from services.update_server.auth.roles import Role
from services.update_server.model.settings import interval_warning
from services.update_server.policy import stages
from services.update_server.store import catalog, machines, rows, schema, strays
from services.update_server.store.groups import lock
from services.update_server.store.rollouts import latest_of
from services.update_server.store.schema import groups, tallies

router = routing.router("groups")

_PATH = "/apps/{app_id}/groups/{group_id}"
_FOR_OPERATORS = {"percent", "hold_reboots"}
"""The settings that steer a running rollout. All others need the role admin."""

_policy_fields: dict[str, Any] = {
    name: (kind, getattr(model.Policy(), name))
    for name, kind in get_type_hints(model.Policy).items()
}
PolicyChanges = pydantic.create_model(
    "PolicyChanges", __base__=Input, __doc__="The settings to change. See Policy.", **_policy_fields
)


class GroupChanges(Input):
    label: Text = ""
    channel: str = ""
    require_credential: bool = Field(default=False, description="Refuse machines without a token.")
    policy: PolicyChanges = PolicyChanges()  # type: ignore[valid-type]


class NewGroup(GroupChanges):
    id: Name = Field(description="The track that the group's machines send.")
    channel: str
    paused: bool = Field(default=False, description="Give no updates until it is unpaused.")


# `barriers` are the tests of the releases that older machines had to install on the way to this
# version.
class Proof(BaseModel):
    """What an earlier rollout has shown about its version."""

    cleared: tuple[str, ...] = Field(description="The variants on which it has worked.")
    failed: tuple[str, ...] = Field(description="The variants with only failures.")
    soak: float = Field(description="The longest soak of its stages.")
    barriers: tuple[model.BarrierTrial, ...]


class Group(BaseModel):
    """A group. Its figures leave out the machines that are gone."""

    app_id: str
    id: str
    label: str
    channel: str
    channel_version: str | None
    policy: model.Policy
    require_credential: bool
    paused: bool
    paused_at: float | None
    halts: dict[str, model.Halt] = Field(description="The versions that no machine gets.")
    last_plan: model.Plan = Field(description="The plan of the last rollout that was no downgrade.")
    earlier: tuple[str, ...] = Field(
        description="The earlier versions for machines that cannot have the rollout's."
    )
    proven: dict[str, Proof] = Field(description="Those of them that have reached 100 %.")
    alarms: tuple[model.Alarm, ...] = Field(
        description="The machines that run a withdrawn or halted version, or are a day late."
    )
    machines: int
    versions: dict[str, int]
    states: dict[str, int]
    rollout: rollouts.Rollout | None
    interval_warning: str = Field(description="Why machines do not follow the interval, or empty.")


@router.get("/groups")
async def list_all_groups(access: Authenticated) -> Items[Group]:
    """List the groups of all applications."""
    async with access.db.read() as conn:
        return items(await describe(access, conn))


@router.get("/apps/{app_id}/groups")
async def list_groups(access: Authenticated, app_id: AppId) -> Items[Group]:
    """List the groups of one application."""
    async with access.db.read() as conn:
        return items(await describe(access, conn, app_id))


@router.get(_PATH)
async def get_group(access: Authenticated, app_id: AppId, group_id: str) -> Group:
    """Show a group."""
    async with access.db.read() as conn:
        return (await describe(access, conn, app_id, group_id))[0]


@router.post("/apps/{app_id}/groups", status_code=201)
async def create_group(access: Authenticated, app_id: AppId, new: NewGroup) -> Group:
    """Create a group."""
    access.caller.require(Role.ADMIN, app_id)
    group = _changed(model.Group(app_id, normalize_id(new.id), new.channel), new)
    group = dataclasses.replace(group, paused_at=access.now if new.paused else None)
    async with access.db.write() as conn:
        await _require_channel(conn, app_id, new.channel)
        await routing.add(conn, groups, rows.dump(group), f"group {group.id}")
        given = new.model_dump(mode="json", exclude_unset=True, exclude={"id"})
        await access.record(conn, "group.created", group.id, app_id, group.id, **given)
    return await get_group(access, app_id, group.id)


@router.patch(_PATH)
async def update_group(
    access: Authenticated, app_id: AppId, group_id: str, new: GroupChanges
) -> Group:
    """Change the fields and the policy's settings that are given.

    An operator can change `percent` and `hold_reboots`. Another channel needs an admin of the
    application, and everything else an admin of the group.
    """
    given = new.model_dump(mode="json", exclude_unset=True)
    is_for_operators = set(given) <= {"policy"} and set(given.get("policy", ())) <= _FOR_OPERATORS
    access.caller.require(Role.OPERATOR if is_for_operators else Role.ADMIN, app_id, group_id)
    async with access.db.write() as conn:
        if "channel" in given:
            access.caller.require(Role.ADMIN, app_id)
            await _require_channel(conn, app_id, new.channel)
        group = await lock(conn, app_id, group_id)
        if (changed := _changed(group, new)) != group:
            values = {name: value for name, value in rows.dump(changed).items() if name in given}
            await conn.execute(groups.update().filter_by(app_id=app_id, id=group_id).values(values))
            await access.record(conn, "group.updated", group_id, app_id, group_id, **given)
    return await get_group(access, app_id, group_id)


@router.delete(_PATH, status_code=204)
async def delete_group(access: Authenticated, app_id: AppId, group_id: str) -> None:
    """Delete a group with its rollouts and the records of its machines."""
    access.caller.require(Role.ADMIN, app_id)
    async with access.db.write() as conn:
        await lock(conn, app_id, group_id)
        # The group's machines are deleted with it, but may still run vulnerable versions. Note the
        # last version of each, so that reports on vulnerabilities can say which machines they no
        # longer count. With all states and no time limit, `lock_unseen` selects any machine.
        members = await machines.lock_unseen(
            conn, (app_id, group_id), states=model.State, since=math.inf, most=strays.MAX_KEPT
        )
        await strays.note_forgotten(conn, app_id, members)
        await conn.execute(groups.delete().filter_by(app_id=app_id, id=group_id))
        await access.record(conn, "group.deleted", group_id, app_id, group_id)


@router.post(f"{_PATH}/pause")
async def pause_group(access: Authenticated, app_id: AppId, group_id: str) -> Group:
    """Pause all updates of a group, including those of machines that have not rebooted yet."""
    return await _set_paused(access, app_id, group_id, access.now)


@router.post(f"{_PATH}/unpause")
async def unpause_group(access: Authenticated, app_id: AppId, group_id: str) -> Group:
    """Let a group update again."""
    return await _set_paused(access, app_id, group_id, None)


async def _set_paused(access: Access, app_id: str, group_id: str, since: float | None) -> Group:
    """Pause a group as of the time `since`, or unpause it if `since` is None."""
    access.caller.require(Role.OPERATOR, app_id, group_id)
    async with access.db.write() as conn:
        group = await lock(conn, app_id, group_id)
        # An operator can order the update of one machine, and that order overrides an earlier
        # pause. For example, the group is paused at 10:00, and a machine is ordered to update at
        # 10:05. A second pause at 10:10 has to stop that machine. So the new time is stored even if
        # the group is paused already. Only a change between paused and unpaused is logged.
        update = groups.update().filter_by(app_id=app_id, id=group_id)
        await conn.execute(update.values(paused_at=since))
        if (group.paused_at is None) != (since is None):
            action = "group.unpaused" if since is None else "group.paused"
            await access.record(conn, action, group_id, app_id, group_id)
    return await get_group(access, app_id, group_id)


def _changed(group: model.Group, new: GroupChanges) -> model.Group:
    """Return a group with the fields and the policy's settings that a request has set."""

    def given(changes: BaseModel) -> dict[str, Any]:
        return {
            name: getattr(changes, name) for name in changes.model_fields_set - {"id", "paused"}
        }

    changed = given(new)
    changed["policy"] = dataclasses.replace(group.policy, **given(new.policy))
    return dataclasses.replace(group, **changed)


async def _require_channel(conn: AsyncConnection, app_id: str, name: str) -> None:
    await require_app(conn, app_id, lock=True)
    await one(conn, schema.channels.select().filter_by(app_id=app_id, name=name), f"channel {name}")


async def _proven(conn: AsyncConnection, group: model.Group) -> dict[str, Proof]:
    """Return the results of the group's earlier rollouts that have reached 100 %."""
    latest = await latest_of(conn, group, group.earlier)
    proven = {}
    for version in group.earlier:
        if (rollout := latest.get(version)) and rollout.percent >= 100:
            variants = sorted(rollout.variants.items())
            proven[version] = Proof(
                cleared=tuple(name for name, tally in variants if tally.succeeded),
                failed=tuple(
                    name for name, tally in variants if tally.failed and not tally.succeeded
                ),
                soak=stages.longest_soak(rollout),
                barriers=rollout.barriers,
            )
    return proven


async def describe(
    access: Access, conn: AsyncConnection, app_id: str | None = None, group_id: str | None = None
) -> list[Group]:
    """Return the groups that the caller can read, within an optional scope."""
    is_visible = await access.scoped(conn, groups, app_id, group_id)
    query = groups.select().where(is_visible).order_by(groups.c.app_id, groups.c.id)
    visible_groups = [rows.load(model.Group, row) for row in await conn.execute(query)]
    versions = defaultdict[tuple[str, str], Counter[str]](Counter)
    states = defaultdict[tuple[str, str], Counter[str]](Counter)
    # The table `tallies` has each group's number of machines by state and version.
    counted = tallies.select().where(access.visible(tallies, app_id, group_id), PRESENT)
    for row in await conn.execute(counted):
        versions[row.app_id, row.group_id][row.version] += row.machines
        states[row.app_id, row.group_id][row.state] += row.machines
    catalogs = {
        app: await catalog.load(conn, app) for app in {group.app_id for group in visible_groups}
    }
    return [
        Group(
            **{field.name: getattr(group, field.name) for field in dataclasses.fields(group)},
            proven=await _proven(conn, group),
            channel_version=catalogs[group.app_id].head(group.channel),
            paused=group.paused_at is not None,
            machines=states[group.app_id, group.id].total(),
            versions=versions[group.app_id, group.id],
            states=states[group.app_id, group.id],
            rollout=await rollouts.current(access, conn, group),
            interval_warning=interval_warning(group.policy.interval),
        )
        for group in visible_groups
    ]
