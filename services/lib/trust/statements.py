"""Where a repository keeps the statements of rebuilders, and how a machine verifies one.

    reproductions/<version>/index.json                  the names of all statements
    reproductions/<version>/<16 digits>.sigstore.json   a statement
    reproductions/<version>/key-<ID>.sigstore.json      a copy of one key's newest statement

Anyone can hand in a statement, and clients read only the beginning of the index. The copy lets a
machine find the statement of a key however long the index is. Older publishers wrote no copies.

A statement is an in-toto statement in a DSSE envelope, in a Sigstore bundle.
`release.assurance.rebuilds` writes it.
"""

from __future__ import annotations

import base64
import datetime
import hashlib
import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol, TypeVar

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import load_der_public_key

from services.lib.release.version import Version
from services.lib.trust.layout import CUSTOM_KEY

FOLDER = "reproductions"
SUFFIX = ".sigstore.json"
PREDICATE = f"https://{CUSTOM_KEY}.example.org/reproduction/v1"
"""The predicate type. It is the same for every brand."""
MAX_BYTES = 1 << 20
MAX_LISTED = 256
"""The number of entries of the index that a client reads."""

_PAYLOAD_TYPE = b"application/vnd.in-toto+json"
_STATEMENT_TYPE = "https://in-toto.io/Statement/v1"
_LISTED = re.compile(rf"[0-9a-f]{{16}}{re.escape(SUFFIX)}")
_MALFORMED = (ValueError, KeyError, TypeError, AttributeError, RecursionError)


def key_id(der: bytes) -> str:
    """Return the ID of a public key: the SHA-256 of its DER form. A bundle's hint has the same."""
    return hashlib.sha256(der).hexdigest()


def claimed_key_id(bundle: bytes) -> str | None:
    """Return the ID of the key that a bundle names. The signature is not checked."""
    try:
        hint = json.loads(bundle)["verificationMaterial"]["publicKey"]["hint"]
        digest = base64.b64decode(hint, validate=True)
    except _MALFORMED:
        return None
    return digest.hex() if len(digest) == hashlib.sha256().digest_size else None


def path_by_key(version: Version, key: str) -> str:
    """Return the path of the newest statement by the key with this ID."""
    return f"{FOLDER}/{version}/key-{key}{SUFFIX}"


def index_path(version: Version) -> str:
    """Return the path of the index."""
    return f"{FOLDER}/{version}/index.json"


def listed_paths(version: Version, index: bytes) -> list[str]:
    """Return the paths of the first statements in an index. A malformed index lists none."""
    try:
        names = [name for name in json.loads(index) if _LISTED.fullmatch(str(name))]
    except _MALFORMED:
        return []
    return [f"{FOLDER}/{version}/{name}" for name in names[:MAX_LISTED]]


@dataclass(frozen=True, slots=True)
class Rebuild:
    """A verified statement.

    Attributes:
        digests: the SHA-256 of each file that the rebuilder has built, by file name.
        different: the names of the files whose published digest is another.
    """

    bundle: bytes
    finished: datetime.datetime
    digests: Mapping[str, str]
    different: tuple[str, ...]


class Dated(Protocol):
    @property
    def finished(self) -> datetime.datetime: ...

    @property
    def different(self) -> tuple[str, ...]: ...


_Dated = TypeVar("_Dated", bound=Dated)


def decisive(of_one_key: Sequence[_Dated], latest: datetime.datetime) -> _Dated:
    """Return the one that counts among a key's statements: the newest.

    Of two with the same time, the one that disputes more files counts. A success that is dated
    after `latest` ends no dispute, because it would outrank every honest later statement.
    """
    countable = [
        statement
        for statement in of_one_key
        if statement.different or statement.finished.timestamp() <= latest.timestamp()
    ]
    has_dispute = any(statement.different for statement in of_one_key)
    return max(
        countable if has_dispute else of_one_key,
        key=lambda statement: (statement.finished.timestamp(), len(statement.different)),
    )


def verified(bundle: bytes, der: bytes, version: Version) -> Rebuild | None:
    """Return the statement in a bundle, if it is about `version`, and the key has signed it."""
    key = load_der_public_key(der)
    assert isinstance(key, ec.EllipticCurvePublicKey)
    try:
        envelope = json.loads(bundle)["dsseEnvelope"]
        payload = base64.b64decode(envelope["payload"], validate=True)
        (signature,) = envelope["signatures"]
        # DSSE signs the payload in this form, its "pre-authentication encoding".
        signed = b"DSSEv1 %d %b %d %b" % (len(_PAYLOAD_TYPE), _PAYLOAD_TYPE, len(payload), payload)
        key.verify(base64.b64decode(signature["sig"], validate=True), signed, ec.ECDSA(SHA256()))
        statement = json.loads(payload)
        predicate = statement["predicate"]
        kind = statement["_type"], statement["predicateType"], predicate["version"]
        if kind != (_STATEMENT_TYPE, PREDICATE, str(version)):
            return None
        digests = {name: str(digest) for name, digest in predicate["rebuilt"].items()}
        # The subjects have the published digests, even after a failed rebuild.
        different = tuple(
            subject["name"]
            for subject in statement["subject"]
            if digests.get(subject["name"]) != subject["digest"]["sha256"]
        )
        finished = datetime.datetime.fromisoformat(predicate["finishedOn"])
        return Rebuild(bundle, finished, digests, different)
    except (InvalidSignature, *_MALFORMED):
        return None
