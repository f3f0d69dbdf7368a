"""Find out from outside how long machines will still accept a repository's metadata.

A *role* is a signed metadata file of The Update Framework (TUF): root, targets, snapshot or
timestamp, or that of a channel or a release.
"""

import datetime
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from services.lib.trust import Session
from services.lib.trust.layout import release_role

OK, EXPIRING, EXPIRED = STATES = ("ok", "expiring", "expired")
_OFFLINE_NOTICE = datetime.timedelta(days=30)


@dataclass(frozen=True, slots=True)
class RoleExpiry:
    """When a role expires, and how long before that it should have been renewed."""

    role: str
    expires: datetime.datetime
    notice: datetime.timedelta

    def state(self, now: datetime.datetime) -> str:
        """Return one of `STATES`."""
        if self.expires <= now:
            return EXPIRED
        return EXPIRING if self.expires - now < self.notice else OK


def notice(role: str, lifetime: datetime.timedelta) -> datetime.timedelta:
    """Return the remaining time below which a role's renewal is overdue.

    With a daily refresh, a timestamp always has at least half of its two days left, so it is
    overdue at a third. A refresh renews the snapshot and the channels when a third of their
    lifetime is left, so they are overdue at a sixth. People renew root and targets with offline
    keys, and are told a third of the lifetime ahead, but at most `_OFFLINE_NOTICE`.
    """
    if role == "timestamp":
        return lifetime / 3
    return min(lifetime / 3, _OFFLINE_NOTICE) if role in ("root", "targets") else lifetime / 6


def expiries(session: Session, lifetime_days: Callable[[str], int]) -> Iterator[RoleExpiry]:
    """Yield the expiry of the top-level roles and of each channel. Raises TrustError.

    A channel counts as expired once it or its current release is, since machines need both.
    """
    top = (session.timestamp, session.snapshot, session.targets, session.root)
    dates = {str(each.type): each.expires for each in top}
    for name in session.channel_names():
        role = session.role(name)
        # An empty channel may have test keys, for which `Session.channel` would raise.
        current = session.channel(name).current if role and role.targets else None
        release = session.role(release_role(name, current.version)) if current else None
        dates[name] = min(each.expires for each in (role, release) if each)
    for name, expires in dates.items():
        lifetime = datetime.timedelta(days=lifetime_days(name))
        # Only the timestamp records when it was signed, so only its actual lifetime is known.
        if name == "timestamp" and (signed := session.freshness.signed):
            lifetime = expires - signed
        yield RoleExpiry(name, expires, notice(name, lifetime))
