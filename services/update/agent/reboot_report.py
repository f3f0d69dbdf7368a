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
        window: if the machine waits for its reboot window, a phrase that explains `at`, such as
            "when the reboot window opens: ...". Otherwise it is empty.
        postponed: why the last attempt to reboot did not succeed.
        holding: why the machine still holds the reboot lock that it took for its last reboot.
        notes: drain hooks and health checks that cannot be run.
        held: whether the reboot waits for the update server's permission. This has nothing to do
            with the reboot lock.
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
        """Return the keys for `strakectl status --json`. Empty values are null.

        The keys have older names than the attributes: `restart` is `at`, `restart_held` is
        `postponed`, and `reboot_lock.held` is `holding`. `waiting_for` lists the other machines
        whose hold on the lock has postponed the reboot.
        """
        postponed = self.postponed or Notice("")
        holding = self.holding or Notice("")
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
