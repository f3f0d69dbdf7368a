"""What the agent tells its update server about results and errors. This module does no I/O."""

from __future__ import annotations

import errno

from services.lib.errors import StrakeError
from services.lib.omaha import ErrorCode, Event, EventKind
from services.update import errors
from services.update.machine.status import Result, State


def result_event(state: State, version: str, *, granted: bool) -> Event | None:
    """Return the event for a version that is no longer staged, if the server has to know."""
    entry = next((each for each in state.history[::-1] if str(each.version) == version), None)
    previous = str(entry.previous) if entry else ""

    def deferred(why: str) -> Event | None:
        event = Event.of(EventKind.DEFERRED, version, previous_version=previous, message=why)
        return event if granted else None

    if entry is None or entry.result is Result.DROPPED:
        passed_over = entry is not None and entry.passed_over
        return deferred("the machine booted without trying it" if passed_over else "cancelled")
    if entry.retry_at:
        return deferred(f"{entry.cause}, but also on {previous}; {version} is tried again later")
    if entry.result is Result.FAILED:
        why = entry.cause or f"{version} did not boot or failed its health checks"
        return Event.of(EventKind.ROLLED_BACK, version, previous_version=previous, message=why)
    if entry.previous in state.failed:  # `strakectl rollback` marks the release that it leaves.
        why = f"the machine's owner rolled back from {previous}"
        return Event.of(EventKind.ROLLED_BACK, previous, previous_version=version, message=why)
    return Event.of(EventKind.COMPLETE, version, previous_version=previous)


def error_code(error: StrakeError | OSError) -> ErrorCode:
    """Return the Omaha error code for a failed installation."""
    # Status queries import this module, and should not load the TUF client.
    from services.lib.trust import errors as trust
    from services.update.extensions.follow import UpdateHeldBackError

    codes = (
        (errors.NoSpaceError, ErrorCode.NO_SPACE),
        (errors.IntegrityError | trust.MismatchError, ErrorCode.PAYLOAD_HASH_MISMATCH),
        (errors.NotOfferedError | trust.NotFoundError, ErrorCode.NOT_SIGNED),
        (errors.UnsupportedError, ErrorCode.UNSUPPORTED),
        (UpdateHeldBackError, ErrorCode.HELD_BY_EXTENSION),
        (trust.UnreachableError | trust.SlowDownloadError, ErrorCode.DOWNLOAD_TRANSFER),
        (trust.TrustError, ErrorCode.METADATA_SIGNATURE),
    )
    if isinstance(error, OSError):
        full = error.errno in (errno.ENOSPC, errno.EDQUOT)
        return ErrorCode.NO_SPACE if full else ErrorCode.DOWNLOAD_WRITE
    return next((code for kind, code in codes if isinstance(error, kind)), ErrorCode.ERROR)
