"""Keys, signatures and App Container Images for tests.

The signatures are made here, because machines have neither cosign nor a gpg that can sign. podman
and gpg verify them. The formats are RFC 4880 with Ed25519, and containers-signature(5).
"""

import base64
import binascii
import gzip
import hashlib
import io
import json
import tarfile
from collections.abc import Iterable

from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519

_CREATED = (1_600_000_000).to_bytes(4)
_EDDSA = 22
_SHA256 = 8
_ED25519_OID = binascii.unhexlify("092b06010401da470f01")
_SIGNATURE = 2
_ONE_PASS = 4
_PUBLIC_KEY = 6
_LITERAL = 11
_USER_ID = 13


class GpgKey:
    """An OpenPGP key that depends only on its name. `lifetime` is in seconds from 2020."""

    def __init__(self, name: str, lifetime: int = 0) -> None:
        self._key = ed25519.Ed25519PrivateKey.from_private_bytes(_seed(name))
        point = self._key.public_key().public_bytes_raw()
        body = b"\4" + _CREATED + bytes([_EDDSA]) + _ED25519_OID + _integer(b"\x40" + point)
        hashed = b"\x99" + len(body).to_bytes(2) + body
        self._fingerprint = hashlib.sha1(hashed, usedforsecurity=False).digest()
        self.fingerprint = self._fingerprint.hex().upper()
        user = f"{name} <{name}@example.org>".encode()
        usage = b"\2\x1b\3" + (b"\5\x09" + lifetime.to_bytes(4) if lifetime else b"")
        certificate = self._sign(0x13, hashed + b"\xb4" + len(user).to_bytes(4) + user, usage)
        self.binary = _packet(_PUBLIC_KEY, body) + _packet(_USER_ID, user) + certificate
        self.public = _armor("PUBLIC KEY BLOCK", self.binary)

    def detached_signature(self, data: bytes) -> bytes:
        return _armor("SIGNATURE", self._sign(0, data))

    def image_signature(self, reference: str, digest: str) -> bytes:
        """Return a signature for a lookaside server."""
        payload = _payload("atomic container signature", reference, digest)
        header = bytes([3, 0, _SHA256, _EDDSA]) + self._fingerprint[-8:] + b"\1"
        literal = _packet(_LITERAL, b"b\0" + _CREATED + payload)
        return _packet(_ONE_PASS, header) + literal + self._sign(0, payload)

    def _sign(self, kind: int, data: bytes, subpackets: bytes = b"") -> bytes:
        subpackets += b"\5\2" + _CREATED + b"\x16\x21\4" + self._fingerprint
        head = bytes([4, kind, _EDDSA, _SHA256]) + len(subpackets).to_bytes(2) + subpackets
        digest = hashlib.sha256(data + head + b"\4\xff" + len(head).to_bytes(4)).digest()
        signature = self._key.sign(digest)
        issuer = b"\0\x0a\x09\x10" + self._fingerprint[-8:]
        numbers = _integer(signature[:32]) + _integer(signature[32:])
        return _packet(_SIGNATURE, head + issuer + digest[:2] + numbers)


class SigstoreKey:
    """A key like those of `cosign generate-key-pair` that depends only on its name."""

    def __init__(self, name: str) -> None:
        self._key = ec.derive_private_key(int.from_bytes(_seed(name)[:31]), ec.SECP256R1())
        form = serialization.PublicFormat.SubjectPublicKeyInfo
        self.public = self._key.public_key().public_bytes(serialization.Encoding.PEM, form)

    def image_signature(self, repository: str, digest: str) -> tuple[bytes, bytes]:
        """Return the payload and its signature."""
        payload = _payload("cosign container image signature", repository, digest)
        return payload, self._key.sign(payload, ec.ECDSA(hashes.SHA256()))


def _seed(name: str) -> bytes:
    return hashlib.sha256(name.encode()).digest()


def _payload(kind: str, reference: str, digest: str) -> bytes:
    identity = {"docker-reference": reference}
    image = {"docker-manifest-digest": digest}
    critical = {"type": kind, "identity": identity, "image": image}
    return json.dumps({"critical": critical, "optional": {}}).encode()


def _integer(data: bytes) -> bytes:
    return int.from_bytes(data).bit_length().to_bytes(2) + data.lstrip(b"\0")


def _packet(tag: int, body: bytes) -> bytes:
    return bytes([0xC0 | tag, 0xFF]) + len(body).to_bytes(4) + body


def _armor(what: str, data: bytes) -> bytes:
    crc = 0xB704CE
    for byte in data:
        crc ^= byte << 16
        for _ in range(8):
            crc = crc << 1 ^ (0x1864CFB if crc & 0x800000 else 0)
    text = f"{base64.encodebytes(data).decode()}={base64.b64encode(crc.to_bytes(3)).decode()}"
    return f"-----BEGIN PGP {what}-----\n\n{text}\n-----END PGP {what}-----\n".encode()


def aci(name: str, entries: Iterable[tuple[tarfile.TarInfo, bytes]], **fields: object) -> bytes:
    """Return an ACI of version 1.0 with these archive entries, and more fields in its manifest."""
    manifest = {
        "acKind": "ImageManifest",
        "acVersion": "0.8.11",
        "name": name,
        "labels": [{"name": "version", "value": "1.0"}],
        **fields,
    }
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for entry, data in [*entries, (tarfile.TarInfo("manifest"), json.dumps(manifest).encode())]:
            entry.size = len(data)
            archive.addfile(entry, io.BytesIO(data))
    return gzip.compress(buffer.getvalue(), 1, mtime=0)


def as_rootfs(layer: bytes) -> list[tuple[tarfile.TarInfo, bytes]]:
    """Return the entries of a tar archive, moved into the directory `rootfs`."""
    entries = []
    with tarfile.open(fileobj=io.BytesIO(layer)) as archive:
        for entry in archive.getmembers():
            file = archive.extractfile(entry) if entry.isreg() else None
            entry.name = f"rootfs/{entry.name}"
            entries.append((entry, file.read() if file else b""))
    return entries
