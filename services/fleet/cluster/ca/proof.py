"""The proof that a client holds the private key that the cluster has registered for it.

The proof is a secret derived from the key, and the cluster stores its hash. Unlike a certificate,
it does not expire, and unlike a signature, a member can check it without starting a process. All
that it obtains is a certificate for the registered public key, which is useless without the key.
"""

from __future__ import annotations

import hmac

from services.fleet.cluster.ca import token


def secret(key_pem: bytes) -> str:
    """Return the proof for a private key. Line ends and a byte order mark do not change it."""
    key = b"".join(key_pem.removeprefix(b"\xef\xbb\xbf").split())
    return hmac.new(key, b"fleet certificate renewal", "sha256").hexdigest()


def digest(key_pem: bytes) -> str:
    """Return the hash of the proof, which the cluster stores."""
    return token.hash_secret(secret(key_pem))
