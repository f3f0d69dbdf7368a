"""Which lock a command acts on: the one in the flags, or else the machine's."""

from __future__ import annotations

import sys
from dataclasses import replace
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING

from services.update.locksmith import http_reads
from services.update.locksmith.connection import Connection, overridden
from services.update.locksmith.errors import LockError
from services.update.locksmith.etcd_lock import EtcdLock
from services.update.locksmith.semaphore import Semaphore, Snapshot, semaphore_key
from services.update.locksmithctl.flags import Invocation

if TYPE_CHECKING:
    from services.update.locksmith.locks import Lock

RELEASE_UNIT = Path("/usr/lib/systemd/system/locksmith-release.service")
_MACHINE_LOCK = "services.update.locksmithctl.machine_lock"


def on_machine() -> bool:
    """Return whether this is a machine of the OS, as opposed to any other host."""
    return RELEASE_UNIT.exists()


def choose(call: Invocation, *, own_group: bool = False) -> Lock:
    """Return the lock to act on. As in locksmith, the default group is used if none is given.

    With `own_group`, the group in the machine's settings is used instead of the default group.
    """
    given = call.connection
    group = call.group
    machine_lock: Lock = EtcdLock(Connection())
    if on_machine() and (own_group or not given.endpoints):
        machine_lock = import_module(_MACHINE_LOCK).configured()
    if given.endpoints:
        base = Connection()
    elif isinstance(machine_lock, EtcdLock):
        base = machine_lock.connection
    else:  # a FleetLock server
        return replace(machine_lock, group=group or machine_lock.group)
    if group is None and isinstance(machine_lock, EtcdLock) and machine_lock.group:
        if own_group:
            group = machine_lock.group
        else:
            print(
                f"This is the default group. For this machine's: --group {machine_lock.group}",
                file=sys.stderr,
            )
    target = EtcdLock(overridden(base, given), group or "")
    if "debug" in call.switches:
        print(
            f"{', '.join(target.connection.endpoints)}: {semaphore_key(target.group)}",
            file=sys.stderr,
        )
    return target


def semaphore(call: Invocation) -> EtcdLock:
    """Return the lock for a command that only a lock in etcd supports."""
    target = choose(call)
    if not isinstance(target, EtcdLock):
        raise LockError(
            f"this machine uses a FleetLock server, and that protocol has no {call.command}",
            "ask the server, or give --endpoint for a lock in etcd",
        )
    return target


def warn_if_separate(target: EtcdLock, snapshot: Snapshot) -> Semaphore | None:
    """Return the original locksmith's semaphore, and say so, if etcd keeps it apart."""
    separate = target.separate_semaphore(snapshot)
    if separate is not None:
        held = f"; it is held by {', '.join(separate.holders)}" if separate.holders else ""
        print(f"warning: {http_reads.SEPARATE}{held}", file=sys.stderr)
    return separate
