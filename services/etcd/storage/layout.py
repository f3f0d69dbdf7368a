"""The layout of the data directory.

    DIR/member/wal/       WAL segments
    DIR/member/snap/      snapshot files
    DIR/member/identity   the cluster ID, member ID and history ID, as JSON
    DIR/member/unconfirmed  the ID of a founding member, until it first takes part in raft
    DIR/member/lock       locked while a process uses the directory
    DIR/proxy/cluster     instead of member/, in a proxy: the cluster's peer URLs, as JSON

The directories are the same as in upstream etcd, so tools that measure disk usage or wipe a member
keep working. The file formats differ from upstream's.
"""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
import re
from dataclasses import dataclass
from pathlib import Path

from services.etcd.storage.errors import DataDirError
from services.etcd.storage.files import PosixFiles
from services.lib import files

_UPSTREAM_WAL = re.compile(rb".{8}\x08\x04", re.DOTALL)
"""The start of an upstream segment: a record's length, and the record type for a checksum."""


@dataclass(frozen=True, slots=True)
class Identity:
    """The cluster ID, member ID and member name that a data directory belongs to."""

    cluster: int
    member: int
    name: str = ""
    history: str = ""
    """Tells clusters with the same ID apart, once it is known. See `member.probes.history`."""


class DataDir:
    """A member's data directory. Call `lock` before using it.

    `wal_dir` may be outside the directory. See `PosixFiles` for `fsync`. Methods raise DataDirError
    or OSError.
    """

    def __init__(self, path: Path, wal_dir: Path | None = None, fsync: bool = True) -> None:
        self.path = path
        self._fsync = fsync
        self.member = path / "member"
        self.cluster_file = path / "proxy" / "cluster"
        self._wal_dir = wal_dir or self.member / "wal"
        self._lock: int | None = None

    @property
    def exists(self) -> bool:
        """Whether the directory contains an initialized member."""
        return (self.member / "identity").is_file()

    def reject_upstream_format(self) -> None:
        """Raise DataDirError if upstream etcd created this directory."""
        if (self.member / "snap" / "db").exists():
            raise DataDirError(
                f"{self.path} was written by upstream etcd, whose data directory is not supported",
                "for v2 keys, start with an empty directory and run etcdctl import --snap OLD_DIR; "
                "for v3 keys, save a snapshot from upstream etcd (etcdctl snapshot save) and "
                "restore it",
                command="./strake run etcdutl snapshot restore FILE --data-dir NEW",
            )
        if not self.exists and any(map(_has_upstream_wal, (self._wal_dir, self.path / "wal"))):
            raise DataDirError(
                f"{self.path} was written by upstream etcd, whose data directory is not supported",
                "move it away, start with an empty directory, and import the v2 keys",
                command="etcdctl import --snap OLD_DIR",
            )

    def prepare(self) -> None:
        """Create the subdirectories. Reject a data directory of upstream etcd."""
        self.reject_upstream_format()
        for directory in (self.member, self.member / "snap", self._wal_dir):
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        for directory in (self.path.parent, self.path, self.member):
            files.sync_directory(directory)

    def remove_unused_member(self) -> None:
        """Unlock, and remove what `prepare` and `lock` created, unless it holds any data."""
        # `rmdir` fails on a directory that is not empty, which skips the remaining steps.
        with contextlib.suppress(OSError):
            (self.member / "snap").rmdir()
            (self.member / "lock").unlink()
            (self.member / "unconfirmed").unlink(missing_ok=True)
            if self._wal_dir.parent == self.member:
                self._wal_dir.rmdir()
            self.member.rmdir()
        self.unlock()

    def lock(self) -> None:
        """Lock the directory against other processes, until `unlock` or process exit."""
        fd = os.open(self.member / "lock", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            os.close(fd)
            raise DataDirError(
                f"{self.path} is in use by another process",
                "stop the other process, or use a different data directory",
            ) from None
        self._lock = fd

    def unlock(self) -> None:
        """Release the lock, so that another process may use the directory."""
        if self._lock is not None:
            os.close(self._lock)
            self._lock = None

    def wal(self) -> PosixFiles:
        """Return the WAL directory."""
        return PosixFiles(self._wal_dir, self._fsync)

    def snap(self) -> PosixFiles:
        """Return the snapshot directory."""
        return PosixFiles(self.member / "snap", self._fsync)

    def identity(self) -> Identity:
        """Read the identity file."""
        path = self.member / "identity"
        try:
            raw = json.loads(path.read_text())
            cluster = int(raw["cluster"], 16)
            member = int(raw["member"], 16)
            return Identity(cluster, member, raw.get("name", ""), raw.get("history", ""))
        except (ValueError, KeyError, OSError) as error:
            raise DataDirError(f"{path}: not readable: {error}") from error

    def write_identity(self, identity: Identity) -> None:
        """Durably write the identity file. This is the last step of initializing a member."""
        ids = {"cluster": f"{identity.cluster:x}", "member": f"{identity.member:x}"}
        text = json.dumps({**ids, "name": identity.name, "history": identity.history})
        files.write(self.member / "identity", f"{text}\n".encode())

    def unconfirmed(self) -> int:
        """Return the member ID that `mark_unconfirmed` has recorded, or 0."""
        try:
            return int((self.member / "unconfirmed").read_text(), 16)
        except (FileNotFoundError, ValueError):
            return 0

    def mark_unconfirmed(self, member: int) -> None:
        """Durably record that this directory is for `member`, which has not taken part in raft."""
        if self.unconfirmed() != member:
            files.write(self.member / "unconfirmed", f"{member:x}\n".encode())

    def confirm(self) -> None:
        """Durably remove the record of `mark_unconfirmed`."""
        with contextlib.suppress(FileNotFoundError):
            (self.member / "unconfirmed").unlink()
            files.sync_directory(self.member)

    def discard_unconfirmed(self) -> None:
        """Remove a member that has not taken part in raft. The next start clears its WAL."""
        (self.member / "identity").unlink(missing_ok=True)
        files.sync_directory(self.member)
        self.confirm()


def _has_upstream_wal(directory: Path) -> bool:
    """Return whether a directory has a WAL segment of upstream etcd, such as etcd 2 leaves."""
    for path in directory.glob("*-*.wal"):
        with path.open("rb") as file:
            if _UPSTREAM_WAL.match(file.read(10)):
                return True
    return False
