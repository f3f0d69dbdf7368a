"""The reboot lock's keys and documents in etcd. This module does no I/O.

    PREFIX/semaphore               locksmith's document: {"semaphore", "max", "holders"}
    PREFIX/holders/ID              a holder's host name, purpose and start time
    PREFIX/groups/GROUP/…          the same two for a named group
    PREFIX/failed/ID/VERSION       a release that a machine rolled back from

locksmith drops unknown fields when it rewrites its document, so everything else has its own keys.
The document alone says who holds the lock. The keys begin with a slash, as etcd's v2 keys do when
they are mapped to v3.
"""

from __future__ import annotations

import datetime
import json
import posixpath
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any
from urllib.parse import quote_plus, unquote_plus

from services.lib.cli.durations import format_age
from services.update.locksmith.errors import LockError

PREFIX = "/coreos.com/updateengine/rebootlock/"
_FAILED = f"{PREFIX}failed/"
_SEMAPHORE = "semaphore"
_MAX_HISTORY = 20

Earlier = Callable[[str, int], tuple[bytes, int] | None]
"""Returns a key's value and its revision as of a revision, or None if they are not known."""


class SemaphoreError(LockError):
    """The semaphore refuses a change. The messages are locksmith's."""


@dataclass(frozen=True, slots=True)
class Semaphore:
    """locksmith's document. `holders` is sorted, because locksmith uses a binary search."""

    available: int = 1
    maximum: int = 1
    holders: tuple[str, ...] = ()

    def lock(self, machine: str) -> Semaphore:
        """Add a holder. Raises SemaphoreError."""
        if self.available <= 0:
            raise SemaphoreError(f"semaphore is at {self.available}")
        if machine in self.holders:
            raise SemaphoreError("holder exists")
        return Semaphore(self.available - 1, self.maximum, tuple(sorted((*self.holders, machine))))

    def unlock(self, machine: str) -> Semaphore:
        """Remove a holder. Raises SemaphoreError."""
        if machine not in self.holders:
            raise SemaphoreError("holder does not exist")
        others = tuple(holder for holder in self.holders if holder != machine)
        return Semaphore(self.available + 1, self.maximum, others)

    def with_maximum(self, maximum: int) -> Semaphore:
        """Change the number of slots. Holders keep theirs, so `available` can become negative."""
        return replace(self, available=self.available + maximum - self.maximum, maximum=maximum)

    def encode(self) -> bytes:
        """Return the document as locksmith writes it."""
        document = {"semaphore": self.available, "max": self.maximum, "holders": self.holders}
        return json.dumps(document, separators=(",", ":")).encode()


@dataclass(frozen=True, slots=True)
class Holder:
    """A holder of the lock. Only `machine` is known of one that another program added.

    Attributes:
        state: what the machine is doing, or why it still holds the lock.
        token: a random string that tells this holder from another one with the same machine ID,
            such as a cloned machine or an operator.
        member: the ID of the etcd member that goes down with the machine, or 0.
        version: the release that the machine reboots into.
    """

    machine: str
    hostname: str = ""
    since: datetime.datetime | None = None
    state: str = ""
    token: str = ""
    member: int = 0
    version: str = ""

    def encode(self) -> bytes:
        """Return the value of the holder's key."""
        document = {
            "hostname": self.hostname,
            "since": self.since.isoformat(timespec="seconds") if self.since else None,
            "state": self.state,
            "token": self.token,
            "member": f"{self.member:x}",
            "version": self.version,
        }
        return json.dumps(document).encode()

    def age(self, now: datetime.datetime) -> int | None:
        """Return for how many seconds the lock has been held, if that is known."""
        return max(0, int((now - self.since).total_seconds())) if self.since else None

    def as_json(self, now: datetime.datetime) -> dict[str, object]:
        """Return the holder as the status commands print it. Unknown values are null."""
        return {
            "machine_id": self.machine,
            "hostname": self.hostname or None,
            "since": self.since.isoformat(timespec="seconds") if self.since else None,
            "age_seconds": self.age(now),
            "state": self.state or None,
            "version": self.version or None,
        }

    def describe(self, now: datetime.datetime) -> str:
        """Return a phrase such as `node1 (69d2…, for 3m20s, rebooting)`."""
        age = self.age(now)
        details = [
            self.machine if self.hostname else "",
            "" if age is None else f"for {format_age(age)}",
            self.state,
        ]
        known = ", ".join(filter(None, details))
        return f"{self.hostname or self.machine} ({known})" if known else self.machine


