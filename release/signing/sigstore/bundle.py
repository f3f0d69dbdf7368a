"""Encode and parse Sigstore bundles, version 0.3.

The specification is sigstore_bundle.proto in sigstore/protobuf-specs, in protobuf's JSON mapping. A
bundle holds either a message signature over a file, or a DSSE envelope around a statement
(github.com/secure-systems-lab/dsse, version 1.0). It identifies the signer by a certificate, or by
a hint that refers to a key that the verifier already has.

The hint is the Base64-encoded SHA-256 of the DER-encoded public key, as in cosign.
"""

import base64
import binascii
import hashlib
import json
from dataclasses import dataclass
from typing import TypeAlias

from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from release.canonical import Json, encode
from release.signing.sigstore.errors import BundleError

MEDIA_TYPE = "application/vnd.dev.sigstore.bundle.v0.3+json"
STATEMENT_TYPE = "application/vnd.in-toto+json"
SUFFIX = ".sigstore.json"
MAX_BUNDLE_BYTES = 64 << 20
"""The size limit in bytes. The SBOM of a system is a statement of several megabytes."""

_SUPPORTED_TYPES = frozenset({MEDIA_TYPE, "application/vnd.dev.sigstore.bundle+json;version=0.3"})
_SHA256 = "SHA2_256"


@dataclass(frozen=True, slots=True)
class MessageSignature:
    """A signature over a file with this SHA-256."""

    sha256: bytes
    signature: bytes


@dataclass(frozen=True, slots=True)
class Envelope:
    """A DSSE envelope: a payload and the signature over its pre-authentication encoding."""

    payload: bytes
    payload_type: str
    signature: bytes

    def pae(self) -> bytes:
        """Return the signed bytes: DSSE's pre-authentication encoding of the payload."""
        return pae(self.payload_type, self.payload)


Content: TypeAlias = MessageSignature | Envelope


@dataclass(frozen=True, slots=True)
class Bundle:
    """A parsed bundle. `hint` identifies the key, and is None if the bundle has a certificate.

    `raw` is the original JSON, for verifiers that need the certificate and the log entries.
    """

    content: Content
    hint: str | None
    raw: bytes


def pae(payload_type: str, payload: bytes) -> bytes:
    """Return DSSE's pre-authentication encoding (PAE), which an envelope's signature covers."""
    kind = payload_type.encode()
    return b"DSSEv1 %d %b %d %b" % (len(kind), kind, len(payload), payload)


def key_hint(key: ec.EllipticCurvePublicKey) -> str:
    """Return the hint that identifies a public key in bundles."""
    der = key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return base64.b64encode(hashlib.sha256(der).digest()).decode()


def encode_bundle(content: Content, hint: str) -> bytes:
    """Encode a bundle for content that was signed with the key that `hint` identifies."""
    body: dict[str, Json]
    if isinstance(content, MessageSignature):
        digest: dict[str, Json] = {"algorithm": _SHA256, "digest": _b64(content.sha256)}
        message: dict[str, Json] = {"messageDigest": digest, "signature": _b64(content.signature)}
        body = {"messageSignature": message}
    else:
        envelope: dict[str, Json] = {
            "payload": _b64(content.payload),
            "payloadType": content.payload_type,
            "signatures": [{"keyid": hint, "sig": _b64(content.signature)}],
        }
        body = {"dsseEnvelope": envelope}
    material: dict[str, Json] = {"publicKey": {"hint": hint}, "tlogEntries": []}
    return encode({"mediaType": MEDIA_TYPE, "verificationMaterial": material, **body})


def parse_bundle(data: bytes, where: str) -> Bundle:
    """Parse a bundle. `where` is the file name to use in error messages.

    Raises:
        BundleError: the bundle is malformed, or its version or signature type is unsupported.
    """
    try:
        document = json.loads(data)
    except (UnicodeDecodeError, json.JSONDecodeError, RecursionError) as error:
        raise BundleError(f"{where}: not JSON: {error}") from error
    try:
        if document["mediaType"] not in _SUPPORTED_TYPES:
            raise BundleError(f"{where}: unsupported bundle type {document['mediaType']}")
        material = document["verificationMaterial"]
        hint = material["publicKey"]["hint"] if "publicKey" in material else None
        if hint is None and "certificate" not in material:
            raise BundleError(f"{where}: has neither a key nor a certificate")
        if ("messageSignature" in document) == ("dsseEnvelope" in document):
            raise BundleError(f"{where}: needs exactly one of messageSignature and dsseEnvelope")
        content = _content(document)
    except (KeyError, TypeError, ValueError, binascii.Error) as error:
        raise BundleError(f"{where}: not a sigstore bundle: {error!r}") from error
    return Bundle(content, hint, data)


def _content(document: dict[str, dict[str, object]]) -> Content:
    if "messageSignature" in document:
        message = document["messageSignature"]
        digest = message["messageDigest"]
        if not isinstance(digest, dict) or digest["algorithm"] != _SHA256:
            raise ValueError("the digest is not SHA-256")
        return MessageSignature(_unb64(digest["digest"]), _unb64(message["signature"]))
    envelope = document["dsseEnvelope"]
    signatures = envelope["signatures"]
    payload_type = envelope["payloadType"]
    if not isinstance(signatures, list) or len(signatures) != 1:
        raise ValueError("the envelope must have exactly one signature")
    if not isinstance(payload_type, str):
        raise TypeError("payloadType must be a string")
    return Envelope(_unb64(envelope["payload"]), payload_type, _unb64(signatures[0]["sig"]))


def _b64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def _unb64(text: object) -> bytes:
    if not isinstance(text, str):
        raise TypeError("a Base64 value must be a string")
    return base64.b64decode(text, validate=True)
