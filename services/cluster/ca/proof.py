"""The proof that a client holds the private key that the cluster has registered for it.

The proof is a secret that the client derives from its private key, and sends when it renews its
certificate. The cluster stores the secret's hash. Unlike a certificate, the proof does not expire.
It is also cheaper to check than a signature, which needs the library `cryptography`: a member of
the cluster loads that library only in a child process.

A stolen proof gives the thief only a certificate for the registered public key, and that
certificate is useless without the private key.
"""

from __future__ import annotations

import hmac

from services.cluster.ca import token


def secret(key_pem: bytes) -> str:
    """Return the proof for a private key. Line ends and a byte order mark do not change it."""
    key = b"".join(key_pem.removeprefix(b"\xef\xbb\xbf").split())
    return hmac.new(key, b"fleet certificate renewal", "sha256").hexdigest()


def digest(key_pem: bytes) -> str:
    """Return the hash of the proof, which the cluster stores."""
    return token.hash_secret(secret(key_pem))
