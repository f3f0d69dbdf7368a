"""Join tokens: one string with everything that a machine needs to join a cluster.

The format is `fleet1.ID.MEMBERS.CA.SECRET`. MEMBERS is the base64url encoding of the members'
comma-separated addresses, or of a discovery URL. CA is the fingerprint of the cluster's CA, with
which the machine authenticates a member before it sends the secret. The cluster stores only the
secret's hash.
"""

from __future__ import annotations

import hashlib
import hmac
import re
import secrets
import ssl
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Sequence
from dataclasses import dataclass, field

from services.fleet import addresses
from services.lib.errors import StrakeError

_FORMAT = re.compile(r"fleet1\.([0-9a-f]{12})\.([\w-]+)\.([0-9a-f]{64})\.([0-9a-f]{32})", re.ASCII)
_CERTIFICATE = re.compile(r"-----BEGIN CERTIFICATE-----.+?-----END CERTIFICATE-----", re.DOTALL)


class TokenError(StrakeError):
    """A text is not a join token. The message never quotes the text."""

    def __init__(self) -> None:
        super().__init__(
            "the join token is incomplete or damaged",
            "a token is one line that starts with `fleet1.` and has five parts",
        )


@dataclass(frozen=True, slots=True)
class Token:
    """A join token. Its `repr` and `str` leave out what is secret; `encode` returns the string."""

    id: str
    """The public name under which the token is listed and revoked."""
    secret: str = field(repr=False)
    ca_fingerprint: str
    members: tuple[str, ...] = ()
    discovery: str = field(default="", repr=False)
    """The discovery URL that lists the members, if their addresses were not known."""

    @property
    def hash(self) -> str:
        return hash_secret(self.secret)

    def encode(self) -> str:
        where = urlsafe_b64encode((self.discovery or ",".join(self.members)).encode())
        parts = self.id, where.decode().rstrip("="), self.ca_fingerprint, self.secret
        return ".".join(("fleet1", *parts))


def generate(ca_fingerprint: str, members: Sequence[str] = (), discovery: str = "") -> Token:
    """Return a token with a random ID and secret."""
    secret = secrets.token_hex(16)
    return Token(secrets.token_hex(6), secret, ca_fingerprint, tuple(members), discovery)


def parse(text: str) -> Token:
    """Parse a token, ignoring white space and a byte order mark. Raises TokenError."""
    match = _FORMAT.fullmatch("".join(text.removeprefix("\ufeff").split()))
    if not match:
        raise TokenError
    token_id, encoded, ca_fingerprint, secret = match.groups()
    try:
        where = urlsafe_b64decode(encoded + "==").decode()
        if where.startswith(("http://", "https://")):
            return Token(token_id, secret, ca_fingerprint, discovery=where)
        members = tuple(addresses.parse(host) for host in where.split(","))
    except (ValueError, addresses.AddressError):
        raise TokenError from None
    return Token(token_id, secret, ca_fingerprint, members)


def hash_secret(secret: str) -> str:
    """Return the hash that the cluster stores. A secret is random, so it needs no salt."""
    return hashlib.sha256(secret.encode(errors="replace")).hexdigest()


def matches(secret: str, stored_hash: str) -> bool:
    return hmac.compare_digest(hash_secret(secret), stored_hash)


def fingerprints(bundle: str) -> dict[str, str]:
    """Return the certificates of a PEM bundle in order, by the SHA-256 of their DER encoding.

    Raises ValueError: a certificate is not valid base64.
    """
    return {
        hashlib.sha256(ssl.PEM_cert_to_DER_cert(pem)).hexdigest(): f"{pem}\n"
        for pem in _CERTIFICATE.findall(bundle)
    }


def fingerprint(bundle: str) -> str:
    """Return the fingerprint of the first certificate of a PEM bundle. Raises ValueError."""
    for found in fingerprints(bundle):
        return found
    raise ValueError("no certificate found")
