"""Login sessions, as the journal records them, in the formats of last(1) and lastlog(8)."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime

STARTED, ENDED = "8d45620c1a4348dbb17410da57c60c66", "3354939424b4456d9802ca8333ed424a"
"""The message IDs of systemd-logind (sd-messages.h)."""


@dataclass(frozen=True, slots=True)
class Session:
    """A login. `ended` is None if it is still open, or if the machine stopped first."""

    user: str
    started: datetime
    ended: datetime | None = None


def sessions(entries: Iterable[Mapping[str, object]]) -> list[Session]:
    """Return the sessions in journal entries, newest first.

    A user's service manager has a session of its own. It starts within moments of the user's first
    login, with the next session ID, and the journal does not tell the two apart.
    """
    found: dict[tuple[object, object], Session] = {}
    for entry in entries:
        key, user = (entry.get("_BOOT_ID"), entry.get("SESSION_ID")), entry.get("USER_ID")
        time = datetime.fromtimestamp(int(str(entry["__REALTIME_TIMESTAMP"])) // 10**6, UTC)
        if entry.get("MESSAGE_ID") == STARTED and isinstance(user, str):
            found[key] = Session(user, time)
        elif entry.get("MESSAGE_ID") == ENDED and key in found:
            found[key] = replace(found[key], ended=time)
    return list(reversed(found.values()))
