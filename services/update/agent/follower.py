"""Follow the update server's answers: install, wait, hold the reboot, or cancel a staged update.

The server only names a version. The installer takes it from the channel's signed metadata, and
ignores the URLs and hashes in the answer.

A `Grant` is the version that the machine may install, if any, with the reason. An *order* is an
operator's demand for a version. It is *spent* once it has been staged.
"""

from __future__ import annotations

import datetime
from contextlib import suppress
from dataclasses import replace

from services.lib.errors import StrakeError
from services.lib.omaha import Event, EventKind, Reason, UpdateCheck
from services.lib.release.version import Version, VersionError, parse_version
from services.lib.runtime.retry import Backoff
from services.update.agent import reporting
from services.update.agent.installer_protocol import Installer
from services.update.agent.server_link import ServerLink
from services.update.agent.server_state import FailedInstall
from services.update.errors import NotOfferedError
from services.update.install.choice import Grant
from services.update.install.request import Outcome, UpdateRequest
from services.update.machine.status import Operation, Report, State

UP_TO_DATE = "up-to-date"
"""The reason code of a machine that has nothing to wait for."""

_HALTED = ("stopped", "cancelled", "floor")
"""The reason codes of a version, or its barrier, that the machine's group has halted."""
_BACKOFF = Backoff(5 * 60, 4 * 3600)


def attempt(
    link: ServerLink,
    installer: Installer,
    request: UpdateRequest,
    now: datetime.datetime,
    *,
    periodic: bool,
) -> Outcome:
    """Let the update server choose, unless the owner has chosen."""
    state = request.state
    if request.version is not None or request.origin.location:
        outcome = installer.attempt(request)
        link.take_over()
        return outcome
    if installer.boot_unconfirmed:
        why = f"{installer.running} is not marked good yet: the update server is asked after that"
        return Outcome(None, why, checked=False)
    if not _is_owners_choice(request, link):
        return _follow(link, installer, request, now, periodic=periodic)
    # From here on, the owner has pinned or staged a version.
    if _moves_to_pin(request, link):
        if halt := _halt(link.ask(state, on_demand=not periodic)):
            link.remember(waiting=halt)
            return Outcome(None, halt.text)
    else:
        with suppress(StrakeError):  # The server only gets to know about the machine.
            link.ask(state, on_demand=not periodic, own_wait=link.own_wait(state))
    link.take_over()
    if state.pin is None:  # An empty grant keeps the channel from replacing the staged version.
        request = replace(request, grant=Grant(None, f"{state.staged} is staged"))
    return installer.attempt(request)


def for_preview(link: ServerLink, request: UpdateRequest) -> UpdateRequest:
    """Return the request with the server's decision, from a check that changes nothing."""
    if _moves_to_pin(request, link):
        halt = _halt(link.ask(request.state, on_demand=True, dry_run=True))
        if halt is None:
            return request
        return replace(
            request, state=replace(request.state, pin=None), grant=Grant(None, halt.text)
        )
    if _is_owners_choice(request, link):
        return request
    answer = link.ask(request.state, on_demand=True, dry_run=True)
    return replace(request, grant=grant(answer, link.running, link.server_state.spent_order))


def _is_owners_choice(request: UpdateRequest, link: ServerLink) -> bool:
    """Return whether the owner has asked for, pinned or staged a version."""
    state = request.state
    has_staged_own = state.staged is not None and not link.server_state.has_granted(state)
    return bool(request.version or request.origin.location or state.pin or has_staged_own)


def _moves_to_pin(request: UpdateRequest, link: ServerLink) -> bool:
    """Return whether only a pin, and no command of the owner, asks for an installation."""
    is_commanded = request.version or request.origin.location
    return not is_commanded and request.state.pin not in (None, link.running, request.state.staged)


def _halt(answer: UpdateCheck) -> Reason | None:
    """Return the only kind of refusal that a pin does not override."""
    return answer.reason if answer.reason and answer.reason.code in _HALTED else None


def grant(answer: UpdateCheck, running: Version, spent_order: str) -> Grant:
    """Translate the server's answer.

    Raises:
        NotOfferedError: the answer names something that cannot be a release.
    """
    if answer.version in ("", str(running)):
        return Grant(None, _refusal(answer).text)
    try:
        version = parse_version(answer.version)
    except VersionError as error:
        raise NotOfferedError(
            f"the update server offers {answer.version}: not a release"
        ) from error
    if version < running and not answer.downgrade:
        return Grant(None, f"the update server offers the older {version} without a downgrade")
    why = f"the update server {'ordered' if answer.order else 'offers'} {version}"
    is_new_order = answer.order not in ("", spent_order)
    return Grant(version, why, ordered=bool(answer.order), retry=is_new_order)


