"""Transactions in object storage, which has neither locks nor renames.

A transaction notes the timestamp's revision, writes its files, and commits by replacing the
timestamp on the condition that it is unchanged. With any number of publishers, which may crash or
lose a reply at any request, the following always holds:

1. Every file that the timestamp leads to exists and has its signed content. Targets are named by
   their digest. Numbered metadata is created exclusively, and taken numbers are skipped.
2. The timestamp's version grows by one with each commit, and no commit discards an earlier one.
3. A transaction that reports success is published. One that raises `UncertainError` may be. One
   that raises anything else is not.
4. A numbered or hashed name never gets another content, so caches may keep it forever.

A failed transaction removes nothing, because another one may share its files. They are left to the
garbage collector; see `unreferenced`.
"""

import functools
import hashlib
import json
from collections.abc import Collection, Mapping
from contextlib import suppress

from release.repository import unreferenced
from release.repository.bucket import BucketError, BucketPath, contents
from release.repository.bucket.client import TRANSFERS, in_parallel
from release.repository.bucket.contents import DigestError, Progress
from release.repository.bucket.headers import digest_in
from release.repository.errors import (
    BusyError,
    ConflictError,
    DamagedError,
    RepositoryError,
    UncertainError,
)
from release.repository.transaction import TIMESTAMP, Copy, Transaction

CREATING = ".creating"
"""Marks metadata that has never had a timestamp, as opposed to one that has lost it."""


