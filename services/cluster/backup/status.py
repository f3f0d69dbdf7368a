"""The records of a cluster's backups, and the rules for when one is due and what is a problem.

The keys are under the registry's prefix, and workers cannot read them:

    backup/schedule    the `Schedule`
    backup/paused      the `Schedule` of a restored cluster, until it is told to resume
    backup/last        the last `Attempt`
    backup/last-good   the last `Attempt` that succeeded
    backup/scheduled   the last scheduled `Attempt`
    backup/stored      `Stored`: the names of the scheduled backups at the destination
    backup/running     the address of the member that is making a scheduled backup, with its lease
"""

from __future__ import annotations

import time
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import NamedTuple, TypeVar

from services.cluster.ca.records import Record
from services.fleet.registry import Change, Store

FORMAT = 1
"""The version of the backup file's format."""
PREFIX = "backup/"
SCHEDULE = "backup/schedule"
LAST = "backup/last"
LAST_GOOD = "backup/last-good"
SCHEDULED = "backup/scheduled"
STORED = "backup/stored"
RUNNING = "backup/running"
PAUSED = "backup/paused"
# How an attempt's error begins if the member is at fault, and not the destination.
SOURCE_FAILED = "cannot read the cluster's data"
PROCESS_FAILED = "its process has failed"
RESUME_HINT = "unless this cluster is a rehearsal, run `fleetctl backup schedule --resume`"
RETRY_S = 300.0
"""A failed backup is tried again after this time, or after its interval if that is shorter."""
MAX_SKEW_S = 60.0
"""By how much two members' clocks may differ before it matters."""
_MIN_OVERDUE_S, _MAX_OVERDUE_S = 120.0, 3600.0
"""A backup is overdue when it is late by one interval, limited to the range of these two.

So a daily backup is overdue one hour after it was due.
"""
_R = TypeVar("_R", bound=Record)


@dataclass(frozen=True, slots=True)
class Schedule(Record):
    """When the members make backups, and where they put them."""

    destination: str = ""
    """A directory or a URL. It contains no secret."""
    every: int = 86400
    """In seconds."""
    keep: int = 7
    """How many backups stay at the destination."""
    passphrase: str = field(default="", repr=False)
    """Empty if the backups are not encrypted."""
    credentials: Mapping[str, str] = field(default_factory=dict, repr=False)
    """The variables with which the members log in to the destination."""
    created: float = 0.0
    """When the schedule was set. It also tells this schedule from earlier ones."""
    mounted: bool = False
    """Whether the directory was on a separate file system, such as NFS, when the schedule was set.

    If so, a backup fails while that is not mounted, instead of going to the member's own disk.
    """
    no_encryption: bool = False
    """Whether the owner has asked for that. In older releases, it was the default."""


@dataclass(frozen=True, slots=True)
class Attempt(Record):
    """One backup, or one failure to make it."""

    time: float = 0.0
    machine: str = ""
    """The address of the member that made it or, for a manual backup, of the client."""
    destination: str = ""
    error: str = ""
    ca: str = ""
    """The fingerprint of the CA whose key is in the backup."""
    encrypted: bool = False
    scheduled: bool = False
    schedule: float = 0.0
    """For a scheduled backup, the schedule's `created`."""
    warning: str = ""
    """Why old backups were not deleted, although this one has succeeded."""


@dataclass(frozen=True, slots=True)
class Outcome(Record):
    """The result of the child process that makes one scheduled backup.

    `name` is the new backup's file name, and `stored` has the names for the record `Stored`. The
    other fields are like those of `Attempt` and `Schedule`.
    """

    name: str = ""
    ca: str = ""
    error: str = ""
    warning: str = ""
    stored: tuple[str, ...] = ()
    mounted: bool = False


@dataclass(frozen=True, slots=True)
class Stored(Record):
    """The names of the scheduled backups at a destination, oldest first.

    On a web server or in a bucket, only backups in this list are ever deleted.
    """

    destination: str = ""
    names: tuple[str, ...] = ()

    def at(self, destination: str) -> tuple[str, ...]:
        """Return the names, if they are at this destination, however its final slash is written."""
        return self.names if self.destination.rstrip("/") == destination.rstrip("/") else ()


@dataclass(frozen=True, slots=True)
class Report:
    """All of these records. One that is missing or invalid is None."""

    schedule: Schedule | None = None
    last: Attempt | None = None
    last_good: Attempt | None = None
    scheduled: Attempt | None = None
    stored: Stored | None = None
    paused: Schedule | None = None


class Problem(NamedTuple):
    """What is wrong with the backups. It is only a warning unless it is `failing`."""

    message: str
    hint: str
    failing: bool


