"""Machines, their timelines, and the updates that operators order for them.

A machine chooses its own ID, which may contain slashes. The ID is therefore always last in a path.

The table `tallies` has each group's number of machines by state, version and reason to wait. A
machine is `gone` if it has not been seen for longer than `--gone-after`. Its `variant` is its
flavor on x86-64 ("" if it reports none), and otherwise its architecture.
"""

from __future__ import annotations

from typing import Annotated, Any, Literal

import sqlalchemy as sa
from fastapi import Query, Response
from pydantic import BaseModel, BeforeValidator, Field, computed_field
from sqlalchemy.ext.asyncio import AsyncConnection

from services.lib.omaha import error_name, normalize_id
from services.lib.release import architectures, flavors
from services.update_server import model
from services.update_server.api import exports, routing
from services.update_server.api.access import Access, AppId, Authenticated, one
from services.update_server.api.routing import MAX_INTEGER, Input, Items, Paging, Scope, items
from services.update_server.api.statistics import Period, seen_within
from services.update_server.auth.roles import Role
from services.update_server.model.settings import interval_warning, parse_labels
from services.update_server.policy import architecture, clones
from services.update_server.store import orders, schema, strays
from services.update_server.store.schema import events, machines, tallies

router = routing.router("machines")

_MACHINE = "/apps/{app_id}/machines/{machine_id:path}"
_ORDER = "/apps/{app_id}/orders/{machine_id:path}"
_TALLIED = ("state", "version", "reason")
"""The filters that the table `tallies` has a column for."""

_Sort = Literal["id", "alias", "version", "state", "last_seen", "changed_at"]
_Descending = Literal["-id", "-alias", "-version", "-state", "-last_seen", "-changed_at"]


def _labels(value: object) -> object:
    return parse_labels(value) if isinstance(value, str) else value


class _WithError(BaseModel):
    error_code: int | None

    @computed_field(description="What the error code means.")  # type: ignore[prop-decorator]
    @property
    def error(self) -> str:
        return "" if self.error_code is None else error_name(self.error_code)


class _MachineFields(BaseModel):
    id: str
    alias: str
    app_id: str
    group_id: str
    version: str
    state: model.State
    target: str = Field(description="The version of its current or last update.")
    reason: str = Field(description="The code of the reason for which it waits, or empty.")
    reason_text: str
    address: str
    oem: str
    board: str
    zone: str
    assigned_zone: str | None
    interval: int | None
    ordered_version: str | None
    ordered_at: float | None
    pin: str = Field(description="The version to which its owner has pinned it, or empty.")
    first_seen: float
    last_seen: float
    changed_at: float
    error_text: str


class Machine(_WithError, _MachineFields):
    """One machine's use of one application."""

    labels: Annotated[dict[str, str], BeforeValidator(_labels)]
    shared_at: float | None = Field(description="The last sign that machines share this ID.")
    variant: str = Field(exclude=True)

    @computed_field  # type: ignore[prop-decorator]
    @property
    def architecture(self) -> str:
        return architecture.of_variant(self.variant)

    @computed_field(description="Empty if it reports none.")  # type: ignore[prop-decorator]
    @property
    def flavor(self) -> str:
        return next((name for name in flavors.ALL if self.board.endswith(f"-{name}")), "")

    @computed_field(description="Why it does not follow its interval, or empty.")  # type: ignore[prop-decorator]
    @property
    def interval_warning(self) -> str:
        return interval_warning(self.interval)


class Stray(BaseModel):
    """A machine that names an unknown group, or shares its ID with others."""

    app_id: str
    machine_id: str
    problem: strays.Problem
    detail: str
    group_id: str = Field(description="The group that it names.")
    alias: str
    address: str
    last_seen: float


class _EventFields(BaseModel):
    id: int
    time: float
    app_id: str
    group_id: str
    machine_id: str
    kind: str
    version: str
    target: str
    detail: str
    event_type: int | None
    event_result: int | None


class Event(_WithError, _EventFields):
    """An entry of a machine's timeline."""


class MachineFilter(Period):
    search: str | None = Field(default=None, description="A part of the ID, alias or address.")
    state: model.State | None = Field(default=None, description="By default, all but `gone`.")
    version: str | None = None
    reason: str | None = None
    error_code: int | None = Field(default=None, ge=0, le=MAX_INTEGER)
    zone: str | None = None
    architecture: str | None = Field(default=None, examples=["x86-64", "arm64"])
    flavor: str | None = Field(default=None, examples=["default", "metal"])
    label: str | None = Field(default=None, description="A label, as `KEY=VALUE`.")


