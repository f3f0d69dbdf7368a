"""Public keys for tests of the policy for rebuilders."""

from __future__ import annotations

from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat


def public_key(number: int, curve: ec.EllipticCurve | None = None) -> str:
    """Return a public key in PEM. Each number from 1 on gives another one."""
    key = ec.derive_private_key(number, curve or ec.SECP256R1()).public_key()
    return key.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()
