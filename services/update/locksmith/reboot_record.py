"""The reboot record: a file that says what a machine must undo after a reboot.

It is written before the lock is taken and before the machine is cordoned, so that a power failure
cannot leave either behind unnoticed. `locksmith-release.service` runs as long as the file exists.
"""

from __future__ import annotations

import datetime
import fcntl
import json
import socket
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from services.lib import files
from services.update.locksmith.connection import Connection
from services.update.locksmith.errors import LockError, RebootPostponedError
from services.update.locksmith.etcd_lock import EtcdLock
from services.update.locksmith.fleet_lock import FleetLock
from services.update.locksmith.locks import Lock
from services.update.locksmith.semaphore import Holder
from services.update.machine.status import known_fields

PATH = Path("/var/lib/strake/locksmith/claim.json")
MUTEX = Path("/run/strake/locksmith.lock")


@dataclass(frozen=True, slots=True)
class RebootRecord:
    """One reboot.

    Attributes:
        token: identifies this machine's hold on the lock. See `Holder`.
        boot_id: the boot in which the reboot was prepared.
        running: the release that was running then.
        version: the release to reboot into, or empty if the reboot is not for an update.
        member: whether the machine's etcd member was running.
        cordoned: whether the machine was cordoned in fleet for this reboot.
        earlier: the record of an earlier reboot that had not been released yet.
    """

    machine: str
    token: str
    boot_id: str
    running: str
    version: str = ""
    lock: Lock | None = None
    member: bool = False
    cordoned: bool = False
    earlier: RebootRecord | None = None

    def holder(self, state: str = "") -> Holder:
        """Return the machine as a holder of the lock."""
        now = datetime.datetime.now(datetime.UTC)
        return Holder(self.machine, socket.gethostname(), now, state, self.token, 0, self.version)


def load() -> RebootRecord | None:
    """Return the record, if there is one. Raises LockError."""
    try:
        return _record(json.loads(PATH.read_bytes()))
    except FileNotFoundError:
        return None
    except (OSError, ValueError, KeyError, TypeError, AttributeError) as error:
        raise LockError(
            f"{PATH} cannot be read: {error}",
            "delete it, then run `locksmithctl unlock` and `fleetctl uncordon` if necessary",
        ) from error


def save(record: RebootRecord | None) -> None:
    """Write the record durably, or delete it. Only root can read it: it may contain a password.

    Raises:
        RebootPostponedError: the file cannot be written, for example because the disk is full.
    """
    try:
        if record is not None:
            PATH.parent.mkdir(parents=True, exist_ok=True)
            files.sync_directory(PATH.parent.parent)
            files.write(PATH, json.dumps(asdict(record), indent=1).encode(), mode=0o600)
        elif PATH.exists():
            PATH.unlink()
            files.sync_directory(PATH.parent)
    except OSError as error:
        raise RebootPostponedError(
            f"{PATH} cannot be written: {error.strerror}", "check the free space", command="df /var"
        ) from error


@contextmanager
def exclusive(*, wait: bool) -> Iterator[bool]:
    """Keep other processes from using the record. Yield False if another one is using it."""
    MUTEX.parent.mkdir(parents=True, exist_ok=True)
    MUTEX.touch(0o600)
    with MUTEX.open("rb") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | (0 if wait else fcntl.LOCK_NB))
        except BlockingIOError:
            yield False
        else:
            yield True


def _record(document: Mapping[str, Any]) -> RebootRecord:
    lock = document.get("lock")
    earlier = document.get("earlier")
    known = known_fields(RebootRecord, document)
    known |= {"lock": lock and _lock(lock), "earlier": earlier and _record(earlier)}
    return RebootRecord(**known)


def _lock(document: Mapping[str, Any]) -> Lock:
    if "url" in document:
        return FleetLock(**known_fields(FleetLock, document))
    connection = known_fields(Connection, document["connection"])
    connection["endpoints"] = tuple(connection["endpoints"])
    return EtcdLock(Connection(**connection), document["group"])
