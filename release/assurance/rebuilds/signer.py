"""Check that a statement was signed by the key that it names, without having that key.

A repository stores statements of rebuilders whom only some machine's owner trusts. An ECDSA
signature fits only two public keys (SEC 1, section 4.1.6), and the bundle's hint tells which one.
The arithmetic here only proposes keys. The library verifies the signature.
"""

import hashlib
from collections.abc import Iterator
from contextlib import suppress

from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.utils import decode_dss_signature

from release.signing.sigstore import BadSignatureError, Statement, Verifier
from release.signing.sigstore.bundle import Bundle, Envelope, key_hint
from services.lib.release.rebuilders import P256_B, P256_PRIME

_ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551
"""The order of the generator G of the curve P-256, whose equation is y² = x³ - 3x + b."""

_Point = tuple[int, int]


def self_verified(bundle: Bundle, where: str) -> Statement:
    """Return the statement in a bundle whose signature was made by the key in its hint.

    Raises:
        ReleaseError: it was not, or the bundle has no statement.
    """
    keys = _signing_keys(bundle.content) if isinstance(bundle.content, Envelope) else ()
    for key in keys:
        if key_hint(key) == bundle.hint:
            return Verifier({key_hint(key): key}).check_statement(bundle, where)
    raise BadSignatureError(
        f"{where}: is not signed by the ECDSA P-256 key that it names",
        "ask the rebuilder for the statement again",
    )


def _signing_keys(envelope: Envelope) -> Iterator[ec.EllipticCurvePublicKey]:
    """Yield the two keys that fit the signature (r, s).

    They are (s/r)·R - (digest/r)·G, for each of the two points R whose x is r.
    """
    with suppress(ValueError):  # The signature is malformed, or belongs to no point of the curve.
        r, s = decode_dss_signature(envelope.signature)
        digest = int.from_bytes(hashlib.sha256(envelope.pae()).digest())
        r_inverse = pow(r, -1, _ORDER)
        y_squared = r**3 - 3 * r + P256_B
        r_y = pow(y_squared, (P256_PRIME + 1) // 4, P256_PRIME)  # A square root modulo this prime.
        scalar = -digest * r_inverse % _ORDER
        # The public key of a scalar is scalar·G, so the library does this multiplication.
        offset = ec.derive_private_key(scalar, ec.SECP256R1()).public_key().public_numbers()
        x, y = _multiply((r, r_y), s * r_inverse % _ORDER)
        for point in ((x, y), (x, P256_PRIME - y)):
            x_and_y = _add(point, (offset.x, offset.y))
            yield ec.EllipticCurvePublicNumbers(*x_and_y, ec.SECP256R1()).public_key()


def _multiply(point: _Point, factor: int) -> _Point:
    """Multiply by doubling and adding. The factor's leading 1 bit gives the start value."""
    result = point
    for bit in f"{factor:b}"[1:]:
        result = _add(result, result)
        if bit == "1":
            result = _add(result, point)
    return result


def _add(one: _Point, other: _Point) -> _Point:
    """Add two points of the curve, by the line through them, or the tangent if they are equal."""
    x1, y1 = one
    x2, y2 = other
    rise, run = (3 * x1 * x1 - 3, 2 * y1) if one == other else (y2 - y1, x2 - x1)
    slope = rise * pow(run, -1, P256_PRIME)
    x = (slope * slope - x1 - x2) % P256_PRIME
    return x, (slope * (x1 - x) - y1) % P256_PRIME
