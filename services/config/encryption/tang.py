"""A client of Tang, which implements the McCallum-Relyea exchange.

Encryption is ECDH-ES (RFC 7518) with the server's public key S and a client key c, of which only
the public half C is kept. To decrypt, the client sends C + E for a fresh key e. The server
multiplies that by its private key s, and the client subtracts eS, which leaves sC = cS. Neither the
server nor the network learns the key.
"""

from __future__ import annotations

import hashlib
import json
import struct
from collections.abc import Callable
from contextlib import suppress

from cryptography.exceptions import InvalidSignature, InvalidTag
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.utils import encode_dss_signature
from cryptography.hazmat.primitives.kdf.concatkdf import ConcatKDFHash

from services.config.encryption import jwe
from services.config.encryption.jwe import Json
from services.config.errors import ConfigError
from services.lib.http.client import Client
from services.lib.http.errors import HttpError
from services.lib.text.redaction import redact_url

Post = Callable[[str, bytes], bytes]
"""Sends a JWK to a URL, and returns the response. Raises ConfigError."""

_CURVES = {
    "P-256": (ec.SECP256R1(), hashes.SHA256(), 2**256 - 2**224 + 2**192 + 2**96 - 1),
    "P-384": (ec.SECP384R1(), hashes.SHA384(), 2**384 - 2**128 - 2**96 + 2**32 - 1),
    "P-521": (ec.SECP521R1(), hashes.SHA512(), 2**521 - 1),
}
"""Each curve, with the hash of its signatures and the prime of its field."""
_MALFORMED = (ValueError, LookupError, TypeError, AttributeError, StopIteration)
_TIMEOUT_S = 10
_MAX_RESPONSE_BYTES = 1 << 16


def encrypt(url: str, trusted: str, advertisement: bytes, plaintext: bytes) -> str:
    """Return a JWE that only the server at `url` can help to decrypt. This needs no network.

    Raises:
        ConfigError: the advertisement is not signed by the key with the thumbprint `trusted`.
    """
    try:
        keys = _verified_keys(json.loads(advertisement), trusted)
        if keys is None:
            raise ConfigError(
                f"the advertisement of {redact_url(url)} is not signed by the key {trusted}: "
                "tang-show-keys prints the server's thumbprint"
            )
        server = next(key for key in keys if "deriveKey" in key.get("key_ops", ()))
        public = _public_key(server)
    except _MALFORMED as error:
        raise ConfigError(f"{redact_url(url)} has no valid Tang advertisement") from error
    client = ec.generate_private_key(public.curve)
    fields = {
        "alg": "ECDH-ES",
        "clevis": {"pin": "tang", "tang": {"url": url, "adv": {"keys": keys}}},
        "epk": to_jwk(server["crv"], client.public_key()),
        "kid": thumbprint(server),
    }
    return jwe.encrypt(fields, _derive(client.exchange(ec.ECDH(), public)), plaintext)


def decrypt(compact: str, post: Post) -> bytes:
    """Decrypt a JWE with the help of its server. Raises ConfigError."""
    fields = jwe.header(compact)
    url = fields["clevis"]["tang"]["url"]
    curve_name = fields["epk"]["crv"]
    keys = fields["clevis"]["tang"]["adv"]["keys"]
    server = _public_key(next(key for key in keys if _has_thumbprint(key, fields["kid"])))
    blinding = ec.generate_private_key(server.curve)
    request = _add(curve_name, _public_key(fields["epk"]), blinding.public_key())
    body = json.dumps({**to_jwk(curve_name, request), "alg": "ECMR"}).encode()
    response = post(f"{url.rstrip('/')}/rec/{fields['kid']}", body)
    # ECDH gives only the x coordinate of eS. Both points that have it are tried.
    x = blinding.exchange(ec.ECDH(), server)
    for sign in (b"\x02", b"\x03"):  # the prefixes of a compressed point with an even or an odd y
        with suppress(InvalidTag, *_MALFORMED):
            offset = ec.EllipticCurvePublicKey.from_encoded_point(server.curve, sign + x)
            answer = _public_key(json.loads(response))
            shared = _add(curve_name, answer, offset).public_numbers().x
            return jwe.decrypt(compact, _derive(shared.to_bytes(len(x), "big")))
    raise ConfigError(f"the response of {redact_url(url)} does not decrypt the key")


