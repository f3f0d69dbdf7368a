"""Folders of signed statements in the repository directory, outside the TUF metadata.

Adding a statement needs no key that can publish. Whether it counts depends only on its signer.

    <folder>/<version>/<first 16 digits of the statement's SHA-256>.sigstore.json
    <folder>/<version>/index.json      the list of file names, for HTTP clients
"""

import hashlib
import json
import re
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass
from pathlib import Path

from release.canonical import encode
from release.repository.store import Store
from release.signing.sigstore import SUFFIX
from services.lib.release.version import Version

INDEX = "index.json"
MAX_STATEMENT_SIZE = 1 << 20
"""The size limit of a statement in bytes. A statement needs a few hundred bytes per artifact."""

_FOLDER = re.compile(r"(qualifications|reproductions)/\d+\.\d+\.\d+")
_NAME = re.compile(rf"[0-9a-f]{{16}}{re.escape(SUFFIX)}")

Fetch = Callable[[str, int], bytes | None]
"""Reads a repository file, given its path and a size limit. Returns None if it is missing."""


@dataclass(frozen=True, slots=True)
class StatementFolder:
    """One kind of statement.

    `max_statements` limits those fetched per release, so that a server cannot keep a client busy.
    """

    name: str
    max_statements: int

    @staticmethod
    def name_of(sha256: str) -> str:
        """Return the file name of the statement with this digest."""
        return f"{sha256[:16]}{SUFFIX}"

    @classmethod
    def file_name(cls, bundle: bytes) -> str:
        """Return the file name of a statement."""
        return cls.name_of(hashlib.sha256(bundle).hexdigest())

    def path(self, version: Version, name: str) -> str:
        """Return the path of a file, relative to the repository."""
        return f"{self.name}/{version}/{name}"

    def add(self, store: Store, version: Version, bundle: bytes) -> Path:
        """Store a statement durably and return its path. Adding it again has no effect."""
        store.refuse_moved()
        path = store.directory / self.path(version, self.file_name(bundle))

        def index(old: bytes | None) -> bytes:
            names = {*_names(old), *(file.name for file in path.parent.iterdir())}
            return encode(sorted(filter(_NAME.fullmatch, names)))

        store.update(path, lambda _: bundle)
        store.update(path.parent / INDEX, index)
        return path

    def read(self, store: Store, version: Version) -> Iterator[tuple[str, bytes]]:
        """Yield the file name and content of each statement in a repository."""
        return read_directory(store.directory / self.name / str(version))

    def vanished(self, store: Store, version: Version) -> list[str]:
        """Return the names of the statements that were added once, and are no longer there."""
        index = store.directory / self.path(version, INDEX)
        names = _names(index.read_bytes()) if index.is_file() else []
        return [name for name in names if not (index.parent / name).is_file()]

    def unavailable(self, version: Version, fetch: Fetch, fetched: Collection[str]) -> list[str]:
        """Return the names that the index lists, but that a client has not `fetched`.

        An index that lists nothing is damaged, and its own name is then returned.
        """
        index = fetch(self.path(version, INDEX), MAX_STATEMENT_SIZE)
        if index is None:
            return []
        names = _names(index)[: self.max_statements]
        return [name for name in names if name not in fetched] if names else [INDEX]

    def fetch(self, version: Version, fetch: Fetch) -> Iterator[tuple[str, bytes]]:
        """Yield the file name and content of each statement that the index lists.

        These files are not covered by TUF, so an invalid index or a missing statement is ignored.
        """
        index = fetch(self.path(version, INDEX), MAX_STATEMENT_SIZE)
        for name in _names(index)[: self.max_statements]:
            data = fetch(self.path(version, name), MAX_STATEMENT_SIZE)
            if data is not None:
                yield name, data


def is_statement_path(path: str) -> bool:
    """Return whether a path in a repository is that of a statement in its folder."""
    folder, _, name = path.rpartition("/")
    return bool(_FOLDER.fullmatch(folder) and _NAME.fullmatch(name))


def is_index_path(path: str) -> bool:
    """Return whether a path in a repository is that of the list of a release's statements."""
    folder, _, name = path.rpartition("/")
    return name == INDEX and bool(_FOLDER.fullmatch(folder))


def is_valid_index(index: bytes) -> bool:
    """Return whether an index lists any statement, as each one does when it is written."""
    return bool(_names(index))


def read_directory(directory: Path) -> Iterator[tuple[str, bytes]]:
    """Yield the file name and content of each statement in a directory, which may be missing."""
    for path in sorted(directory.iterdir()) if directory.is_dir() else ():
        is_statement = _NAME.fullmatch(path.name) and path.is_file()
        if is_statement and path.stat().st_size <= MAX_STATEMENT_SIZE:
            yield path.name, path.read_bytes()


def _names(index: bytes | None) -> list[str]:
    try:
        names = json.loads(index or b"[]")
    except ValueError, RecursionError:
        return []
    if not isinstance(names, list):
        return []
    return [each for each in names if isinstance(each, str) and _NAME.fullmatch(each)]