class StrayQuery(Scope, Paging):
    problem: strays.Problem | None = None


class MachineQuery(MachineFilter, Paging):
    sort: _Sort | _Descending = "id"


class MachineExport(MachineFilter):
    format: exports.Format = "csv"


class EventFilter(Scope):
    machine_id: str | None = None
    kind: model.EventKind | None = None


class EventQuery(EventFilter, Paging):
    pass


class EventExport(EventFilter):
    format: exports.Format = "csv"


class MachineChanges(Input):
    """Null returns a setting to its default."""

    zone: str | None = Field(default=None, max_length=255)
    interval: int | None = Field(default=None, description="The seconds between its checks.")
    labels: dict[str, str | None] = Field(default={}, description="Null removes a label.")


class Order(Input):
    version: str | None = Field(default=None, description="The default is the rollout's version.")


@router.get("/machines")
async def list_machines(
    access: Authenticated, query: Annotated[MachineQuery, Query()]
) -> Items[Machine]:
    """Search for machines. `start` and `end` limit the time of their last request."""
    # The primary key breaks ties. If the sort is by ID, the primary key alone is the order.
    sorted_by = machines.c[query.sort.removeprefix("-")]
    primary_key = [machines.c.app_id, machines.c.id]
    key = primary_key if sorted_by is machines.c.id else [sorted_by, *primary_key]
    order = [column.desc() if query.sort.startswith("-") else column for column in key]
    async with access.db.read() as conn:
        total = None
        narrowing = _narrowing(query)
        # For a filter such as `version=401.0.0`, the total is a sum of tallies. For one such as
        # `zone=a`, which the tallies have no column for, `page` has to count the machines.
        if not narrowing:
            counted = await _tallied(access, conn, tallies, query)
            total = await conn.scalar(sa.select(sa.func.sum(tallies.c.machines)).where(counted))
        chosen = machines.select().where(await _tallied(access, conn, machines, query), *narrowing)
        found, total = await routing.page(conn, chosen.order_by(*order), query, total)
    return items([Machine(**row._asdict()) for row in found], total)


@router.get("/exports/machines", response_class=Response, responses=exports.RESPONSES)
async def export_machines(
    access: Authenticated, query: Annotated[MachineExport, Query()]
) -> Response:
    """Download all machines that match."""
    async with access.db.read() as conn:
        chosen = sa.and_(await _tallied(access, conn, machines, query), *_narrowing(query))
    return exports.response(access.db, machines, chosen, Machine, query.format)


async def _tallied(
    access: Access, conn: AsyncConnection, table: sa.Table, query: MachineFilter
) -> sa.ColumnElement[bool]:
    """Return the part of a filter that applies to both the machines and their tallies."""
    return sa.and_(
        await access.scoped(conn, table, query.app_id, query.group_id),
        *routing.matching(table, query, *_TALLIED),
        sa.true() if query.state else table.c.state != model.State.GONE,
    )


def _narrowing(query: MachineFilter) -> list[sa.ColumnElement[bool]]:
    """Return the conditions of a filter that only the machines have columns for."""
    conditions = [*routing.matching(machines, query, "error_code", "zone"), *seen_within(query)]
    if query.architecture:
        wanted = architectures.named(query.architecture)
        # On x86-64, the default architecture, the column `variant` holds a flavor or "".
        names = ("", *flavors.ALL) if wanted == architectures.DEFAULT else (wanted.name,)
        conditions.append(machines.c.variant.in_(names))
    if query.flavor:
        ending = f"-{flavors.stored(query.flavor)}"
        conditions.append(machines.c.board.endswith(ending, autoescape=True))
    if query.label:
        # The column reads like `role=canary,rack=3`. The added commas match only a whole label.
        listed = "," + machines.c.labels + ","
        conditions.append(listed.icontains(f",{query.label},", autoescape=True))
    if text := normalize_id(query.search or ""):
        columns = machines.c.id, machines.c.alias, machines.c.address
        conditions.append(sa.or_(*(column.icontains(text, autoescape=True) for column in columns)))
    return conditions


@router.get("/machine-problems")
async def list_machine_problems(
    access: Authenticated, query: Annotated[StrayQuery, Query()]
) -> Items[Stray]:
    """List the machines that named an unknown group, or shared an ID, within the last day."""
    table = schema.strays
    chosen = table.select().where(
        access.visible(table, query.app_id, query.group_id),
        strays.UNRESOLVED,
        table.c.last_seen >= access.now - clones.SUSPECTED_FOR,
        *routing.matching(table, query, "problem"),
    )
    newest = chosen.order_by(table.c.last_seen.desc(), *table.primary_key)
    async with access.db.read() as conn:
        found, total = await routing.page(conn, newest, query)
    return items([Stray(**row._asdict()) for row in found], total)