def http_post(url: str, body: bytes) -> bytes:
    """Send a request to a Tang server, without a proxy. Raises ConfigError."""
    client = Client(_TIMEOUT_S, proxies={})
    headers = {"Content-Type": "application/jwk+json"}
    try:
        return client.read(url, _MAX_RESPONSE_BYTES, headers=headers, body=body)
    except HttpError as error:
        raise ConfigError(f"{redact_url(url)}: {error.reason}", error.hint) from error


def thumbprint(key: Json, algorithm: str = "sha256") -> str:
    """Return the thumbprint of an elliptic curve JWK (RFC 7638)."""
    members = {name: key[name] for name in ("crv", "kty", "x", "y")}
    text = json.dumps(members, separators=(",", ":"))
    return jwe.encode(hashlib.new(algorithm, text.encode()).digest())


def to_jwk(name: str, key: ec.EllipticCurvePublicKey) -> Json:
    """Return a public key on the curve `name` as a JWK."""
    point = key.public_numbers()
    size = (key.curve.key_size + 7) // 8
    x, y = (jwe.encode(value.to_bytes(size, "big")) for value in (point.x, point.y))
    return {"crv": name, "kty": "EC", "x": x, "y": y}


def _has_thumbprint(key: Json, name: str) -> bool:
    """Return whether `name` is the key's thumbprint, with SHA-256 or, for old servers, SHA-1."""
    return name in (thumbprint(key), thumbprint(key, "sha1"))


def _verified_keys(signed: Json, trusted: str) -> list[Json] | None:
    """Return the keys in an advertisement (a JWS), or None unless the trusted key signed it."""
    keys: list[Json] = json.loads(jwe.decode(signed["payload"]))["keys"]
    for key in (key for key in keys if _has_thumbprint(key, trusted)):
        for entry in signed.get("signatures", [signed]):
            raw = jwe.decode(entry["signature"])
            middle = len(raw) // 2
            r = int.from_bytes(raw[:middle], "big")
            s = int.from_bytes(raw[middle:], "big")
            message = f"{entry['protected']}.{signed['payload']}".encode()
            with suppress(InvalidSignature):
                _, digest, _ = _CURVES[key["crv"]]
                algorithm = ec.ECDSA(digest)
                _public_key(key).verify(encode_dss_signature(r, s), message, algorithm)
                return keys
    return None


def _public_key(key: Json) -> ec.EllipticCurvePublicKey:
    """Convert a JWK. Raises ValueError if its point is not on the curve."""
    x, y = (int.from_bytes(jwe.decode(key[name]), "big") for name in "xy")
    curve, _, _ = _CURVES[key["crv"]]
    return ec.EllipticCurvePublicNumbers(x, y, curve).public_key()


def _add(
    name: str, first: ec.EllipticCurvePublicKey, second: ec.EllipticCurvePublicKey
) -> ec.EllipticCurvePublicKey:
    """Add two points that have different x coordinates. Raises ValueError otherwise."""
    curve, _, prime = _CURVES[name]
    a = first.public_numbers()
    b = second.public_numbers()
    slope = (b.y - a.y) * pow(b.x - a.x, -1, prime) % prime
    x = (slope * slope - a.x - b.x) % prime
    return ec.EllipticCurvePublicNumbers(x, (slope * (a.x - x) - a.y) % prime, curve).public_key()


def _derive(shared: bytes) -> bytes:
    """Derive the content key from a shared secret (RFC 7518, section 4.6.2)."""
    name = jwe.ENCRYPTION.encode()
    key_bytes = 32
    # The algorithm's name, two empty party infos, and the length of the key in bits.
    info = struct.pack(">I", len(name)) + name + struct.pack(">III", 0, 0, 8 * key_bytes)
    return ConcatKDFHash(hashes.SHA256(), key_bytes, info).derive(shared)