@dataclass(frozen=True, slots=True)
class Snapshot:
    """All keys of the reboot lock, of every group, as of one revision."""

    values: Mapping[str, bytes]
    revisions: Mapping[str, int] = field(default_factory=dict, compare=False)
    """The revision of each key's last write."""

    def without_stale_holders(self, earlier: Earlier) -> Snapshot:
        """Blank the description of a holder that has released the lock and taken it again.

        The description is the key holders/ID. The original locksmith does both without touching
        it, so only the history of the semaphore's document shows that it is stale.
        """
        values = dict(self.values)
        for group in self._groups():
            for machine in self._with_stale_description(group, earlier):
                values[holder_key(group, machine)] = b""
        return replace(self, values=values)

    def _with_stale_description(self, group: str, earlier: Earlier) -> Iterator[str]:
        key = semaphore_key(group)
        # The revision at which each holder's description was written, or 0 if it has none.
        described_at = {
            machine: self.revisions.get(holder_key(group, machine), 0)
            for machine in _machines(self.values[key])
        }
        oldest = min(filter(None, described_at.values()), default=0)
        revision = self.revisions.get(key, 0)
        # Go back through the document's versions, as far as the oldest description.
        for _ in range(_MAX_HISTORY):
            if not 0 < oldest < revision or (before := earlier(key, revision - 1)) is None:
                break
            earlier_document, earlier_revision = before
            # That document was current until `revision`. If it lacks a machine that had been
            # described by then, the machine has released the lock since it was described.
            held = _machines(earlier_document)
            for machine, written in described_at.items():
                if 0 < written < revision and machine not in held:
                    yield machine
            revision = earlier_revision

    def semaphore(self, group: str) -> Semaphore:
        """Return a group's semaphore. Raises LockError if its document is invalid."""
        key = semaphore_key(group)
        if key not in self.values:
            return Semaphore()
        semaphore = _semaphore(self.values[key])
        if semaphore is None:
            raise LockError(
                f"the value of {key} is not a semaphore",
                "when no machine is rebooting, delete the key",
                command=f"etcdctl del {key}",
            )
        return semaphore

    def holders(self, group: str) -> tuple[Holder, ...]:
        """Return a group's holders. Raises LockError if its document is invalid."""
        return tuple(self._holder(group, machine) for machine in self.semaphore(group).holders)

    def leaving_members(self, token: str) -> frozenset[int]:
        """Return the etcd members that hold a lock in any group, except the holder with `token`."""
        holders = (
            self._holder(group, machine)
            for group in self._groups()
            for machine in _machines(self.values[semaphore_key(group)])
        )
        return frozenset(
            holder.member for holder in holders if holder.member and holder.token != token
        )

    def failures(self) -> tuple[Holder, ...]:
        """Return the machines that rolled back, each with the release that failed as `version`."""
        return tuple(
            _holder(unquote_plus(key.removeprefix(_FAILED).partition("/")[0]), value)
            for key, value in sorted(self.values.items())
            if key.startswith(_FAILED)
        )

    def unused_holder_keys(self, group: str, semaphore: Semaphore) -> list[str]:
        """Return the keys that describe machines which are not holders of `semaphore`."""
        used = {holder_key(group, machine) for machine in semaphore.holders}
        prefix = holder_key(group, "")
        return [key for key in self.values if key.startswith(prefix) and key not in used]

    def _holder(self, group: str, machine: str) -> Holder:
        return _holder(machine, self.values.get(holder_key(group, machine), b""))

    def _groups(self) -> Iterator[str]:
        for key in self.values:
            parts = key.removeprefix(PREFIX).split("/")  # such as groups/GROUP/semaphore
            group = unquote_plus(parts[1]) if len(parts) == 3 else ""
            if key == semaphore_key(group):
                yield group


def semaphore_key(group: str) -> str:
    """Return the key of a group's semaphore. The default group has an empty name."""
    return f"{_directory(group)}/{_SEMAPHORE}"


def holder_key(group: str, machine: str) -> str:
    """Return the key that describes a holder."""
    return f"{_directory(group)}/holders/{quote_plus(machine)}"


def failure_key(machine: str, version: str) -> str:
    """Return the key that records that a machine rolled back from a release."""
    return f"{_FAILED}{quote_plus(machine)}/{quote_plus(version)}"


def _directory(group: str) -> str:
    return posixpath.normpath(f"{PREFIX}groups/{quote_plus(group)}" if group else PREFIX)


def _object(value: bytes) -> dict[str, Any]:
    try:
        document = json.loads(value)
    except (ValueError, RecursionError):
        return {}
    return document if isinstance(document, dict) else {}


def _semaphore(value: bytes) -> Semaphore | None:
    document = _object(value)
    available = document.get("semaphore")
    maximum = document.get("max")
    holders = document.get("holders") or []  # locksmith writes null for an empty list
    if not (isinstance(available, int) and isinstance(maximum, int) and isinstance(holders, list)):
        return None
    if not all(isinstance(holder, str) for holder in holders):
        return None
    return Semaphore(available, maximum, tuple(sorted(holders)))


def _machines(value: bytes) -> tuple[str, ...]:
    """Return the holders in a semaphore's document, or none if it is invalid."""
    return (_semaphore(value) or Semaphore()).holders


def _holder(machine: str, value: bytes) -> Holder:
    fields = {key: text for key, text in _object(value).items() if isinstance(text, str)}
    try:
        since = datetime.datetime.fromisoformat(fields["since"]).astimezone(datetime.UTC)
        member = int(fields.get("member", "0"), 16)
    except (KeyError, ValueError, OverflowError):
        return Holder(machine)
    hostname, state, token, version = (
        fields.get(key, "") for key in ("hostname", "state", "token", "version")
    )
    return Holder(machine, hostname, since, state, token, member, version)
