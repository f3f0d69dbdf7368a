"""Count and name the machines of a group's alarms, and announce them. See `policy.alarm`."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncConnection

from services.lib.text.plural import counted
from services.update_server.model import Alarm, AlarmCause, Group, NamedMachine, State
from services.update_server.policy import alarm as rules
from services.update_server.policy.group_state import GroupState
from services.update_server.policy.machine_counts import DAY, EXEMPT
from services.update_server.policy.progress import MAX_NAMED
from services.update_server.policy.waits import names_of
from services.update_server.store import audit, rows
from services.update_server.store.schema import machines

_machine = machines.c


async def confirmed(
    conn: AsyncConnection, state: GroupState, suspects: Iterable[Alarm], now: float
) -> tuple[Alarm, ...]:
    """Return those of the suspected alarms that have machines, each with its machines."""
    found = []
    for alarm in suspects:
        query = sa.select(_machine.id, _machine.alias, _machine.version).where(
            _machine.app_id == state.group.app_id,
            _machine.group_id == state.group.id,
            _machine.state != State.GONE.value,
            _machine.version.in_(alarm.versions),
        )
        if alarm.cause is AlarmCause.OUTDATED:
            query = query.where(_has_waited(state, now))
        if total := await conn.scalar(query.with_only_columns(sa.func.count())):
            first = await conn.execute(query.order_by(_machine.alias, _machine.id).limit(MAX_NAMED))
            named = tuple(NamedMachine(row.id, row.alias, row.version) for row in first)
            text = f"{alarm.text} {counted(total, 'machine')}: {names_of(named, total)}"
            found.append(replace(alarm, text=text, machines=total, named=named))
    return tuple(found)


def _has_waited(state: GroupState, now: float) -> sa.ColumnElement[bool]:
    """Return the condition that a machine with an outdated version has itself waited a day."""
    has_version_since = sa.func.coalesce(_machine.updated_at, _machine.first_seen)
    condition = (has_version_since <= now - DAY) & _machine.reason.not_in(EXEMPT)
    if rules.is_on_plan(state):
        condition &= _machine.failed_version != ""
    return condition


async def announce(conn: AsyncConnection, old: Group, new: Group) -> None:
    """Add an audit entry if an alarm has a further version or cause, or if the last has ended."""
    if _subjects(new.alarms) - _subjects(old.alarms):
        action = "rollout.alarm"
    elif old.alarms and not new.alarms:
        action = "rollout.alarm-cleared"
    else:
        return
    subjects = _subjects(new.alarms or old.alarms)
    await audit.record(
        conn,
        audit.SERVER,
        action,
        app_id=new.app_id,
        group_id=new.id,
        target=", ".join(sorted({version for _, version in subjects})),
        details={
            "reason": "; ".join(alarm.text for alarm in new.alarms),
            "alarms": [rows.dump(alarm) for alarm in new.alarms],
        },
    )


def _subjects(alarms: Sequence[Alarm]) -> set[tuple[AlarmCause, str]]:
    return {(alarm.cause, version) for alarm in alarms for version in alarm.versions}
