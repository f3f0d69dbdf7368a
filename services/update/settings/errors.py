"""What a faulty setting leads to. It is never ignored."""

from __future__ import annotations

from dataclasses import dataclass

from services.lib.errors import StrakeError
from services.update.errors import UpdateError

UPDATE_CONF = "/etc/coreos/update.conf"
"""The owner's settings, to which most hints point."""


class SettingsError(UpdateError):
    """A setting is invalid or disables updates. The message names the key."""


@dataclass(frozen=True, slots=True)
class RebootRestriction:
    """A reason not to reboot automatically. With `stops_updates`, periodic checks stop as well.

    An owner can require that independent rebuilders have reproduced each release that the machine
    installs. `about_rebuilders` says that the faulty setting may have been meant as that policy.
    """

    cause: str
    remedy: str = ""
    stops_updates: bool = False
    about_rebuilders: bool = False

    @classmethod
    def of(cls, error: StrakeError, *, stops_updates: bool = False) -> RebootRestriction:
        """Return the restriction for a setting that is not understood."""
        return cls(error.message, error.hint, stops_updates)

    def __str__(self) -> str:
        what = "updates and reboots" if self.stops_updates else "reboots"
        note = f"{self.cause}: automatic {what} are off"
        return f"{note}; {self.remedy}" if self.remedy else note
