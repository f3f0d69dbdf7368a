"""Logins as the journal records them, and the output formats of last(1) and lastlog(8)."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime

PROGRAMS = {"cockpit-session": "web-console", "login": "console", "sshd-session": "ssh"}
"""The programs that log users in, and a name for each way in."""
RELEVANT = r"^Accepted |:session\): session (opened|closed) "

_ACCEPTED = re.compile(r"Accepted \S+ for \S+ from (\S+) port ")
_SESSION = re.compile(r"pam_unix\(\S+:session\): session (opened|closed) for user ([^\s(]+)")


@dataclass(frozen=True, slots=True)
class Login:
    """A login. `ended` is None if it is still open, or if the machine stopped first."""

    user: str
    way: str
    origin: str
    started: datetime
    ended: datetime | None = None


def logins(entries: Iterable[Mapping[str, object]]) -> list[Login]:
    """Return the logins in journal entries, newest first. One process logs all of a login."""
    oldest_first: list[Login] = []
    origins: dict[object, str] = {}
    open_indexes: dict[object, int] = {}
    for entry in sorted(entries, key=_microseconds):
        process = (entry.get("_BOOT_ID"), entry.get("_PID"))
        message = str(entry.get("MESSAGE"))
        way = PROGRAMS.get(str(entry.get("SYSLOG_IDENTIFIER")), "other")
        time = datetime.fromtimestamp(_microseconds(entry) // 10**6, UTC)
        if accepted := _ACCEPTED.match(message):
            origins[process] = accepted[1]
        elif session := _SESSION.match(message):
            event, user = session.groups()
            if event == "opened":
                open_indexes[process] = len(oldest_first)
                oldest_first.append(Login(user, way, origins.pop(process, way), time))
            elif process in open_indexes:
                index = open_indexes.pop(process)
                oldest_first[index] = replace(oldest_first[index], ended=time)
    return oldest_first[::-1]


def last(found: Iterable[Login]) -> Iterator[str]:
    """Yield the lines of `last --time-format iso --fullnames`."""
    for login in found:
        start = f"{login.user:<8} {login.way:<12} {login.origin:<16} {login.started.isoformat()}"
        if login.ended is None:
            yield f"{start}   still logged in, or no logout"
        else:
            hours, minutes = divmod(int((login.ended - login.started).total_seconds()) // 60, 60)
            yield f"{start} - {login.ended.isoformat()}  ({hours:02}:{minutes:02})"


def lastlog(found: Iterable[Login]) -> Iterator[str]:
    """Yield the lines of `lastlog` for the users that have logged in. `found` is newest first."""
    yield f"{'Username':<16} {'Port':<12} {'From':<16} Latest"
    latest: dict[str, Login] = {}
    for login in found:
        latest.setdefault(login.user, login)
    for user, login in sorted(latest.items()):
        yield f"{user:<16} {login.way:<12} {login.origin:<16} {login.started:%a %b %d %T %z %Y}"


def _microseconds(entry: Mapping[str, object]) -> int:
    return int(str(entry["__REALTIME_TIMESTAMP"]))
