"""Rate a new password by its length and variety, in place of libpwquality and its dictionary.

As NIST SP 800-63B recommends, length counts, and no kind of character is required.
"""

from __future__ import annotations

import itertools

from services.lib.errors import StrakeError

_MIN_LENGTH = 8
_BEST_LENGTH = 20
_MIN_DIFFERENT = 5
_COMMON = ("password", "passw0rd", "qwertyuiop", "qwerty", "qwertz", "letmein", "welcome", "admin")


class WeakPasswordError(StrakeError):
    """A password is too easy to guess."""


def score(password: str) -> int:
    """Return a rating from 1 to 100, as pwscore(1) does. Raises WeakPasswordError."""
    if len(password) < _MIN_LENGTH:
        raise WeakPasswordError(f"The password is shorter than {_MIN_LENGTH} characters")
    rest = password.casefold()
    for word in _COMMON:
        rest = rest.replace(word, "?")
    # A character that repeats or continues the previous one, as in aaa or 1234, adds nothing.
    length = 1 + sum(abs(ord(one) - ord(other)) > 1 for one, other in itertools.pairwise(rest))
    if min(length, len(set(rest))) < _MIN_DIFFERENT:
        raise WeakPasswordError("The password is too repetitive or too common")
    return min(100, 100 * length // _BEST_LENGTH)
