"""The directory of an OSTree repository in archive mode.

New objects are staged, synced, and only then renamed into place. An object that exists is therefore
complete, also after a power cut, and an interrupted export can be run again. An object that was
damaged later counts as missing, so adding it again repairs it.
"""

import fcntl
import hashlib
import os
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from release.errors import ReleaseError
from release.publishing.export.ostree.objects import (
    MALFORMED,
    Commit,
    Directory,
    File,
    Kind,
    ObjectName,
    parse_dirtree,
)
from services.lib import files

_CONFIG = b"[core]\nrepo_version=1\nmode=archive-z2\n"
_DIRECTORIES = ("objects", "refs/heads", "refs/mirrors", "refs/remotes", "state", "tmp")
_START_AGAIN = "export to an empty directory"


class OstreeError(ReleaseError):
    """Releases cannot be exported to an OSTree repository."""


class Store:
    """A locked repository.

    Attributes:
        scratch: a directory for temporary files, on the repository's file system.
    """

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.scratch = directory / "tmp/export"
        self._staged: set[ObjectName] = set()
        self._intact: set[ObjectName] = set()
        self._intact_trees: set[Directory] = set()

    @classmethod
    @contextmanager
    def opened(cls, directory: Path) -> Iterator[Store]:
        """Lock a repository, and create it if the directory is missing or empty.

        Raises:
            OstreeError: the directory holds something else, or another export is running.
        """
        directory.mkdir(parents=True, exist_ok=True)
        descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
        try:
            try:
                fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise OstreeError(
                    f"another export is writing to {directory}", "wait until it has finished"
                ) from None
            store = cls(directory)
            store._initialize()
            try:
                yield store
            finally:
                files.remove_tree(store.scratch)
        finally:
            os.close(descriptor)

    def add_file(self, file: File) -> bytes:
        """Stage a file and return its checksum. Threads may add different files at once."""
        name = ObjectName(Kind.FILEZ, file.checksum())
        if self._is_new(name):
            self._stage(name, file.archived())
        return name.checksum

    def add_metadata(self, kind: Kind, data: bytes) -> bytes:
        """Stage an object that is not a file, and return its checksum."""
        name = ObjectName(kind, hashlib.sha256(data).digest())
        if self._is_new(name):
            self._stage(name, data)
        return name.checksum

    def publish_objects(self) -> None:
        """Move the staged objects into the repository, durably."""
        for name in self._staged:
            with self._staging_path(name).open("rb") as file:
                os.fsync(file.fileno())
        for name in sorted(self._staged):
            self.path(name).parent.mkdir(exist_ok=True)
            self._staging_path(name).rename(self.path(name))
        for parent in {self.path(name).parent for name in self._staged}:
            files.sync_directory(parent)
        files.sync_directory(self.directory / "objects")
        self._intact |= self._staged
        self._staged.clear()

    def path(self, name: ObjectName) -> Path:
        """Return the location of an object."""
        digits = name.checksum.hex()
        return self.directory / "objects" / digits[:2] / f"{digits[2:]}.{name.kind.name.lower()}"

    def read_metadata(self, name: ObjectName) -> bytes:
        """Return an object that is not a file. Raises OstreeError if it is missing or damaged."""
        data = self._read(name)
        if hashlib.sha256(data).digest() != name.checksum:
            raise self._damaged(name)
        return data

    def read_file(self, name: ObjectName) -> File:
        """Return a file object. Raises OstreeError if it is missing or damaged."""
        try:
            file = File.from_archived(self._read(name))
        except MALFORMED as error:
            raise self._damaged(name) from error
        if file.checksum() != name.checksum:
            raise self._damaged(name)
        return file

    def reachable(self, directory: Directory) -> Iterator[ObjectName]:
        """Yield the objects of a directory and of everything below it. Raises OstreeError."""
        tree = ObjectName(Kind.DIRTREE, directory.tree)
        yield from (tree, ObjectName(Kind.DIRMETA, directory.meta))
        checksums, subdirectories = parse_dirtree(self.read_metadata(tree))
        yield from (ObjectName(Kind.FILEZ, checksum) for checksum in checksums)
        for subdirectory in subdirectories:
            yield from self.reachable(subdirectory)

    def check(self, directory: Directory) -> None:
        """Verify a directory and everything below it. Each object is read only once.

        Raises:
            OstreeError: an object is missing or damaged.
        """
        if directory in self._intact_trees:
            return
        checksums, subdirectories = parse_dirtree(
            self.read_metadata(ObjectName(Kind.DIRTREE, directory.tree))
        )
        self._verify(ObjectName(Kind.DIRMETA, directory.meta))
        for checksum in checksums:
            self._verify(ObjectName(Kind.FILEZ, checksum))
        for subdirectory in subdirectories:
            self.check(subdirectory)
        self._intact_trees.add(directory)

    def remove_broken_commits(self, except_for: Collection[bytes]) -> int:
        """Remove the commits of withdrawn releases that have lost objects. Return their number."""
        removed = 0
        for path in sorted(self.directory.glob("objects/??/*.commit")):
            with suppress(*MALFORMED):  # not a file that an export wrote
                name = ObjectName(Kind.COMMIT, bytes.fromhex(path.parent.name + path.stem))
                try:
                    commit = Commit.decode("", self.read_metadata(name))
                    if commit.manifest and name.checksum not in except_for:
                        self.check(commit.root)
                except OstreeError:
                    path.unlink()
                    removed += 1
        return removed

    def refs(self) -> list[str]:
        """Return the names of the refs, sorted."""
        heads = self.directory / "refs/heads"
        return sorted(str(path.relative_to(heads)) for path in heads.rglob("*") if path.is_file())

    def history(self, ref: str) -> list[Commit]:
        """Return the commits of a ref, oldest first. Raises OstreeError."""
        path = self.directory / "refs/heads" / ref
        try:
            checksum = bytes.fromhex(path.read_text("ascii")) if path.exists() else b""
        except ValueError:
            raise OstreeError(f"{path} does not hold a commit ID", _START_AGAIN) from None
        commits = []
        while checksum:
            commit = Commit.decode(ref, self.read_metadata(ObjectName(Kind.COMMIT, checksum)))
            if not commit.manifest:
                raise OstreeError(
                    f"the ref {ref} in {self.directory} has commits of another program",
                    _START_AGAIN,
                )
            commits.append(commit)
            checksum = commit.parent
        return commits[::-1]

    def set_ref(self, ref: str, commit: Commit | None) -> None:
        """Point a ref at a commit, or remove the ref."""
        if commit is None:
            (self.directory / "refs/heads" / ref).unlink(missing_ok=True)
        else:
            self.write(f"refs/heads/{ref}", f"{commit.checksum().hex()}\n".encode())

    def write(self, name: str, data: bytes) -> bool:
        """Replace a file of the repository atomically. Return whether that changed it."""
        path = self.directory / name
        if path.exists() and path.read_bytes() == data:
            return False
        path.parent.mkdir(parents=True, exist_ok=True)
        with files.atomic_writer(path, temporary=self.scratch / "file") as file:
            file.write(data)
        return True

    def _initialize(self) -> None:
        config = self.directory / "config"
        if not config.is_file():
            present = (path for path in self.directory.iterdir() if path.name != "lost+found")
            if other := next(present, None):
                raise OstreeError(
                    f"{self.directory} is not an OSTree repository: it contains {other.name}",
                    _START_AGAIN,
                )
            files.write(config, _CONFIG)
        elif b"mode=archive" not in config.read_bytes().replace(b" ", b""):
            raise OstreeError(
                f"{self.directory} is not an OSTree repository in archive mode", _START_AGAIN
            )
        for name in _DIRECTORIES:
            (self.directory / name).mkdir(parents=True, exist_ok=True)
        if self.scratch.exists():
            files.remove_tree(self.scratch)
        self.scratch.mkdir()

    def _is_new(self, name: ObjectName) -> bool:
        if name in self._staged:
            return False
        try:
            self._verify(name)
        except OstreeError:
            return True
        return False

    def _verify(self, name: ObjectName) -> None:
        if name not in self._intact:
            read = self.read_file if name.kind is Kind.FILEZ else self.read_metadata
            read(name)  # This raises if the object is missing or damaged.
            self._intact.add(name)

    def _stage(self, name: ObjectName, data: bytes) -> None:
        self._staging_path(name).write_bytes(data)
        self._staged.add(name)

    def _staging_path(self, name: ObjectName) -> Path:
        return self.scratch / f"{name.checksum.hex()}.{name.kind}"

    def _read(self, name: ObjectName) -> bytes:
        try:
            return self.path(name).read_bytes()
        except FileNotFoundError:
            raise OstreeError(f"{self.path(name)} is missing", _START_AGAIN) from None

    def _damaged(self, name: ObjectName) -> OstreeError:
        return OstreeError(f"{self.path(name)} is damaged", _START_AGAIN)
