"""The reboot lock in etcd.

Every change reads all keys of the lock, decides, and writes in a transaction that fails if any of
them has changed. Two etcd members therefore never both conclude that the other one stays, even if
they are in different groups.

A machine that rolls a release back keeps the lock and writes a *failure*: a key that stops all
other machines from rebooting into that release.
"""

from __future__ import annotations

import shlex
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from services.update.locksmith import http_reads
from services.update.locksmith.connection import Connection
from services.update.locksmith.errors import LockError, RebootPostponedError
from services.update.locksmith.semaphore import (
    PREFIX,
    Holder,
    Semaphore,
    SemaphoreError,
    Snapshot,
    failure_key,
    holder_key,
    semaphore_key,
)
from services.update.machine.boot import utc_now

if TYPE_CHECKING:
    from services.etcd.client import Client

FAILURE_TTL_S = 24 * 3600
"""How long a failed release stays blocked after the machine has recovered with another release.

Machines that have the failed release staged replace it well within this time.
"""
_ATTEMPTS = 20

Admit = Callable[[frozenset[int]], int]
"""Called with the other holders' etcd members just before the lock is taken.

It returns the ID of the local member or 0, and raises RebootPostponedError if the machine has to
stay.
"""


@dataclass(frozen=True, slots=True)
class _Change:
    """Keys to write. None deletes a key, and the keys in `expiring` get `FAILURE_TTL_S`."""

    values: Mapping[str, bytes | None] = field(default_factory=dict)
    expiring: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class EtcdLock:
    """One group's semaphore. All methods raise LockError if etcd fails."""

    connection: Connection
    group: str = ""

    def read(self) -> Snapshot:
        """Return the current state."""
        snapshot, _ = self._read()
        return snapshot

    def separate_semaphore(self, snapshot: Snapshot) -> Semaphore | None:
        """Return the original locksmith's semaphore, if this etcd keeps it apart from this one."""
        return http_reads.separate_semaphore(self.connection, self.group, snapshot, self.read)

    def acquire(self, me: Holder, admit: Admit) -> None:
        """Take the lock for a reboot, unless `me` has it already. Raises RebootPostponedError."""

        def decide(snapshot: Snapshot) -> _Change:
            semaphore = snapshot.semaphore(self.group)
            mine = self._find(snapshot, me)
            self._check_release(snapshot, me)
            if mine is None:
                # A listed machine ID has another token here: it is an operator's or a clone's.
                if semaphore.available <= 0 or me.machine in semaphore.holders:
                    raise self._taken(snapshot, me)
                http_reads.check_free(self.separate_semaphore(snapshot))
                semaphore = semaphore.lock(me.machine)
            member = admit(snapshot.leaving_members(me.token))
            holder = replace(me, member=member, since=mine.since if mine else me.since)
            return self._with(snapshot, semaphore, holder)

        self._change(decide)

    def confirm(self, me: Holder) -> frozenset[int]:
        """Check that `me` still holds the lock, and return the other holders' etcd members."""
        snapshot = self.read()
        if self._find(snapshot, me) is None:
            raise RebootPostponedError(
                "the reboot lock was released by somebody else before the reboot"
            )
        self._check_release(snapshot, me)
        return snapshot.leaving_members(me.token)

    def release(self, me: Holder) -> None:
        """Release the lock if `me` holds it. `me.version` is the release that proved healthy."""

        def decide(snapshot: Snapshot) -> _Change:
            if self._find(snapshot, me) is None:
                return _Change()
            unlocked = self._with(snapshot, snapshot.semaphore(self.group).unlock(me.machine))
            failures = {key: snapshot.values[key] for key in _failure_keys(snapshot, me.machine)}
            # The machine's failures are written again so that they expire. That of the release
            # which has now proved healthy is deleted.
            disproved = failures.keys() & {failure_key(me.machine, me.version)}
            values = {**unlocked.values, **failures, **dict.fromkeys(disproved)}
            return _Change(values, expiring=frozenset(failures))

        self._change(decide)

    def keep(self, me: Holder, *, failed: bool) -> bool:
        """Publish `me.state` as the reason for keeping the lock. Return whether `me` holds it.

        With `failed`, no machine in any group reboots into `me.version` from now on.
        """

        def decide(snapshot: Snapshot) -> _Change:
            mine = self._find(snapshot, me)
            if mine is None:
                return _Change()
            values = {holder_key(self.group, me.machine): replace(mine, state=me.state).encode()}
            key = failure_key(me.machine, me.version)
            # A failure has a timestamp, so it is written only if it is new or has a new reason.
            if failed and (key not in snapshot.values or mine.state != me.state):
                values[key] = replace(me, token="").encode()
            changed = {
                name: value for name, value in values.items() if snapshot.values.get(name) != value
            }
            return _Change(changed)

        return self._find(self._change(decide), me) is not None

    def initialize(self) -> Snapshot:
        """Create the semaphore if it does not exist, as locksmith does, and return the state."""

        def decide(snapshot: Snapshot) -> _Change:
            exists = semaphore_key(self.group) in snapshot.values
            return _Change() if exists else self._with(snapshot, Semaphore())

        return self._change(decide)

    def lock(self, holder: Holder) -> None:
        """Add a holder on an operator's request. Raises SemaphoreError."""

        def decide(snapshot: Snapshot) -> _Change:
            return self._with(snapshot, snapshot.semaphore(self.group).lock(holder.machine), holder)

        self._change(decide)

    def unlock(self, name: str) -> None:
        """Remove a holder, given its machine ID or host name, and unblock the releases it failed.

        Raises:
            SemaphoreError: there is no such holder.
        """

        def decide(snapshot: Snapshot) -> _Change:
            semaphore = snapshot.semaphore(self.group)
            machine = _resolve(name, (*snapshot.holders(self.group), *snapshot.failures()))
            deletions = dict.fromkeys(_failure_keys(snapshot, machine))
            if deletions and machine not in semaphore.holders:
                return _Change(deletions)
            unlocked = self._with(snapshot, semaphore.unlock(machine))
            return _Change({**unlocked.values, **deletions})

        self._change(decide)

    def set_maximum(self, maximum: int) -> int:
        """Set the number of slots, and return the previous number."""

        def decide(snapshot: Snapshot) -> _Change:
            return self._with(snapshot, snapshot.semaphore(self.group).with_maximum(maximum))

        before = self._change(decide)
        return before.semaphore(self.group).maximum

    def command(self, *arguments: str) -> str:
        """Return a `locksmithctl` command line for this group."""
        group = ("--group", self.group) if self.group else ()
        return shlex.join(("locksmithctl", *group, *arguments))

    def _find(self, snapshot: Snapshot, me: Holder) -> Holder | None:
        for holder in snapshot.holders(self.group):
            if holder.machine == me.machine and holder.token == me.token:
                return holder
        return None

    def _check_release(self, snapshot: Snapshot, me: Holder) -> None:
        """Refuse a release that another machine had to roll back."""
        for failure in snapshot.failures():
            if me.version and failure.version == me.version and failure.machine != me.machine:
                raise RebootPostponedError(
                    f"release {me.version} failed on {failure.hostname} ({failure.machine}), which"
                    " rolled back and stopped the rollout with the reboot lock",
                    "publish a newer release, or let the rollout continue",
                    command=self.command("unlock", failure.machine),
                    holders=[holder.as_json(utc_now()) for holder in snapshot.holders(self.group)],
                )

    def _taken(self, snapshot: Snapshot, me: Holder) -> RebootPostponedError:
        holders = snapshot.holders(self.group)
        now = utc_now()
        lock = f"the reboot lock of group {self.group}" if self.group else "the reboot lock"
        if not holders:
            maximum = snapshot.semaphore(self.group).maximum
            return RebootPostponedError(
                f"{lock} has no free slot: its maximum is {maximum}",
                "to allow reboots, raise the maximum",
                command=self.command("set-max", str(max(maximum, 0) + 1)),
            )
        twin = next((holder for holder in holders if holder.machine == me.machine), None)
        hint = "if a holder is gone for good, release its lock"
        if twin is not None:
            hint = (
                "the lock was taken by hand, or by another machine with the same machine ID;"
                " if it is no longer needed, release it"
            )
        return RebootPostponedError(
            f"{lock} is held by {' and '.join(holder.describe(now) for holder in holders)}",
            hint,
            command=self.command("unlock", (twin or holders[0]).machine),
            holders=[holder.as_json(now) for holder in holders],
        )

    def _with(self, snapshot: Snapshot, semaphore: Semaphore, *holders: Holder) -> _Change:
        """Return the change that stores a semaphore and `holders`, and deletes unused holders."""
        return _Change(
            {
                semaphore_key(self.group): semaphore.encode(),
                **dict.fromkeys(snapshot.unused_holder_keys(self.group, semaphore)),
                **{holder_key(self.group, holder.machine): holder.encode() for holder in holders},
            }
        )

    def _read(self) -> tuple[Snapshot, int]:
        result = self.connection.run(lambda etcd: etcd.kv.get(PREFIX, prefix=True))
        values = {kv.key.decode(errors="replace"): kv.value for kv in result.kvs}
        revisions = {kv.key.decode(errors="replace"): kv.mod_revision for kv in result.kvs}
        snapshot = Snapshot(values, revisions).without_stale_holders(self._earlier)
        return snapshot, result.header.revision

    def _earlier(self, key: str, revision: int) -> tuple[bytes, int] | None:
        """Return a key's value and modification revision as of `revision`, or None if unknown."""
        from services.etcd.client import Get

        try:
            found = self.connection.run(lambda etcd: etcd.kv.do(Get(key, revision=revision))).kvs
        except LockError:  # The history has been compacted.
            return None
        return (found[0].value, found[0].mod_revision) if found else (b"", 0)

    def _change(self, decide: Callable[[Snapshot], _Change]) -> Snapshot:
        """Apply the change that `decide` returns, and return the state that it was based on."""
        snapshot, revision = self._read()
        for _ in range(_ATTEMPTS):
            change = decide(snapshot)
            written = not change.values or self._write(change, revision)
            if written:
                return snapshot
            current, revision = self._read()
            # If the response was lost, the current values show whether the write took effect.
            if written is None and all(
                current.values.get(key) == value for key, value in change.values.items()
            ):
                return snapshot
            snapshot = current
        raise LockError("the reboot lock keeps changing", "try again")

    def _write(self, change: _Change, revision: int) -> bool | None:
        """Return whether the change was written, or None if etcd's response was lost."""
        from services.etcd.client import Compare, Delete, OutcomeUnknownError, Put, Txn

        async def write(etcd: Client) -> bool | None:
            lease = (await etcd.leases.grant(FAILURE_TTL_S)).id if change.expiring else 0
            prefix_end = f"{PREFIX[:-1]}0"  # PREFIX ends in "/", and "0" is the next character
            unchanged = Compare.mod_revision(PREFIX, prefix_end).less(revision + 1)
            operations: list[Delete | Put] = [
                Delete(key)
                if value is None
                else Put(key, value, lease=lease if key in change.expiring else 0)
                for key, value in change.values.items()
            ]
            try:
                return (await etcd.kv.do(Txn().when(unchanged).then(*operations))).succeeded
            except OutcomeUnknownError:
                return None

        return self.connection.run(write)


def _failure_keys(snapshot: Snapshot, machine: str) -> list[str]:
    return [key for key in snapshot.values if key.startswith(failure_key(machine, ""))]


def _resolve(name: str, known: tuple[Holder, ...]) -> str:
    """Return the machine ID that `name` stands for. Raises SemaphoreError if it is ambiguous."""
    named = {holder.machine for holder in known if holder.hostname == name}
    if not named or any(holder.machine == name for holder in known):
        return name
    if len(named) > 1:
        raise SemaphoreError(f"several holders are named {name}", "give the machine ID")
    return named.pop()