class BucketTransaction(Transaction):
    """A transaction in a bucket. Create it before reading the metadata that it will change."""

    def __init__(self, directory: BucketPath) -> None:
        super().__init__()
        self._directory = directory
        self._bucket = directory.bucket
        self._metadata = directory / "metadata"
        self._targets = directory / "targets"
        self._bucket.probe(self._metadata.key)
        # The timestamp that this transaction replaces. It is None in a new repository.
        self._base = self._bucket.get((self._metadata / TIMESTAMP).key)
        self._is_marked = False  # Whether `CREATING` has been written.
        self._published = False

    @property
    def published(self) -> bool:
        """Whether the transaction is known to be committed."""
        return self._published

    def copy(self, copies: list[Copy], progress: Progress = lambda _: None) -> None:
        """Upload the files that an earlier attempt has not left there."""

        def upload(copy: Copy) -> None:
            target = self._targets / copy.location
            try:
                contents.transfer(copy.source, target, copy.sha256, copy.size, progress)
            except DigestError as error:
                message = f"{copy.source} does not match its manifest entry"
                raise DamagedError(message, "rebuild it") from error

        self._reserve([item.location for item in copies])
        in_parallel(upload, sorted(copies, key=lambda item: -item.size), TRANSFERS)

    def link(self, old: str, new: str) -> None:
        """Let the server copy an object."""
        source = self._targets / old
        target = self._targets / new
        self._reserve([new])
        contents.transfer(source, target, digest_in(target.name) or "", source.stat().st_size)

    def put(self, location: str, data: bytes) -> None:
        """Upload a small file, unless it is there."""
        self._reserve([location])
        key = (self._targets / location).key
        if not self._bucket.has(key, hashlib.sha256(data).hexdigest(), len(data)):
            self._bucket.put(key, data)

    def write_metadata(self, name: str, data: bytes) -> bool:
        """Create a version exclusively."""
        self._reserve(())
        path = self._metadata / name
        if is_ours := self._bucket.swap(path.key, data, None):
            self.written.add(path)
        return is_ours

    def publish(self, timestamp: bytes, roots: Mapping[str, bytes]) -> None:
        """Replace the timestamp if it is unchanged.

        Raises:
            ConflictError: another publisher was first.
            UncertainError: the outcome is unknown.
        """
        key = (self._metadata / TIMESTAMP).key
        expected = self._base.revision if self._base else None
        if self._base:  # Leave a receipt for the previous publisher; see `_was_replaced`.
            self._bucket.put(self._receipt(self._base.data), _digest(self._base.data))
        if roots and self._bucket.get(key) != self._base:
            raise self._conflict()  # A root cannot be taken back, so look first.
        self._write_roots(roots)
        try:
            self._published = self._bucket.swap(key, timestamp, expected)
        except BucketError as error:  # Even a refusal may be that of a repeated request.
            raise self._uncertain(error.message) from error
        self._published = self._published or self._was_replaced(timestamp)
        if not self._published:
            raise self._conflict()
        if self._base is None:
            with suppress(BucketError):
                (self._metadata / CREATING).unlink()

    def undo(self) -> None:
        """Leave everything to the garbage collector."""

    def _write_roots(self, roots: Mapping[str, bytes]) -> None:
        for name, data in roots.items():
            if not self.write_metadata(name, data):
                raise RepositoryError(
                    f"{self._metadata / name} differs from the one in the key directory",
                    "copy it into the key directory; a published root is never replaced",
                )

    def _receipt(self, timestamp: bytes) -> str:
        """Return the key under which the next publisher notes the digest of this version."""
        return (self._metadata / f".timestamp-{timestamp_version(timestamp)}").key

    def _was_replaced(self, timestamp: bytes) -> bool:
        """Return whether our timestamp took effect unnoticed, and another has followed it.

        That can happen if the reply to our write was lost. Before a publisher replaces a timestamp,
        it stores that timestamp's digest as a *receipt*, which then shows whose version it was.
        """
        try:
            current = self._bucket.get((self._metadata / TIMESTAMP).key)
            if not current or timestamp_version(current.data) <= timestamp_version(timestamp):
                return False
            receipt = self._bucket.get(self._receipt(timestamp))
        except BucketError as error:
            raise self._uncertain(error.message) from error
        if receipt is None:
            raise self._uncertain("another program has replaced the timestamp")
        return receipt.data == _digest(timestamp)

    @functools.cached_property
    def _recorded(self) -> Collection[str]:
        """The paths that the garbage collector has recorded as unreferenced.

        They are read only once. A path that is recorded later has a whole grace period left, which
        outlasts a transaction.
        """
        found = self._bucket.get((self._directory / unreferenced.FILE).key)
        return unreferenced.decode(found.data if found else None).keys()

    def _reserve(self, locations: Collection[str]) -> None:
        """Keep the garbage collector away from targets that we are about to use.

        In a new repository, this also writes the marker `CREATING`. So every write calls it first,
        even one that uses no target.
        """
        if self._base is None and not self._is_marked:
            self._bucket.put((self._metadata / CREATING).key, b"")
            self._is_marked = True
        paths = {f"targets/{location}" for location in locations}

        def without_them(data: bytes | None) -> bytes:
            entries = unreferenced.decode(data)
            for path in sorted(paths & entries.keys()):
                if entries.pop(path).is_claimed:
                    raise BusyError(
                        f"a refresh is removing {self._directory / path}, or was interrupted",
                        "nothing was published; let it finish, or wait an hour and refresh again",
                        command="./strake refresh",
                    )
            return unreferenced.encode(entries)

        if any(path in self._recorded for path in paths):
            self._bucket.update((self._directory / unreferenced.FILE).key, without_them)
        self.written |= {self._directory / path for path in paths}

    def _conflict(self) -> ConflictError:
        return ConflictError(
            f"another publisher changed {self._directory} meanwhile; nothing was published",
            "run the command again",
        )

    def _uncertain(self, reason: str) -> UncertainError:
        return UncertainError(
            f"it is unknown whether the change was published: {reason}",
            "the repository is whole either way; look before you repeat the command",
            command="./strake channels",
        )


def timestamp_version(timestamp: bytes) -> int:
    """Return the version of a timestamp without verifying it, or 0 if it is malformed."""
    try:
        return int(json.loads(timestamp)["signed"]["version"])
    except ValueError, KeyError, TypeError:
        return 0


def _digest(data: bytes) -> bytes:
    return hashlib.sha256(data).hexdigest().encode()
