"""Finds out from this boot's journal whether the owner or a dependency has stopped a unit.

systemd does not record who asked for a job. But it numbers the jobs, and the one that was asked for
gets a lower number than those that follow from it. With `Requires=db.service` in web.service:

    systemctl stop db        job 265 stops db, and job 266 stops web: db has stopped web
    systemctl stop web db    job 320 stops web, and job 321 stops db: the owner has stopped web

With `BindsTo=db.service`, web is also stopped when db ends by itself, without any job. The journal
then has the end of db before the stop job of web. Only root can read all of the journal.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from services.health.service_manager import TIMEOUT_S
from services.lib import proc

_UNIT_ENDED = ("7ad2d189f7e94e70a38c781354912448", "d9b373ed55a64feb8242e02dbe79a49c")
"""The message IDs of "Deactivated successfully" and "Failed with result"."""
_MAX_ENTRIES = 5000


class UnitEvent(NamedTuple):
    """The beginning or the result of a job, or the end of a unit."""

    unit: str
    kind: str
    """`start`, `stop`, `restart` or `end`."""
    job: int = 0
    """The job's number, or 0 for an `end`."""
    result: str = ""
    """Such as `done` or `dependency`. It is empty at a job's beginning, and for an `end`."""


def read(units: Collection[str], uid: int | None = None) -> list[UnitEvent]:
    """Return the latest events of the system's units, or of a user's. Raises ProgramError."""
    field = "UNIT" if uid is None else "USER_UNIT"
    sender = ("_PID=1",) if uid is None else (f"_UID={uid}", "_SYSTEMD_USER_UNIT=init.scope")
    argv = (
        *("journalctl", "--boot", "--quiet", f"--lines={_MAX_ENTRIES}", "--output=json"),
        f"--output-fields={field},MESSAGE_ID,JOB_ID,JOB_TYPE,JOB_RESULT",
        *sender,
        *(f"{field}={unit}" for unit in units),
    )
    lines = proc.run(argv, timeout=TIMEOUT_S).text.splitlines()
    return _events(map(json.loads, lines), field)


def _events(entries: Iterable[Mapping[str, Any]], field: str) -> list[UnitEvent]:
    events = []
    for entry in entries:
        unit = str(entry.get(field))
        kind = entry.get("JOB_TYPE")
        if kind in ("start", "stop", "restart"):
            job = int(str(entry.get("JOB_ID", 0)))
            result = str(entry.get("JOB_RESULT", ""))
            events.append(UnitEvent(unit, kind, job, result))
        elif entry.get("MESSAGE_ID") in _UNIT_ENDED:
            events.append(UnitEvent(unit, "end"))
    return events


def last_job(unit: str, events: Sequence[UnitEvent]) -> UnitEvent | None:
    """Return the result of the unit's last job, or None if the journal has none."""
    return next((event for event in reversed(events) if event.unit == unit and event.result), None)


def stopped_along_with(
    stop: UnitEvent, events: Sequence[UnitEvent], *, needed: Collection[str], bound: Collection[str]
) -> str:
    """Return the dependency that has caused a stop job, or "" if the job was asked for.

    Args:
        stop: the stop job of the unit in question.
        needed: the units whose stop job also stops this unit.
        bound: those of them that also stop it by ending in any other way.
    """
    # Only the events since the unit was last started can have stopped it.
    since_start: list[UnitEvent] = []
    for event in events:
        if (event.unit, event.kind) == (stop.unit, "start"):
            since_start.clear()
        else:
            since_start.append(event)
    is_stopping = False  # Whether the stop job has begun. A later end cannot be its cause.
    for event in since_start:
        is_stopping = is_stopping or (event.unit, event.job) == (stop.unit, stop.job)
        if event.unit in needed and event.kind in ("stop", "restart") and event.job < stop.job:
            return event.unit
        if event.unit in bound and event.kind == "end" and not is_stopping:
            return event.unit
    return ""
