"""Tell a damaged file from a good one, for the files whose name says what they must contain."""

import re
from pathlib import Path

from tuf.api.exceptions import RepositoryError as TufError
from tuf.api.metadata import Metadata, Root

from release.repository.bucket import contents
from release.repository.bucket.headers import digest_in
from release.repository.statements import (
    StatementFolder,
    is_index_path,
    is_statement_path,
    is_valid_index,
)

_DIGEST = re.compile(r"[0-9a-f]{64}")
_NUMBERED = re.compile(r"metadata/\d+\.[^/]+\.json")


def named_digest(path: Path) -> str | None:
    """Return the SHA-256 in the name of a target or an archived package."""
    return path.name if _DIGEST.fullmatch(path.name) else digest_in(path.name)


def is_intact(directory: Path, name: str) -> bool:
    """Return False if a file of a repository is missing, or is known to be damaged."""
    path = directory / name
    if not path.is_file():
        return False
    if digest := named_digest(path):
        return contents.sha256_of(path) == digest
    if is_statement_path(name):
        return StatementFolder.file_name(path.read_bytes()) == path.name
    if is_index_path(name):
        return is_valid_index(path.read_bytes())
    if _NUMBERED.fullmatch(name):
        try:
            document: Metadata[Root] = Metadata.from_bytes(path.read_bytes())
            if isinstance(document.signed, Root):
                document.signed.verify_delegate("root", document.signed_bytes, document.signatures)
        except TufError:
            return False
    return True
