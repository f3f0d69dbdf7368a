"""The output of `locksmithctl status`. It begins like locksmith's, and has more columns."""

from __future__ import annotations

import datetime
from collections.abc import Mapping, Sequence

from services.lib.cli.durations import format_age
from services.lib.cli.table import format_table
from services.update.locksmith.semaphore import Holder, Snapshot

Result = tuple[Mapping[str, object], str]
"""The result of a command, as JSON and as text."""


def as_json(snapshot: Snapshot, group: str, now: datetime.datetime) -> dict[str, object]:
    """Return the status as a JSON object."""
    semaphore = snapshot.semaphore(group)
    return {
        "group": group,
        "available": semaphore.available,
        "max": semaphore.maximum,
        "holders": [holder.as_json(now) for holder in snapshot.holders(group)],
        "failed_releases": [failure.as_json(now) for failure in snapshot.failures()],
    }


def as_text(snapshot: Snapshot, group: str, now: datetime.datetime) -> str:
    """Return the status as text."""
    semaphore = snapshot.semaphore(group)
    holders = snapshot.holders(group)
    parts = [f"Available: {semaphore.available}\nMax: {semaphore.maximum}"]
    if holders:
        rows = [
            (holder.machine, holder.hostname, _age(holder, now), holder.state) for holder in holders
        ]
        parts.append(_table(("MACHINE ID", "HOST", "AGE", "STATE"), rows))
    if failures := snapshot.failures():
        rows = [
            (failure.version, failure.hostname, _age(failure, now), failure.machine)
            for failure in failures
        ]
        parts.append(_table(("BLOCKED RELEASE", "FAILED ON", "AGE", "MACHINE"), rows))
    return "\n\n".join(parts)


def _age(holder: Holder, now: datetime.datetime) -> str:
    age = holder.age(now)
    return "" if age is None else format_age(age)


def _table(heading: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    return format_table([cell or "-" for cell in row] for row in (heading, *rows))
