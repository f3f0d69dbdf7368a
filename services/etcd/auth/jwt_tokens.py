"""JSON Web Tokens (RFC 7519) as auth tokens.

The claims are the same as in etcd: `username`, the auth store's `revision`, and `exp`. The signing
methods are HS, RS, PS and ES with 256, 384 or 512 bits. A member that has only the public key can
verify tokens but cannot issue them.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import jwt
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    PublicFormat,
    load_pem_private_key,
    load_pem_public_key,
)
from cryptography.x509 import load_pem_x509_certificate

from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.auth.errors import TokenOptionsError
from services.etcd.auth.model import AuthInfo
from services.lib.cli.durations import parse_duration
from services.lib.text.gotext import GoError

DEFAULT_TTL = 300.0

_METHODS = frozenset(
    f"{family}{bits}" for family in ("HS", "RS", "PS", "ES") for bits in (256, 384, 512)
)

_PublicKey = rsa.RSAPublicKey | ec.EllipticCurvePublicKey
_PrivateKey = rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey


class JwtTokens:
    """A JWT provider. If `signing_key` is None, it can only verify tokens."""

    def __init__(
        self,
        method: str,
        signing_key: _PrivateKey | bytes | None,
        verifying_key: _PublicKey | bytes,
        ttl: float,
        wall_clock: Callable[[], float],
    ) -> None:
        self._method = method
        self._signing_key = signing_key
        self._verifying_key = verifying_key
        self._ttl = ttl
        self._wall_clock = wall_clock

    @classmethod
    def from_options(cls, options: Mapping[str, str], wall_clock: Callable[[], float]) -> JwtTokens:
        """Create a provider from the options `sign-method`, `priv-key`, `pub-key` and `ttl`.

        `priv-key` and `pub-key` are paths of PEM files.

        Raises:
            TokenOptionsError: an option is invalid, or a key is unusable.
        """
        method = options.get("sign-method", "")
        if method not in _METHODS:
            raise TokenOptionsError(
                f"unknown signing method: {method!r}",
                f"use sign-method={'|'.join(sorted(_METHODS))}",
            )
        ttl = _duration(options["ttl"]) if options.get("ttl") else DEFAULT_TTL
        private = _read(options.get("priv-key"))
        public = _read(options.get("pub-key"))
        if method.startswith("HS"):
            if not private:
                raise TokenOptionsError(f"{method} needs a key", "set priv-key=FILE")
            return cls(method, private, private, ttl, wall_clock)
        signing, verifying = _key_pair(method, private, public)
        return cls(method, signing, verifying, ttl, wall_clock)

    def prefix(self) -> str:
        return ""

    def assign(self, username: str, revision: int, prefix: str, index: int, now: float) -> str:
        if self._signing_key is None:
            raise EtcdError(ErrorCode.VERIFY_ONLY)
        expires = int(self._wall_clock() + self._ttl)
        claims = {"username": username, "revision": revision, "exp": expires}
        return jwt.encode(claims, self._signing_key, algorithm=self._method)

    def info(self, token: str, revision: int, now: float) -> AuthInfo | None:
        try:
            # Expiry is checked below, because the library would ignore the injected clock.
            claims: dict[str, Any] = jwt.decode(
                token,
                self._verifying_key,
                algorithms=[self._method],
                options={"verify_exp": False, "verify_aud": False},
            )
        except jwt.InvalidTokenError:
            return None
        username = claims.get("username")
        signed_revision = claims.get("revision")
        expires = claims.get("exp", float("inf"))
        if not isinstance(username, str) or not isinstance(signed_revision, int | float):
            return None
        if not isinstance(expires, int | float) or expires <= self._wall_clock():
            return None
        return AuthInfo(username, int(signed_revision))

    def index(self, token: str) -> int:
        return 0

    def invalidate(self, username: str | None) -> None:
        """Do nothing: a JWT cannot be revoked, but its outdated auth revision is rejected."""


def _read(file: str | None) -> bytes:
    if not file:
        return b""
    try:
        return Path(file).read_bytes()
    except OSError as error:
        raise TokenOptionsError(f"cannot read {file}: {error.strerror}") from error


def _key_pair(method: str, private: bytes, public: bytes) -> tuple[_PrivateKey | None, _PublicKey]:
    """Return the private and the public key. The private key is None if it was not given."""
    try:
        signing: Any = load_pem_private_key(private, None) if private else None
        verifying = _load_public(public) if public else None
    except (ValueError, TypeError, UnsupportedAlgorithm) as error:
        raise TokenOptionsError(f"invalid key in --auth-token: {error}") from error
    if signing is not None:
        derived = signing.public_key()
        if verifying is not None and _pem(verifying) != _pem(derived):
            raise TokenOptionsError("pub-key does not match priv-key")
        verifying = derived
    if verifying is None:
        raise TokenOptionsError(
            f"{method} needs a key", "set priv-key=FILE, or pub-key=FILE to only verify tokens"
        )
    key_type: type[Any] = rsa.RSAPublicKey
    if method.startswith("ES"):
        key_type = ec.EllipticCurvePublicKey
    if not isinstance(verifying, key_type):
        raise TokenOptionsError(f"the key type does not match the signing method {method}")
    return signing, verifying


def _load_public(pem: bytes) -> Any:
    if b"BEGIN CERTIFICATE" in pem:
        return load_pem_x509_certificate(pem).public_key()
    return load_pem_public_key(pem)


def _pem(key: _PublicKey) -> bytes:
    return key.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)


def _duration(text: str) -> float:
    try:
        return parse_duration(text)
    except GoError:
        raise TokenOptionsError(
            f"invalid duration {text!r}", "use a value such as 10m or 1h30m"
        ) from None
