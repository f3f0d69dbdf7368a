"""The part of JSON Web Encryption (RFC 7516) that Clevis uses: A256GCM, with no wrapped key."""

from __future__ import annotations

import base64
import json
import os
from typing import Any

from cryptography.hazmat.primitives.ciphers.aead import AESGCM

Json = dict[str, Any]

ENCRYPTION = "A256GCM"
_FIELDS = ("protected", "encrypted_key", "iv", "ciphertext", "tag")
_TAG_BYTES = 16


def encode(data: bytes) -> str:
    """Encode as base64url, without padding."""
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def decode(text: str) -> bytes:
    """Decode base64url. Raises ValueError."""
    return base64.urlsafe_b64decode(text + "=" * (-len(text) % 4))


def encrypt(fields: Json, key: bytes, plaintext: bytes) -> str:
    """Return a JWE in the compact serialization, with `fields` in its protected header."""
    protected = encode(json.dumps({**fields, "enc": ENCRYPTION}).encode())
    iv = os.urandom(12)
    sealed = AESGCM(key).encrypt(iv, plaintext, protected.encode())
    parts = (b"", iv, sealed[:-_TAG_BYTES], sealed[-_TAG_BYTES:])
    return ".".join((protected, *map(encode, parts)))


def decrypt(compact: str, key: bytes) -> bytes:
    """Return the plaintext of a JWE. Raises InvalidTag if the key is wrong."""
    protected, _, iv, ciphertext, tag = compact.split(".")
    return AESGCM(key).decrypt(decode(iv), decode(ciphertext) + decode(tag), protected.encode())


def header(compact: str) -> Json:
    """Return the protected header of a JWE. Raises ValueError."""
    return dict(json.loads(decode(compact.partition(".")[0])))


def to_json(compact: str) -> Json:
    """Convert a JWE to the flattened JSON serialization."""
    return dict(zip(_FIELDS, compact.split("."), strict=True))


def from_json(flattened: Json) -> str:
    """Convert a JWE to the compact serialization."""
    return ".".join(flattened.get(name, "") for name in _FIELDS)
