"""Fake transparency logs: a certificate log (RFC 6962) and a signature log (Rekor v1)."""

import base64
import datetime
import hashlib
import json
import threading
from collections.abc import Mapping, Sequence

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.utils import Prehashed
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from release.canonical import Json, encode
from release.signing.sigstore.bundle import pae

_ORIGIN = "log.example.org - 1"
_SHA256_ECDSA = bytes([4, 3])


class Key:
    """A log's signing key and the log ID derived from it."""

    def __init__(self) -> None:
        self._private = ec.generate_private_key(ec.SECP256R1())
        self.der = self._private.public_key().public_bytes(
            Encoding.DER, PublicFormat.SubjectPublicKeyInfo
        )
        self.id = hashlib.sha256(self.der).digest()

    def sign(self, data: bytes) -> bytes:
        """Return a DER-encoded ECDSA signature of `data`."""
        return self._private.sign(data, ec.ECDSA(SHA256()))


class CertificateLog:
    """A certificate transparency log that issues SCTs but stores nothing."""

    def __init__(self) -> None:
        self.key = Key()

    def sign(self, tbs: bytes, issuer_hash: bytes, now: datetime.datetime) -> bytes:
        """Return a signed certificate timestamp for a precertificate (RFC 6962, section 3.2)."""
        time = int(now.timestamp() * 1000).to_bytes(8)
        entry = issuer_hash + len(tbs).to_bytes(3) + tbs
        signature = self.key.sign(b"\0\0" + time + b"\0\1" + entry + b"\0\0")
        signed = _SHA256_ECDSA + len(signature).to_bytes(2) + signature
        return b"\0" + self.key.id + time + b"\0\0" + signed


class SignatureLog:
    """A Rekor log: a Merkle tree that issues inclusion proofs and signed entry timestamps."""

    def __init__(self) -> None:
        self.key = Key()
        self._leaves: list[bytes] = []
        self._lock = threading.Lock()

    def add(self, proposed: Mapping[str, object]) -> dict[str, Json]:
        """Append an entry and return the response in Rekor's format.

        Raises:
            ValueError: the entry's kind is unsupported, or its signature is invalid.
        """
        body = encode(_entry(proposed))
        with self._lock:
            index = len(self._leaves)
            self._leaves.append(hashlib.sha256(b"\0" + body).digest())
            leaves = list(self._leaves)
        time = int(datetime.datetime.now(datetime.UTC).timestamp())
        entry: dict[str, Json] = {
            "body": base64.b64encode(body).decode(),
            "integratedTime": time,
            "logID": self.key.id.hex(),
            "logIndex": index,
        }
        proof: dict[str, Json] = {
            "logIndex": index,
            "rootHash": _root(leaves).hex(),
            "treeSize": len(leaves),
            "hashes": [node.hex() for node in _path(index, leaves)],
            "checkpoint": self._checkpoint(leaves),
        }
        entry_timestamp = base64.b64encode(self.key.sign(encode(entry))).decode()
        verification: dict[str, Json] = {
            "signedEntryTimestamp": entry_timestamp,
            "inclusionProof": proof,
        }
        return {leaves[index].hex(): {**entry, "verification": verification}}

    def _checkpoint(self, leaves: Sequence[bytes]) -> str:
        root = base64.b64encode(_root(leaves)).decode()
        text = f"{_ORIGIN}\n{len(leaves)}\n{root}\n"
        signature = base64.b64encode(self.key.id[:4] + self.key.sign(text.encode())).decode()
        return f"{text}\n\N{EM DASH} log.example.org {signature}\n"


def _entry(proposed: Mapping[str, object]) -> dict[str, Json]:
    """Verify the signature of a proposed entry and return the entry in its logged form."""
    document = json.loads(json.dumps(proposed))
    try:
        if document["kind"] == "hashedrekord":
            spec = document["spec"]
            digest = bytes.fromhex(spec["data"]["hash"]["value"])
            signature = base64.b64decode(spec["signature"]["content"])
            key = _public_key(spec["signature"]["publicKey"]["content"])
            key.verify(signature, digest, ec.ECDSA(Prehashed(SHA256())))
            return {"apiVersion": "0.0.1", "kind": "hashedrekord", "spec": spec}
        if document["kind"] == "dsse":
            return _envelope_entry(document["spec"]["proposedContent"])
    except (KeyError, TypeError, InvalidSignature) as error:
        raise ValueError(f"malformed entry, or wrong signature: {error!r}") from error
    raise ValueError("entries of this kind are not logged")


def _envelope_entry(content: Mapping[str, object]) -> dict[str, Json]:
    text = str(content["envelope"])
    verifiers = content["verifiers"]
    assert isinstance(verifiers, list)
    envelope = json.loads(text)
    payload = base64.b64decode(envelope["payload"])
    signature = envelope["signatures"][0]["sig"]
    signed = pae(envelope["payloadType"], payload)
    _public_key(verifiers[0]).verify(base64.b64decode(signature), signed, ec.ECDSA(SHA256()))
    spec: dict[str, Json] = {
        "envelopeHash": {"algorithm": "sha256", "value": hashlib.sha256(text.encode()).hexdigest()},
        "payloadHash": {"algorithm": "sha256", "value": hashlib.sha256(payload).hexdigest()},
        "signatures": [{"signature": signature, "verifier": verifiers[0]}],
    }
    return {"apiVersion": "0.0.1", "kind": "dsse", "spec": spec}


def _public_key(certificate: str) -> ec.EllipticCurvePublicKey:
    key = x509.load_pem_x509_certificate(base64.b64decode(certificate)).public_key()
    assert isinstance(key, ec.EllipticCurvePublicKey)
    return key


def _split(size: int) -> int:
    return 1 << ((size - 1).bit_length() - 1)


def _root(leaves: Sequence[bytes]) -> bytes:
    """Return the Merkle tree hash (RFC 6962, section 2.1)."""
    if len(leaves) == 1:
        return leaves[0]
    middle = _split(len(leaves))
    return hashlib.sha256(b"\1" + _root(leaves[:middle]) + _root(leaves[middle:])).digest()


def _path(index: int, leaves: Sequence[bytes]) -> list[bytes]:
    """Return the audit path of a leaf (RFC 6962, section 2.1.1)."""
    if len(leaves) == 1:
        return []
    middle = _split(len(leaves))
    if index < middle:
        return [*_path(index, leaves[:middle]), _root(leaves[middle:])]
    return [*_path(index - middle, leaves[middle:]), _root(leaves[:middle])]
