"""Auth tokens: the provider interface, simple tokens, and the `--auth-token` parser.

A simple token consists of a random prefix and the index of the raft entry that contains the prefix.
The member that receives the Authenticate request chooses the prefix, and every member learns the
token by applying the entry. A simple token becomes invalid when it is unused for its TTL, when the
user's password changes, or when the process exits.
"""

from __future__ import annotations

import secrets
import string
from collections.abc import Callable
from typing import Protocol

from services.etcd.auth.errors import TokenOptionsError
from services.etcd.auth.model import AuthInfo

DEFAULT_TTL = 300.0
"""Seconds after which an unused simple token expires."""

_PREFIX_LENGTH = 16


class TokenProvider(Protocol):
    """A token provider. `now` is the monotonic time in seconds."""

    def prefix(self) -> str:
        """Return a random prefix for a new token, or '' if the provider needs no prefix."""

    def assign(self, username: str, revision: int, prefix: str, index: int, now: float) -> str:
        """Issue a token to an authenticated user.

        `revision` is the auth store's revision, and `index` is the index of the raft entry.

        Raises:
            EtcdError: this provider can only verify tokens.
        """

    def info(self, token: str, revision: int, now: float) -> AuthInfo | None:
        """Return the token's user, or None if the token is invalid.

        `revision` is the auth store's current revision.
        """

    def index(self, token: str) -> int:
        """Return the index that must be applied before `info` recognizes the token, or 0."""

    def invalidate(self, username: str | None) -> None:
        """Invalidate the tokens of one user, or of all users if `username` is None."""


class SimpleTokens:
    """An in-memory token provider. Expired tokens are purged on each assignment and lookup."""

    def __init__(self, ttl: float = DEFAULT_TTL) -> None:
        self._ttl = ttl
        self._users: dict[str, tuple[str, float]] = {}
        """Maps each token to its user and expiry time, in order of expiry."""

    def prefix(self) -> str:
        return "".join(secrets.choice(string.ascii_letters) for _ in range(_PREFIX_LENGTH))

    def assign(self, username: str, revision: int, prefix: str, index: int, now: float) -> str:
        token = f"{prefix}.{index}"
        self._expire(now)
        self._users[token] = username, now + self._ttl
        return token

    def info(self, token: str, revision: int, now: float) -> AuthInfo | None:
        self._expire(now)
        # Removing the token and inserting it again keeps the dict in order of expiry.
        entry = self._users.pop(token, None)
        if entry is None:
            return None
        username, _ = entry
        self._users[token] = username, now + self._ttl
        return AuthInfo(username, revision)

    def index(self, token: str) -> int:
        number = token.partition(".")[2]
        # No log reaches an index of 19 digits, so a request would wait for it forever.
        return int(number) if number.isascii() and number.isdigit() and len(number) < 19 else 0

    def invalidate(self, username: str | None) -> None:
        if username is None:
            self._users.clear()
            return
        for token in [t for t, (name, _) in self._users.items() if name == username]:
            del self._users[token]

    def _expire(self, now: float) -> None:
        while self._users:
            token = next(iter(self._users))
            _, expires_at = self._users[token]
            if expires_at > now:
                return
            del self._users[token]


def create_token_provider(
    options: str, simple_ttl: float, wall_clock: Callable[[], float]
) -> TokenProvider:
    """Create the token provider that a value of etcd's --auth-token flag describes.

    Examples are `simple` and `jwt,priv-key=key.pem,sign-method=RS256,ttl=10m`. `wall_clock` returns
    the Unix time, which JWTs use for their expiry.

    Raises:
        TokenOptionsError: the token type is unknown, or its options are invalid.
    """
    kind, *pairs = options.split(",")
    if kind == "simple":
        return SimpleTokens(simple_ttl)
    if kind == "jwt":
        # Imported lazily: few clusters use JWTs, and the libraries are slow to import.
        from services.etcd.auth.jwt_tokens import JwtTokens

        return JwtTokens.from_options(_parse_options(options, pairs), wall_clock)
    raise TokenOptionsError(f"unknown token type: {kind!r}", "use simple or jwt")


def _parse_options(options: str, pairs: list[str]) -> dict[str, str]:
    values: dict[str, str] = {}
    for pair in pairs:
        name, equals, value = pair.partition("=")
        if not equals or "=" in value or name in values:
            raise TokenOptionsError(
                f"invalid option {pair!r} in {options!r}", "use name=value, and each name only once"
            )
        values[name] = value
    return values
