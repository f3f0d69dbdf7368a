"""The behavior of one simulated machine. This module does no I/O.

The events have Omaha's names: `DEFERRED` declines or cancels an update, and `HELD` delays a reboot.
"""

from __future__ import annotations

import hashlib
import random
import uuid
from collections.abc import Generator
from dataclasses import dataclass

from services.lib import omaha
from services.lib.omaha import AppRequest, ErrorCode, Event, EventKind, UpdateCheck

_ID_PREFIX = "deadbeef"
"""Marks simulated machines, as in CoreOS's updateservicectl."""
_ERRORS = (
    (ErrorCode.DOWNLOAD_TRANSFER, "the connection was reset"),
    (ErrorCode.PAYLOAD_HASH_MISMATCH, "the download does not match the signed release"),
    (ErrorCode.NO_SPACE, "/var has no space for the download"),
)

Life = Generator[AppRequest | float, UpdateCheck | None]
"""Yields a request, and receives the answer to its update check, or yields seconds to sleep."""


@dataclass(frozen=True, slots=True)
class Behavior:
    """What all machines of a simulation have in common.

    Attributes:
        version: the version that they start with.
        error_percent: the chance that a download fails.
        pings: the number of pings, a second apart, between an installation and its reboot.
        bad_versions: versions that are rolled back after the reboot.
        silent_versions: versions that a machine never comes back from.
        seed: selects the machine IDs and the random events.
    """

    group: str
    app_id: str = omaha.OS_APP_ID
    version: str = "0.0.0"
    oem: str = "fakeclient"
    zones: tuple[str, ...] = ()
    min_sleep_s: float = 1
    max_sleep_s: float = 10
    error_percent: float = 1
    pings: int = 0
    bad_versions: frozenset[str] = frozenset()
    silent_versions: frozenset[str] = frozenset()
    seed: int = 0


class SimulatedMachine:
    """A machine that checks, installs, asks again, reboots and reports.

    Attributes:
        staged: the version that waits for a reboot.
        reason: why the server last told the machine to wait.
    """

    def __init__(self, behavior: Behavior, number: int) -> None:
        name = f"{behavior.seed} {behavior.app_id} {behavior.group} {number}"
        self.id = _ID_PREFIX + hashlib.sha256(name.encode()).hexdigest()[:24]
        self.version = behavior.version
        self.staged = ""
        self.failed: set[str] = set()
        self.reason: omaha.Reason | None = None
        self._behavior = behavior
        self._alias = f"{behavior.group}-{number + 1:04}"
        self._zone = behavior.zones[number % len(behavior.zones)] if behavior.zones else ""
        self._random = random.Random(self.id)
        self._boot_id = str(uuid.uuid4())
        self._used_order = ""

    def live(self) -> Life:
        """Run until the machine boots a version that silences it."""
        yield self._random.uniform(0, self._behavior.min_sleep_s)
        while True:
            answer = (yield self._request(check=True)) or UpdateCheck()
            self.reason = answer.reason
            if self.staged and answer.version != self.staged:
                yield self._cancel()
            if self.staged and not answer.hold_reboot:
                if self.staged in self._behavior.silent_versions:
                    self.staged = ""
                    return
                yield from self._reboot()
            elif answer.version not in ("", self.version, self.staged):
                yield from self._install(answer)
                if self.staged and not answer.hold_reboot:
                    continue  # Ask again at once, and reboot if the server still allows it.
            yield self._pause(answer.poll_interval_s)

    def _cancel(self) -> AppRequest:
        cancelled = self.staged
        self.staged = ""
        return self._report(EventKind.DEFERRED, cancelled, "the update was cancelled")

    def _install(self, offer: UpdateCheck) -> Life:
        version = offer.version
        # A version that was rolled back is tried once more for each order or retry by an operator.
        has_new_order = offer.order not in ("", self._used_order)
        if version in self.failed and not has_new_order:
            why = f"{version} was rolled back on this machine"
            yield self._report(EventKind.DEFERRED, version, why)
            return
        yield self._report(EventKind.DOWNLOADING, version)
        yield self._pause() / 2
        if self._random.uniform(0, 100) < self._behavior.error_percent:
            code, message = self._random.choice(_ERRORS)
            yield self._report(EventKind.ERROR, version, message, code)
            return
        yield self._report(EventKind.DOWNLOADED, version)
        self.staged = version
        self._used_order = offer.order
        self.failed.discard(version)
        yield self._report(EventKind.INSTALLED, version)
        for _ in range(self._behavior.pings):
            yield self._report(EventKind.HELD, version, "the machine delays its reboot")
            yield 1.0

    def _reboot(self) -> Life:
        yield self._pause() / 2
        previous = self.version
        version = self.staged
        self.staged = ""
        self._boot_id = str(uuid.uuid4())
        if version in self._behavior.bad_versions:
            self.failed.add(version)
            why = f"{version} did not boot or failed its health checks"
            yield self._report(EventKind.ROLLED_BACK, version, why)
        else:
            self.version = version
            yield self._report(EventKind.COMPLETE, version, previous=previous)

    def _pause(self, poll_interval_s: int = 0) -> float:
        """Return a random time between two checks, at most the server's interval if it set one."""
        seconds = self._random.uniform(self._behavior.min_sleep_s, self._behavior.max_sleep_s)
        return min(seconds, poll_interval_s) if poll_interval_s else seconds

    def _report(
        self, kind: EventKind, version: str, message: str = "", code: int = 0, previous: str = ""
    ) -> AppRequest:
        event = Event.of(
            kind,
            version,
            previous_version=previous or self.version,
            error_code=code,
            message=message,
            id=uuid.uuid4().hex,
        )
        return self._request(event)

    def _request(self, *events: Event, check: bool = False) -> AppRequest:
        return AppRequest(
            self._behavior.app_id,
            self.version,
            self._behavior.group,
            self.id,
            self._boot_id,
            self._alias,
            oem=self._behavior.oem,
            ping=True,
            update_check=check,
            events=events,
            zone=self._zone,
            staged_version=self.staged,
            failed_versions=tuple(sorted(self.failed)),
        )
