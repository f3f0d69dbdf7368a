"""The engine's `Installer` for a real disk and repository."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from services.lib import trust
from services.lib.version import Version
from services.update.agent import attempt, machine, slots, sources
from services.update.agent.attempt import Repository
from services.update.agent.engine import Outcome
from services.update.agent.preview import Preview
from services.update.agent.request import UpdateRequest
from services.update.agent.status import Result
from services.update.extensions.host import Host


@dataclass(frozen=True, slots=True)
class ThisMachine:
    """An `Installer` for a machine with A/B slots. The `extensions` of a host follow updates."""

    machine: machine.Machine
    repository: Callable[[trust.Source], Repository] = Repository
    extensions: Host | None = None

    @property
    def running(self) -> Version:
        """The running version."""
        return self.machine.version

    @property
    def boot_unconfirmed(self) -> bool:
        """Whether the running version has not been marked good yet."""
        return self.machine.boot_unconfirmed

    @property
    def next_boot_version(self) -> Version | None:
        """The version in the inactive slot, if it boots next."""
        return self.machine.next_boot_version

    def boot_result(self, version: Version) -> Result:
        """Return what became of a version that was staged in an earlier boot."""
        return slots.boot_result(self.machine.read_disk_state().entries, version)

    def attempt(self, request: UpdateRequest) -> Outcome:
        """Check for an update and stage it."""
        return attempt.attempt(self.machine, request, self._repository(request), self.extensions)

    def preview(self, request: UpdateRequest) -> Preview:
        """Describe what `attempt` would do."""
        return attempt.preview(self.machine, request, self._repository(request), self.extensions)

    def _repository(self, request: UpdateRequest) -> Repository:
        return self.repository(sources.source(request.settings, request.channel, request.origin))

    def roll_back(self) -> Outcome:
        """Make the inactive slot boot next."""
        return attempt.roll_back(self.machine, self.extensions)

    def cancel_staged(self) -> None:
        """Cancel a staged update or rollback, so that the running release boots next."""
        attempt.cancel_staged(self.machine)


def this_machine() -> ThisMachine:
    """Return the installer for the local machine. Raises UnsupportedError."""
    return ThisMachine(machine.this_machine(), extensions=Host())
