"""The content-addressable storage and the action cache, as files below one directory.

Files are renamed into place but not synced. A blob is verified when it is stored and whenever it
becomes an input, so a file that a power failure damaged is deleted and uploaded again.
"""

import hashlib
import os
import re
import shutil
import tempfile
import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

from google.protobuf.message import DecodeError

from services.lib.files import remove_tree
from tools.remote import reapi_pb2 as pb
from tools.remote.protocol import CHUNK, digest_of

IN_USE_S = 3600.0
"""A file that was used this recently is kept, because a running build may still need it."""
RESERVE = 5 * 10**9
"""The free bytes that old files must leave on the disk for uploads and running steps."""


class InvalidRequest(Exception):
    """A client sent something that the API does not allow."""


class MissingBlob(Exception):
    """A blob is not in the storage."""

    def __init__(self, digest: pb.Digest) -> None:
        super().__init__(f"blob {digest.hash}/{digest.size_bytes} is missing")


class Storage:
    """Blobs and action results.

    The least recently used are removed beyond `limit` bytes, or when the disk is nearly full.
    """

    def __init__(self, directory: Path, limit: int) -> None:
        self._blobs = directory / "blobs"
        self._results = directory / "results"
        self._incoming = directory / "incoming"
        self._limit = limit
        with suppress(FileNotFoundError):
            remove_tree(self._incoming)
        for path in (self._blobs, self._results, self._incoming):
            path.mkdir(parents=True, exist_ok=True)

    def has(self, digest: pb.Digest) -> bool:
        """Return whether a blob is present, and mark it as used."""
        path = self._blobs / _name(digest)
        try:
            os.utime(path)
            return path.stat().st_size == digest.size_bytes
        except FileNotFoundError:
            return digest == digest_of(b"")  # The empty blob needs no file.

    def put(self, digest: pb.Digest, chunks: Iterable[bytes]) -> None:
        """Store a blob. Raises InvalidRequest if the content does not match the digest."""
        target = self._blobs / _name(digest)
        hasher = hashlib.sha256()
        size = 0
        descriptor, temporary = tempfile.mkstemp(dir=self._incoming)
        try:
            with open(descriptor, "wb") as file:
                for data in chunks:
                    hasher.update(data)
                    size += file.write(data)
                    if size > digest.size_bytes:
                        break
            if (hasher.hexdigest(), size) != (digest.hash, digest.size_bytes):
                raise InvalidRequest(f"the content does not match {digest.hash}")
            os.rename(temporary, target)
        finally:
            Path(temporary).unlink(missing_ok=True)

    def add(self, content: bytes | Path) -> pb.Digest:
        """Store some bytes or a copy of a file, and return the digest."""
        digest = digest_of(content)
        self.put(digest, _chunks(content) if isinstance(content, Path) else [content])
        return digest

    def read(self, digest: pb.Digest) -> Iterator[bytes]:
        """Yield a blob's content. Raises MissingBlob, at the end if the blob is damaged."""
        if not self.has(digest):
            raise MissingBlob(digest)
        path = self._blobs / digest.hash
        hasher = hashlib.sha256()
        with suppress(FileNotFoundError):
            for data in _chunks(path):
                hasher.update(data)
                yield data
        if hasher.hexdigest() != digest.hash:
            path.unlink(missing_ok=True)
            raise MissingBlob(digest)

    def result(self, action: pb.Digest) -> pb.ActionResult | None:
        """Return the cached result of an action, if all blobs that it refers to are present."""
        path = self._results / _name(action)
        try:
            result = pb.ActionResult.FromString(path.read_bytes())
            os.utime(path)
            blobs = [result.stdout_digest, result.stderr_digest]
            blobs += (file.digest for file in result.output_files)
            for output in result.output_directories:
                tree = pb.Tree.FromString(b"".join(self.read(output.tree_digest)))
                blobs += (
                    file.digest
                    for directory in (tree.root, *tree.children)
                    for file in directory.files
                )
            return result if all(map(self.has, blobs)) else None
        except FileNotFoundError, DecodeError, InvalidRequest, MissingBlob:
            return None

    def remember(self, action: pb.Digest, result: pb.ActionResult) -> None:
        """Cache the result of an action."""
        descriptor, temporary = tempfile.mkstemp(dir=self._incoming)
        with open(descriptor, "wb") as file:
            file.write(result.SerializeToString())
        os.rename(temporary, self._results / _name(action))

    def make_room(self) -> None:
        """Trim the storage if the disk is nearly full. Otherwise this takes no time."""
        if self._shortage() > 0:
            self.trim()

    def trim(self) -> None:
        """Remove the least recently used files until both the limit and the reserve are met."""
        entries = []
        for path in (*self._blobs.iterdir(), *self._results.iterdir()):
            with suppress(FileNotFoundError):
                info = path.stat()
                entries.append((info.st_mtime, info.st_size, path))
        excess = max(sum(size for _, size, _ in entries) - self._limit, self._shortage())
        for used_at, size, path in sorted(entries):
            if excess <= 0 or used_at > time.time() - IN_USE_S:
                return
            path.unlink(missing_ok=True)
            excess -= size

    def _shortage(self) -> int:
        return RESERVE - shutil.disk_usage(self._blobs).free


def _name(digest: pb.Digest) -> str:
    if not re.fullmatch(r"[0-9a-f]{64}", digest.hash) or digest.size_bytes < 0:
        raise InvalidRequest(f"{digest.hash[:80]!r} is not a SHA-256 digest")
    return digest.hash


def _chunks(path: Path) -> Iterator[bytes]:
    with path.open("rb") as file:
        while data := file.read(CHUNK):
            yield data
