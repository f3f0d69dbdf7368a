"""The `status` command."""

from __future__ import annotations

import contextlib

from services.update.locksmith import http_reads
from services.update.locksmith.errors import LockError
from services.update.locksmith.semaphore import semaphore_key
from services.update.locksmithctl import output, target_lock
from services.update.locksmithctl.flags import Invocation
from services.update.locksmithctl.output import Result
from services.update.machine.boot import utc_now


def status(call: Invocation) -> Result:
    """Show the semaphore and its holders."""
    lock = target_lock.semaphore(call)
    snapshot = http_reads.read(lock.connection) or lock.read()
    now = utc_now()
    target_lock.warn_if_separate(lock, snapshot)
    if semaphore_key(lock.group) not in snapshot.values:
        with contextlib.suppress(LockError):  # A user who may only read gets the same status.
            lock.initialize()
    return output.as_json(snapshot, lock.group, now), output.as_text(snapshot, lock.group, now)