async def read(store: Store) -> Report:
    """Raises StoreError."""
    items, _revision = await store.read(PREFIX)
    values = {item.key: item.value for item in items}

    def decode(kind: type[_R], key: str) -> _R | None:
        with suppress(ValueError):
            return kind.decode(values.get(key) or b"")
        return None

    attempts = (decode(Attempt, key) for key in (LAST, LAST_GOOD, SCHEDULED))
    last, last_good, scheduled = attempts
    schedule = decode(Schedule, SCHEDULE)
    # A member of an older release leaves the paused schedule in place when it sets a new one.
    paused = None if schedule else decode(Schedule, PAUSED)
    return Report(schedule, last, last_good, scheduled, decode(Stored, STORED), paused)


def recording(attempt: Attempt) -> Change:
    """Build the transaction that stores an attempt."""
    keys = [LAST]
    if not attempt.error:
        keys.append(LAST_GOOD)
    if attempt.scheduled:
        keys.append(SCHEDULED)
    return Change(puts=tuple((key, attempt.encode()) for key in keys))


def due(report: Report, issuer: str, now: float) -> float | None:
    """Return when the next scheduled backup is due, or None without a schedule.

    `issuer` is the fingerprint of the CA that signs certificates now. If the last backup has the
    key of a different CA, the CA has been rotated since, and a new backup is due at once.
    """
    schedule = report.schedule
    last = report.scheduled
    if schedule is None:
        return None
    if last is None or last.schedule != schedule.created:
        # This schedule has had no attempt yet, so one has been due since it was set.
        return min(now, schedule.created)
    if last.time > now + schedule.every:
        # The last attempt is dated far in the future, so a clock was wrong. Do not wait that long.
        return now
    if last.error:
        return last.time + min(RETRY_S, schedule.every)
    return last.time + schedule.every if last.ca == issuer else now


def problem(report: Report, issuer: str, now: float, is_full: bool = False) -> Problem | None:
    """Return the most serious problem of a cluster's backups, or None.

    `issuer` is the fingerprint of the CA that signs certificates now. `is_full` says that etcd
    refuses writes, in which case there may be newer backups than the records show.
    """
    schedule = report.schedule
    attempt = report.scheduled
    # A failed attempt is reported only if it was made under the present schedule.
    if schedule and attempt and attempt.error and attempt.schedule == schedule.created:
        message = f"the scheduled backup of {_when(attempt.time)} failed: {attempt.error}"
        return Problem(message, f"{_remedy(attempt)}, then run `fleetctl backup run`", failing=True)
    if report.paused:
        message = f"the scheduled backups to {report.paused.destination} are paused since a restore"
        return Problem(message, RESUME_HINT, failing=False)
    due_at = due(report, issuer, now)
    if is_full and due_at is not None:
        message = (
            "etcd is full, so backups are not recorded; only etcd's leader makes and lists them"
        )
        hint = "run `fleetctl backup save FILE` before you delete keys; see `fleetctl health`"
        return Problem(message, hint, failing=now > due_at)
    grace = min(max(schedule.every if schedule else 0, _MIN_OVERDUE_S), _MAX_OVERDUE_S)
    if due_at is not None and now > due_at + grace:
        message = f"the scheduled backup has been due since {_when(due_at)}"
        return Problem(message, "see `journalctl -u fleet` on the members", failing=True)
    return _problem_of_last_backup(report, issuer, now)


def _problem_of_last_backup(report: Report, issuer: str, now: float) -> Problem | None:
    schedule = report.schedule
    good = report.last_good
    save = "run `fleetctl backup run`" if schedule else "run `fleetctl backup save FILE`"
    if good is None:
        hint = save if schedule else f"{save}, or `fleetctl backup schedule DESTINATION`"
        return Problem("the cluster has no backup", hint, failing=False)
    if schedule and not (schedule.passphrase or schedule.no_encryption):
        message = "the scheduled backups have the CA's key, and are not encrypted"
        hint = "run `fleetctl backup schedule` again, with a passphrase or with --no-encryption"
        return Problem(message, hint, failing=False)
    if good.ca != issuer:
        return Problem("the last backup is from before the CA was rotated", save, failing=False)
    if good.time > now + MAX_SKEW_S:
        message = f"the last backup is dated {_when(good.time)}, which is in the future"
        return Problem(message, "check the members' clocks: see `fleetctl health`", failing=False)
    if good.warning:
        return Problem(good.warning, _remedy_for_leftovers(good.warning), failing=False)
    return None


def _remedy_for_leftovers(warning: str) -> str:
    """Return the hint for old backups that the members could not delete, or spared on purpose."""
    if warning.startswith("cannot delete"):
        return "let the members delete files at the destination"
    return "move those backups to another directory, or delete them"


def _remedy(failed: Attempt) -> str:
    if failed.error.startswith(SOURCE_FAILED):
        return (
            f"check the certificates, the clock and etcd on {failed.machine} with `fleetctl health`"
        )
    if failed.error.startswith(PROCESS_FAILED):
        return f"see `journalctl -u fleet` on {failed.machine}"
    return "repair the destination"


def _when(seconds: float) -> str:
    return time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime(seconds))