def _follow(
    link: ServerLink,
    installer: Installer,
    request: UpdateRequest,
    now: datetime.datetime,
    *,
    periodic: bool,
) -> Outcome:
    """Ask the server, and stage the version that it grants. Raises StrakeError or OSError."""
    state = request.state
    request.report(Operation.CHECKING_FOR_UPDATE)
    answer = link.ask(state, on_demand=not periodic, own_wait=link.own_wait(state))
    _apply_to_staged(link, installer, state, answer)
    if not answer.version:
        return Outcome(None, _refusal(answer).text)
    backoff = link.server_state.backoff
    if backoff and (backoff.version, backoff.order) != (answer.version, answer.order):
        backoff = None  # It was for another offer.
    # A longer wait than any backoff means that the clock has changed, so it is ignored.
    if periodic and backoff and 0 < backoff.until - now.timestamp() <= _BACKOFF.longest:
        return _decline(link, installer, answer, _postponed(backoff))
    try:
        granted = grant(answer, link.running, link.server_state.spent_order)
        if granted.version is None:
            return _decline(link, installer, answer, granted.why)
        report = _progress(link, state, request.report, answer.version)
        outcome = installer.attempt(replace(request, grant=granted, report=report))
    except (StrakeError, OSError) as error:
        attempts = backoff.attempts + 1 if backoff else 1
        _record_failure(link, answer, error, now, attempts)
        raise
    link.remember(backoff=None)
    if outcome.staged is None or str(outcome.staged) != link.server_state.granted:
        return replace(_decline(link, installer, answer, outcome.why), awaited=outcome.awaited)
    link.remember(spent_order=answer.order or link.server_state.spent_order)
    hold = link.server_state.waiting
    why = f"{outcome.why}; the reboot waits: {hold.text}" if hold else outcome.why
    return Outcome(outcome.staged, why, outcome.size)


def confirm(link: ServerLink, installer: Installer, state: State) -> str:
    """Ask the server just before the reboot. Return why it must not happen, or ""."""
    _apply_to_staged(link, installer, state, link.ask(state))
    if link.server_state.waiting is not None:
        return link.server_state.waiting.text
    if not link.server_state.has_granted(state):
        return "the update server no longer offers the update"
    return ""


def _apply_to_staged(
    link: ServerLink, installer: Installer, state: State, answer: UpdateCheck
) -> None:
    """Record the reason for a wait, and cancel a staged update that is no longer granted.

    The slot keeps its content, but no reboot starts it, not even an unplanned one.
    """
    waiting = None if answer.version else _refusal(answer)
    if answer.version and answer.hold_reboot:
        waiting = answer.reason or Reason("held", "the update server holds the reboot")
    if waiting and waiting.code == UP_TO_DATE:
        waiting = None
    link.remember(waiting=waiting)
    if link.server_state.has_granted(state) and answer.version != link.server_state.offered:
        installer.cancel_staged()
        link.queue(
            Event.of(
                EventKind.DEFERRED, link.server_state.granted, message="cancelled before the reboot"
            ),
            staged="",
            granted="",
            held=False,
        )


def _progress(link: ServerLink, state: State, inner: Report, offered: str) -> Report:
    """Return a callback that also reports the start and the end of the download to the server."""
    sent: set[EventKind] = set()

    def report(
        operation: Operation, progress: float = 0.0, version: str = "", size: int = 0
    ) -> None:
        inner(operation, progress, version, size)
        is_downloaded = operation in (Operation.FINALIZING, Operation.UPDATED_NEED_REBOOT)
        # The first event is always DOWNLOADING.
        kind = EventKind.DOWNLOADED if is_downloaded and sent else EventKind.DOWNLOADING
        if version and kind not in sent:
            sent.add(kind)
            link.queue(Event.of(kind, version), granted=version, offered=offered)
            link.save()  # Without this record, the reboot would not wait for the server.
            link.flush(state)

    return report


def _decline(link: ServerLink, installer: Installer, answer: UpdateCheck, why: str) -> Outcome:
    """Tell the server why its offer is not installed, unless a granted version boots next."""
    if str(installer.next_boot_version) != link.server_state.granted:
        event = Event.of(EventKind.DEFERRED, answer.version, message=why)
        link.queue(event, waiting=Reason("declined", why))
    return Outcome(None, why)


def _record_failure(
    link: ServerLink,
    answer: UpdateCheck,
    error: StrakeError | OSError,
    now: datetime.datetime,
    attempts: int,
) -> None:
    if link.server_state.staged:
        return  # The update is installed. Only a later look at the repository has failed.
    message = error.message if isinstance(error, StrakeError) else str(error)
    until = now.timestamp() + _BACKOFF.delay(attempts)
    backoff = FailedInstall(answer.version, answer.order, message, attempts, until)
    code = reporting.error_code(error)
    event = Event.of(EventKind.ERROR, answer.version, error_code=code, message=message)
    link.queue(event, backoff=backoff, waiting=Reason("failed", _postponed(backoff)))


def _postponed(backoff: FailedInstall) -> str:
    until = datetime.datetime.fromtimestamp(backoff.until, datetime.UTC)
    return (
        f"{backoff.version} is not tried again before {until:%Y-%m-%d %H:%M} UTC,"
        f" because its installation failed: {backoff.message}"
    )


def _refusal(answer: UpdateCheck) -> Reason:
    return answer.reason or Reason(UP_TO_DATE, "the update server offers no update")