@router.get(_MACHINE)
async def get_machine(access: Authenticated, app_id: AppId, machine_id: str) -> Machine:
    """Show a machine."""
    async with access.db.read() as conn:
        return await _find(access, conn, app_id, machine_id)


@router.patch(_MACHINE)
async def update_machine(
    access: Authenticated, app_id: AppId, machine_id: str, new: MachineChanges
) -> Machine:
    """Set a machine's zone, its labels, or the interval of its checks."""
    given = new.model_dump(exclude_unset=True)
    async with access.db.write() as conn:
        machine = await _operate(access, conn, app_id, machine_id)
        if "zone" in given:
            await orders.set_zone(conn, app_id, machine.id, new.zone)
        if "interval" in given:
            await orders.set_interval(conn, app_id, machine.id, new.interval)
        if new.labels:
            await orders.set_labels(conn, app_id, machine.id, new.labels)
        return await _record(access, conn, "updated", machine, **given)


@router.delete(_MACHINE, status_code=204)
async def delete_machine(access: Authenticated, app_id: AppId, machine_id: str) -> None:
    """Forget a machine and its timeline. It appears again if it sends another request."""
    async with access.db.write() as conn:
        machine = await _operate(access, conn, app_id, machine_id)
        await _record(access, conn, "deleted", machine)
        await orders.forget(conn, app_id, machine.id)


@router.put(_ORDER)
async def order_update(
    access: Authenticated, app_id: AppId, machine_id: str, order: Order | None = None
) -> Machine:
    """Order an update of one machine. It takes effect at the machine's next check."""
    version = order.version if order else None
    async with access.db.write() as conn:
        machine = await _operate(access, conn, app_id, machine_id)
        done = await orders.order(conn, app_id, machine.id, version, access.now, access.caller.user)
        return await _record(access, conn, "ordered", machine, version=done.ordered_version)


@router.delete(_ORDER, status_code=204)
async def cancel_order(access: Authenticated, app_id: AppId, machine_id: str) -> None:
    """Cancel the update that was ordered for a machine."""
    async with access.db.write() as conn:
        machine = await _operate(access, conn, app_id, machine_id)
        await orders.cancel(conn, app_id, machine.id, access.now, access.caller.user)
        await _record(access, conn, "order-cancelled", machine)


async def _find(access: Access, conn: AsyncConnection, app_id: str, machine_id: str) -> Machine:
    """Return a machine. One in a group that the caller cannot read is reported as not found."""
    named = machines.c.id.in_((machine_id, normalize_id(machine_id)))
    query = machines.select().where(access.visible(machines, app_id), named)
    return Machine(**(await one(conn, query, f"machine {machine_id}"))._asdict())


async def _operate(access: Access, conn: AsyncConnection, app_id: str, machine_id: str) -> Machine:
    """Return a machine, and require that the caller is an operator of its group."""
    machine = await _find(access, conn, app_id, machine_id)
    access.caller.require(Role.OPERATOR, app_id, machine.group_id)
    return machine


async def _record(
    access: Access, conn: AsyncConnection, verb: str, machine: Machine, **details: Any
) -> Machine:
    """Write an audit entry about a machine, and return the machine as it is stored now."""
    scope = machine.app_id, machine.group_id
    await access.record(conn, f"machine.{verb}", machine.id, *scope, alias=machine.alias, **details)
    return await _find(access, conn, machine.app_id, machine.id)


@router.get("/events")
async def list_events(access: Authenticated, query: Annotated[EventQuery, Query()]) -> Items[Event]:
    """List events, newest first. With `app_id` and `machine_id`, this is a machine's timeline."""
    async with access.db.read() as conn:
        chosen = events.select().where(await _events(access, conn, query))
        found, total = await routing.page(conn, chosen.order_by(events.c.id.desc()), query)
    return items([Event(**row._asdict()) for row in found], total)


@router.get("/exports/events", response_class=Response, responses=exports.RESPONSES)
async def export_events(access: Authenticated, query: Annotated[EventExport, Query()]) -> Response:
    """Download all events that match, oldest first."""
    async with access.db.read() as conn:
        chosen = await _events(access, conn, query)
    return exports.response(access.db, events, chosen, Event, query.format)


async def _events(
    access: Access, conn: AsyncConnection, query: EventFilter
) -> sa.ColumnElement[bool]:
    mine = await access.scoped(conn, events, query.app_id, query.group_id)
    return sa.and_(mine, *routing.matching(events, query, "machine_id", "kind"))
