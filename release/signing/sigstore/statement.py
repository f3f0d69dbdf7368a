"""Parse in-toto v1 statements. A statement makes a claim (predicate) about files (subjects)."""

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass

from release.signing.sigstore.errors import BundleError

TYPE = "https://in-toto.io/Statement/v1"
_SHA256 = re.compile(r"[0-9a-f]{64}")


@dataclass(frozen=True, slots=True)
class Statement:
    """An in-toto statement. `subjects` maps file names to hexadecimal SHA-256 digests."""

    predicate_type: str
    subjects: Mapping[str, str]
    predicate: object


def parse_statement(payload: bytes, where: str) -> Statement:
    """Parse the payload of a DSSE envelope. `where` is the file name to use in error messages.

    Raises:
        BundleError: the statement is malformed, or a subject has no SHA-256 digest.
    """
    try:
        document = json.loads(payload)
        if document["_type"] != TYPE:
            raise BundleError(f"{where}: not an in-toto statement of version 1")
        subjects = {entry["name"]: entry["digest"]["sha256"] for entry in document["subject"]}
        if not subjects or not all(_SHA256.fullmatch(digest) for digest in subjects.values()):
            raise BundleError(f"{where}: needs at least one subject, each with a SHA-256 digest")
        return Statement(document["predicateType"], subjects, document.get("predicate"))
    except (KeyError, TypeError, ValueError, RecursionError) as error:
        raise BundleError(f"{where}: not an in-toto statement: {error!r}") from error
