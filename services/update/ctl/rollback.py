"""`strakectl rollback`, with or without /etc."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager

from services.etcmerge import client as etc
from services.update.ctl.progress import call_agent
from services.update.errors import UpdateError
from services.update.install import attempt
from services.update.machine import disk


def roll_back(*, with_etc: bool) -> tuple[str, str, list[str]]:
    """Stage a rollback. Return the version, the reason, and the lines that report on /etc.

    If an update is staged, it is cancelled instead, and the version is empty.

    Raises:
        StrakeError, OSError: nothing is staged, and /etc is as it was.
    """
    if os.geteuid() != 0:
        raise UpdateError("this command requires root", "run it with sudo")
    # The agent may reboot as soon as it has staged the release, so /etc comes first.
    etc_step = _reverted() if with_etc else _snapshotted()
    with etc_step as lines:
        staged, why = call_agent("Rollback")
    return staged, why, lines


@contextmanager
def _snapshotted() -> Iterator[list[str]]:
    if warning := etc.snapshot("rollback"):
        print(f"warning: {warning}", file=sys.stderr)
    yield []


@contextmanager
def _reverted() -> Iterator[list[str]]:
    host = disk.this_machine()
    release = attempt.previous_release(host)
    if host.next_boot_version == release.version and release.version > host.version:
        raise UpdateError(
            f"the update to {release.version} is staged but has not booted, so it has not changed "
            "/etc",
            "cancel it without --etc",
            command="sudo strakectl rollback",
        )
    with etc.rolled_back(str(release.version)) as lines:
        yield lines
