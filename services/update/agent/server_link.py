"""The conversation with the update server during one operation of the engine.

Events go into the outbox in `server_state` first, and leave it when the server has acknowledged
them, so they survive a reboot and an outage. `follower` decides what to do with the responses.
"""

from __future__ import annotations

import os
import random
import uuid
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from services.lib import omaha
from services.lib.errors import StrakeError
from services.lib.omaha import Event, EventKind, Reason
from services.lib.release import flavors
from services.lib.release.version import Version, parse_version
from services.lib.runtime.retry import Backoff
from services.lib.systemd import machine_id as machine_ids
from services.lib.text import textfile
from services.update.agent import reporting, server_state
from services.update.machine.status import State, StateError
from services.update.settings import Settings, parse, portable

MIN_INTERVAL_S = 5
TIMER_INTERVAL_S = 40 * 60
"""The interval of update-engine.timer. A server can only shorten it."""
_REBOOT_INTERVAL_S = 30
"""Each check restarts the reboot's timer, so checks must leave it the time to fire."""
_RETRY_S = 60
_JITTER = 0.1
_OEM_RELEASE = Path("/etc/oem-release")


def _exchange(settings: Settings, url: str, request: omaha.Request) -> omaha.AppResponse:
    """Import the client lazily, so that status queries do not load TLS."""
    from services.update.agent.omaha_client import exchange

    return exchange(settings, url, request)


def _oem() -> str:
    """Return the OEM's ID, which the `coreos.oem` section of a cloud-config sets, or ""."""
    try:
        return parse(textfile.read(_OEM_RELEASE)).get("ID", "")
    except StrakeError:
        return ""


@dataclass(frozen=True, slots=True)
class ServerAccess:
    """What a link needs of the machine.

    Attributes:
        schedule_check: starts a periodic check after some seconds. With 0, it cancels that.
        own_wait: returns why the machine itself delays its reboot, or "".
    """

    schedule_check: Callable[[float], None] = lambda _: None
    own_wait: Callable[[], str] = lambda: ""
    machine_id: Callable[[], str] = machine_ids.read
    exchange: Callable[[Settings, str, omaha.Request], omaha.AppResponse] = _exchange
    make_portable: Callable[[Settings, str], str] = portable.rewrite


