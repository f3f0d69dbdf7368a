"""How old a repository's metadata may be. Signatures and rollback protection never depend on it."""

from __future__ import annotations

import datetime
from collections.abc import Callable
from dataclasses import dataclass

from services.lib.trust.errors import ExpiredError

_BEFORE_ANY_EXPIRY = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)


@dataclass(frozen=True, slots=True)
class Freshness:
    """When trusted metadata was signed, and when it expired, if it has."""

    signed: datetime.datetime | None
    expired: datetime.datetime | None


@dataclass(frozen=True, slots=True)
class Expiry:
    """The rule for old metadata. By default, each role expires when its signer said.

    Attributes:
        max_age: replaces the signer's dates. The timestamp must have been signed, and no other role
            may have expired, longer ago than this.
        ignore: accept metadata of any age.
        report: is told the state of the metadata that a session has accepted.
        hint: replaces the publisher's hint in an `ExpiredError`.
    """

    max_age: datetime.timedelta | None = None
    ignore: bool = False
    report: Callable[[Freshness], None] | None = None
    hint: str = ""

    def reference_time(self, now: datetime.datetime) -> datetime.datetime:
        """Return the time with which the roles' expiry dates are compared."""
        if self.ignore:
            return _BEFORE_ANY_EXPIRY
        return now - min(self.max_age or datetime.timedelta(), now - _BEFORE_ANY_EXPIRY)

    def check_age(self, signed: datetime.datetime | None, now: datetime.datetime) -> None:
        """Raise ExpiredError if a timestamp that was signed at `signed` is older than `max_age`."""
        if self.ignore or not self.max_age or signed is None:
            return
        if now - signed > self.max_age:
            raise ExpiredError(
                f"the metadata has expired: it was signed on {signed:%Y-%m-%d %H:%M} UTC, which is"
                f" {(now - signed).days} days ago and exceeds the maximum metadata age",
                self.hint,
            )
