"""What the update agent's engine, which decides when to update, needs of an installer."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

from services.lib.release.version import Version
from services.update.install.request import Outcome, UpdateRequest
from services.update.machine.status import Result
from services.update.repository.first_channel import FirstChannel

if TYPE_CHECKING:  # It loads TUF, which status queries do not need.
    from services.update.install.preview import Preview


class Installer(Protocol):
    """The operations that change the disk. `services.update.agent.installer` implements them."""

    @property
    def running(self) -> Version: ...
    @property
    def is_development(self) -> bool:
        """Whether the machine runs a development image instead of a published release."""

    @property
    def boot_unconfirmed(self) -> bool:
        """Whether the running version has not been marked good yet."""

    @property
    def next_boot_version(self) -> Version | None:
        """The version in the inactive slot, if it boots next."""

    def boot_result(self, version: Version) -> Result:
        """Return what became of a version that was staged in an earlier boot."""

    def first_channel(self, request: UpdateRequest) -> FirstChannel:
        """Choose the channel that a new machine follows.

        `request.channel` is the channel that the machine's image names. If the running release has
        been promoted since, for example from alpha to stable, the result is stable.
        """

    def attempt(self, request: UpdateRequest) -> Outcome:
        """Check for an update and stage it, or return to a release that is on the machine."""

    def preview(self, request: UpdateRequest) -> Preview:
        """Describe what `attempt` would do."""

    def roll_back(self) -> Outcome:
        """Make the inactive slot boot next."""

    def cancel_staged(self) -> None:
        """Cancel a staged update or rollback, so that the running release boots next."""
