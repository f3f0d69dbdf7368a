"""The part of `strakectl status` that describes the pending reboot and the reboot lock."""

from __future__ import annotations

import datetime
from collections.abc import Iterator
from typing import NamedTuple

from services.update.locksmith.notices import Notice


class Report(NamedTuple):
    """The state of the automatic reboot.

    Attributes:
        pending: whether an update is staged, or a reboot was requested.
        at: when the reboot may begin, or None if there will be no automatic reboot.
        window: how `at` relates to the reboot window, if it is in the future.
        postponed: why the last attempt to reboot did not succeed.
        holding: why the machine has not released the lock of its last reboot.
        notes: drain hooks and health checks that cannot be run.
        held: whether the reboot waits for the update server.
    """

    pending: bool = False
    at: datetime.datetime | None = None
    window: str = ""
    postponed: Notice | None = None
    holding: Notice | None = None
    notes: tuple[str, ...] = ()
    held: bool = False

    def lines(self) -> Iterator[tuple[str, str]]:
        """Yield the labels and texts of the status lines."""
        if self.postponed is not None:
            yield "reboot", f"postponed: {self.postponed.message}"
            yield "hint", self.postponed.hint
        if self.held:
            yield "reboot", "when the update server allows it"
        elif self.at is not None and self.window:
            when = self.at.astimezone().strftime("%Y-%m-%d %H:%M %Z")
            yield "reboot", f"{when}, {self.window}"
        elif self.pending and self.postponed is None:
            yield "reboot", "now" if self.at else "manual: sudo systemctl reboot"
        if self.holding is not None:
            yield "lock", self.holding.message
            yield "hint", self.holding.hint

    def as_json(self) -> dict[str, object]:
        """Return the keys for `strakectl status --json`. Empty values are null."""
        postponed, holding = self.postponed or Notice(""), self.holding or Notice("")
        return {
            "restart": self.at.isoformat() if self.at else None,
            "restart_held": postponed.message or None,
            "restart_hint": postponed.hint or None,
            "reboot_lock": {
                "held": self.holding is not None,
                "reason": holding.message or None,
                "hint": holding.hint or None,
                "waiting_for": list(postponed.holders),
            },
        }