class ServerLink:
    """A machine's link to its update server."""

    def __init__(
        self,
        access: ServerAccess,
        settings: Settings,
        channel: str,
        running: Version,
        boot_id: str,
        path: Path,
    ) -> None:
        self.running = running
        self.server_state = server_state.load(path)
        self._saved = self.server_state
        self._access = access
        self._settings = settings
        self._channel = channel
        self._boot_id = boot_id
        self._path = path
        self._unreachable = False

    def remember(self, **fields: Any) -> None:
        """Change the server state. A full disk must not stop updates and reports."""
        self.server_state = replace(self.server_state, **fields)
        with suppress(StateError):
            self.save()

    def take_over(self) -> None:
        """Note that the owner has chosen what boots next, so the update server cannot hold it."""
        self.remember(granted="", waiting=None)

    def save(self) -> None:
        """Write the server state if it has changed. Raises StateError."""
        if self.server_state != self._saved:
            server_state.save(self.server_state, self._path)
            self._saved = self.server_state

    def queue(self, event: Event | None, **fields: Any) -> None:
        """Put an event into the outbox, and change other `fields` in the same write."""
        outbox = self.server_state.outbox
        if event is not None:
            previous = event.previous_version or str(self.running)
            outbox += (replace(event, previous_version=previous, id=uuid.uuid4().hex),)
        self.remember(outbox=outbox[-server_state.MAX_OUTBOX :], **fields)

    def observe(self, state: State) -> None:
        """Queue the events for what was staged, booted or cancelled since the last call."""
        last_seen = self.server_state.staged
        staged = str(state.staged or "")
        if last_seen and last_seen != staged:
            was_granted = last_seen == self.server_state.granted
            event = reporting.result_event(state, last_seen, granted=was_granted)
            still_granted = "" if was_granted else self.server_state.granted
            self.queue(event, staged="", granted=still_granted, held=False)
        if staged and last_seen != staged:
            is_granted = self.server_state.has_granted(state)
            self.queue(Event.of(EventKind.INSTALLED, staged) if is_granted else None, staged=staged)

    def ask(
        self, state: State, *, on_demand: bool = False, dry_run: bool = False, own_wait: str = ""
    ) -> omaha.UpdateCheck:
        """Send an update check with the pending events. Raises StrakeError."""
        app = replace(self._describe(state, own_wait), update_check=True, dry_run=dry_run)
        if dry_run:
            return (
                self._send(replace(app, events=()), on_demand).update_check or omaha.UpdateCheck()
            )
        try:
            answer = self._send(app, on_demand).update_check or omaha.UpdateCheck()
        except StrakeError:
            why = "the machine does not update or reboot until the update server answers"
            self.remember(waiting=Reason("unreachable", why))
            raise
        oldest = min(self.running, self._oldest_client() or self.running)
        self.remember(outbox=(), poll_interval_s=answer.poll_interval_s, oldest_client=str(oldest))
        return answer

    def flush(self, state: State, own_wait: str = "") -> None:
        """Try to deliver the outbox and the reason for a wait. Events that fail stay queued."""
        if (self.server_state.outbox or own_wait) and not self._unreachable:
            with suppress(StrakeError):
                self._send(self._describe(state, own_wait), on_demand=False)
                self.remember(outbox=())

    def own_wait(self, state: State) -> str:
        """Return why the machine itself delays a reboot that the server would allow."""
        waits = state.staged is not None and self.server_state.reason_not_to_reboot(state) is None
        return self._access.own_wait() if waits else ""

    def finish(self, state: State, *, rebooting: bool = False) -> None:
        """Report the result of the operation, and arrange the next check."""
        self.observe(state)
        awaits_granted_reboot = not rebooting and self.server_state.has_granted(state)
        own_wait = self.own_wait(state) if awaits_granted_reboot else ""
        is_held = bool(own_wait)
        # The server gets one HELD event when the machine begins to delay the reboot itself.
        if is_held != self.server_state.held:
            event = Event.of(EventKind.HELD, self.server_state.granted, message=own_wait)
            self.queue(event if is_held else None, held=is_held)
        if self.server_state.outbox:
            self.flush(state, own_wait)
        self._access.schedule_check(self._next_check_s(state))

    def prepare_for(self, older: Version) -> str:
        """Keep the settings usable by an older release. Return a sentence for the owner, or ""."""
        # Only a release that has talked to the server here, or a later one, is known to be able to.
        can_use_server = older >= (self._oldest_client() or self.running)
        return "" if can_use_server else self._access.make_portable(self._settings, self._channel)

    def _oldest_client(self) -> Version | None:
        stored = self.server_state.oldest_client
        return parse_version(stored) if stored else None

    def _next_check_s(self, state: State) -> float:
        """Return the time until the next check, or 0 if the regular timer is soon enough."""
        asked = self.server_state.poll_interval_s
        seconds: float = max(asked, MIN_INTERVAL_S) if asked else TIMER_INTERVAL_S
        if self._unreachable:
            backoff = Backoff(first=min(seconds, _RETRY_S), longest=max(seconds, _RETRY_S))
            seconds = backoff.delay(state.errors)
        if state.retry_after and state.last_error:
            seconds = max(seconds, (state.retry_after - state.last_error.time).total_seconds())
        if state.staged is not None and self.server_state.reason_not_to_reboot(state) is None:
            seconds = max(seconds, _REBOOT_INTERVAL_S)
        seconds = max(seconds, self._settings.check_interval_s)
        return 0 if seconds >= TIMER_INTERVAL_S else seconds * random.uniform(1, 1 + _JITTER)

    def _describe(self, state: State, own_wait: str) -> omaha.AppRequest:
        values = self._settings.values
        staged = self.server_state.staged
        owners_choice = state.pin or ("" if staged == self.server_state.granted else staged)
        return omaha.AppRequest(
            app_id=f"{{{omaha.OS_APP_ID}}}",
            version=str(self.running),
            track=self._settings.group or self._channel,
            machine_id=self._access.machine_id(),
            boot_id=self._boot_id,
            alias=values.get("MACHINE_ALIAS") or os.uname().nodename,
            oem=_oem(),
            board=f"{os.uname().machine}-{flavors.running()}",
            ping=True,
            events=self.server_state.outbox,
            zone=values.get("MACHINE_ZONE", ""),
            channel=self._channel,
            staged_version=staged,
            pinned_version=str(owners_choice),
            failed_versions=tuple(map(str, sorted(state.failed)[-server_state.MAX_OUTBOX :])),
            wait_reason=own_wait,
        )

    def _send(self, app: omaha.AppRequest, on_demand: bool) -> omaha.AppResponse:
        updater = f"update-engine-{self.running}"
        request = omaha.Request((app,), on_demand, updater, "linux", os.uname().machine)
        url = self._settings.update_server_url(self._channel)
        try:
            return self._access.exchange(self._settings, url, request)
        except StrakeError:
            self._unreachable = True
            raise
