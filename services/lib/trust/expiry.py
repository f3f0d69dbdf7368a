"""How old the TUF metadata of a repository may be.

Each file of the metadata, a *role*, has an expiry date that its signer chose. A caller gives a TUF
session an `Expiry` to change that rule, for example at a site without a network. The checks of
signatures and the rollback protection stay the same under every rule.
"""

from __future__ import annotations

import datetime
from collections.abc import Callable
from dataclasses import dataclass

from services.lib.trust.errors import ExpiredError

_BEFORE_ANY_EXPIRY = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)


@dataclass(frozen=True, slots=True)
class Freshness:
    """The age of trusted metadata.

    Attributes:
        signed: when the timestamp role was signed, or None if it does not say.
        expired: the earliest expiry date of a role, if that date has passed.
    """

    signed: datetime.datetime | None
    expired: datetime.datetime | None


@dataclass(frozen=True, slots=True)
class Expiry:
    """The rule for old metadata. By default, each role expires when its signer said.

    Attributes:
        max_age: the owner's own limit, in place of the signer's dates. With 30 days, for example,
            the timestamp role must have been signed within the last 30 days, and each role is
            accepted until 30 days after its expiry date.
        ignore: accept metadata of any age.
        report: a callback that gets the `Freshness` of the metadata that a session has accepted.
        hint: the hint of an `ExpiredError`, in place of the default, which is for publishers.
    """

    max_age: datetime.timedelta | None = None
    ignore: bool = False
    report: Callable[[Freshness], None] | None = None
    hint: str = ""

    def reference_time(self, now: datetime.datetime) -> datetime.datetime:
        """Return the time with which the roles' expiry dates are compared.

        It is `max_age` before `now`, but never before 1970, so that a huge `max_age` cannot
        overflow.
        """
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
