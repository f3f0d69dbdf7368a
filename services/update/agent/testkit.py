"""An in-memory `Installer` for tests. It downloads nothing."""

from __future__ import annotations

import datetime
from dataclasses import dataclass, field

from services.lib.release.version import Version, parse_version
from services.update.errors import UpdateError
from services.update.install.preview import Preview
from services.update.install.request import Outcome, UpdateRequest
from services.update.machine.status import Operation, Report, Result
from services.update.repository.first_channel import FirstChannel

ONE, TWO, THREE = map(parse_version, ("324.0.0", "325.0.0", "326.0.0"))
NOW = datetime.datetime(2026, 12, 21, 8, 0, tzinfo=datetime.UTC)


@dataclass(slots=True)
class FakeMachine:
    """A fake `Installer`.

    `offered` is the channel's newest version, and also serves as the version in the inactive slot.
    If `error` is set, the next `attempt` or `preview` raises it and clears it. `requests` records
    the version and the channel that each `attempt` was asked for.
    """

    running: Version = ONE
    offered: Version = ONE
    next_boot_version: Version | None = None
    boot_unconfirmed: bool = False
    error: Exception | None = None
    requests: list[tuple[Version | None, str]] = field(default_factory=list)
    is_development: bool = False

    def boot_result(self, version: Version) -> Result:
        """Return what became of a version that was staged earlier, and is not running.

        If it is still `next_boot_version`, it was never booted, which is DROPPED. Any other version
        is assumed to have booted and rolled back, which is FAILED.
        """
        return Result.DROPPED if version == self.next_boot_version else Result.FAILED

    def first_channel(self, request: UpdateRequest) -> FirstChannel:
        """Keep the request's channel, as if the running release had never been promoted."""
        return FirstChannel(request.channel)

    def attempt(self, request: UpdateRequest) -> Outcome:
        """Stage the requested, pinned, granted or offered version."""
        requested = request.version
        state = request.state
        report = request.report
        self.requests.append((requested, request.channel))
        self._begin(report)
        newest = request.grant.version if request.grant else max(self.offered, self.running)
        version = requested or state.pin or newest or self.running
        if requested == self.running:  # Asking for the running version cancels a staged update.
            self.next_boot_version = None
        if version == self.running:
            return Outcome(None, f"{version} is running")
        # The download has a step that is too small to change the percentage: 0.25 to 0.255.
        for done in (0.25, 0.255, 1.0):
            report(Operation.DOWNLOADING, done, str(version), 5)
        self.next_boot_version = version
        return Outcome(version, f"{version} is the newest", size=5)

    def preview(self, request: UpdateRequest) -> Preview:
        """Describe what `attempt` would install."""
        self._begin(request.report)
        version = request.version or request.state.pin or self.offered
        return Preview(version, f"{version} is the newest", 5)

    def _begin(self, report: Report) -> None:
        report(Operation.CHECKING_FOR_UPDATE)
        if self.error is not None:
            error, self.error = self.error, None
            raise error

    def roll_back(self) -> Outcome:
        """Stage a rollback, treating `offered` as the version in the inactive slot."""
        if self.offered == self.running:
            raise UpdateError("the inactive slot is empty", "install something first")
        self.next_boot_version = self.offered
        return Outcome(self.offered, f"{self.offered} is in the inactive slot")

    def cancel_staged(self) -> None:
        """Cancel the staged version."""
        self.next_boot_version = None

    def reboot(self, *, healthy: bool = True) -> None:
        """Simulate a reboot into the staged version, or a rollback if it is not `healthy`."""
        if self.next_boot_version is not None and healthy:
            self.running, self.offered = self.next_boot_version, self.running
        self.next_boot_version = None
