"""Backups from a member's data directory: a snapshot file, or the directory of a new cluster.

The member may be running, so its directory is only read. Its files are copied, and the copy is
recovered as after a crash. Every entry of the log is applied, also those that the member does not
know to be committed, because other members may have acknowledged them. No quorum is needed.

The functions raise BackupError or StorageError.
"""

from __future__ import annotations

import hashlib
import os
import shutil
import tempfile
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from services.etcd.member.backup import BackupError, write_steps
from services.etcd.member.ids import cluster_id, member_id
from services.etcd.member.startup.bootstrap import new_member, resume
from services.etcd.member.startup.force_new_cluster import apply_log
from services.etcd.offline.snapshot_file import check_digest
from services.etcd.raft.model import ConfState
from services.etcd.state.alarms import Alarms
from services.etcd.state.membership import ClusterState, Member
from services.etcd.state.state_machine import StateMachine
from services.etcd.storage.bolt import BoltWriter
from services.etcd.storage.errors import CorruptError
from services.etcd.storage.layout import DataDir, Identity
from services.lib import files

_ATTEMPTS = 3
_SNAPSHOTS = 2
"""How many snapshots to copy. The newest may be newer than the copy of the WAL."""
_ANOTHER_MEMBER = "back up another member"


def save_snapshot(source: Path, source_wal: Path | None, file: Path) -> int:
    """Write a file like that of `etcdctl snapshot save`, and return its revision."""
    with _explained(source, file):
        source_wal = _check_source(source, source_wal)
        with tempfile.TemporaryDirectory(dir=file.parent, prefix=f".{file.name}-") as directory:
            machine, _ = _read(source, source_wal, Path(directory))
            partial = Path(directory, "snapshot")
            _write_snapshot(machine, partial)
            check_digest(partial)
            partial.replace(file)
        files.sync_directory(file.parent)
    return machine.store.revision


def save_data_dir(
    source: Path, source_wal: Path | None, target: Path, target_wal: Path | None
) -> Identity:
    """Write the data directory of a one-member cluster. Its IDs are new, so it disturbs no peer."""
    target_wal = target_wal or target / "member/wal"
    with _explained(source, target):
        source_wal = _check_source(source, source_wal)
        for directory in (target / "member", target_wal):
            if directory.exists() and any(directory.iterdir()):
                raise BackupError(f"{directory} is not empty", "back up into a new directory")
        target.mkdir(mode=0o700, parents=True, exist_ok=True)
        machine, member = _read(source, source_wal, target)
        return _write_data_dir(machine, member, target, target_wal)


@contextmanager
def _explained(source: Path, target: Path) -> Iterator[None]:
    """Convert an OSError into a BackupError that names both paths."""
    try:
        yield
    except OSError as error:
        raise BackupError(f"cannot back up {source} to {target}: {error}") from error


def _check_source(source: Path, wal: Path | None) -> Path:
    """Return the WAL directory of a member's data."""
    data = DataDir(source)
    wal = wal or source / "member/wal"
    if not data.exists:
        data.reject_upstream_format()
        hint = "pass the --data-dir that the member uses"
        raise BackupError(f"{source} contains no member data", hint)
    if not any(wal.glob("*.wal")):
        raise BackupError(f"{wal} contains no WAL", "pass the --wal-dir that the member uses")
    return wal


def _read(source: Path, source_wal: Path, scratch: Path) -> tuple[StateMachine, Member]:
    """Return the state after the member's last entry, and the member itself."""
    for _ in range(_ATTEMPTS - 1):
        try:
            return _recover_copy(source, source_wal, scratch)
        except (CorruptError, FileNotFoundError):
            continue  # A running member may have changed its files during the copy.
    try:
        return _recover_copy(source, source_wal, scratch)
    except CorruptError as error:
        message = f"the data in {source} is corrupt: {error.message}"
        raise BackupError(message, _ANOTHER_MEMBER) from error


def _recover_copy(source: Path, source_wal: Path, scratch: Path) -> tuple[StateMachine, Member]:
    with tempfile.TemporaryDirectory(dir=scratch, prefix="copy-") as directory:
        copy = DataDir(Path(directory), fsync=False)
        copy.prepare()
        copy.write_identity(DataDir(source).identity())
        for path in sorted(source_wal.glob("*.wal")):
            shutil.copyfile(path, copy.wal().path(path.name))
        for path in sorted(source.glob("member/snap/*.snap"))[-_SNAPSHOTS:]:
            shutil.copyfile(path, copy.snap().path(path.name))
        machine = StateMachine()
        recovered = resume(copy, machine)
        apply_log(machine, recovered)
        recovered.wal.close()
    member = machine.cluster.get(recovered.identity.member)
    if member is None:
        raise BackupError(f"the member in {source} does not belong to a cluster", _ANOTHER_MEMBER)
    return machine, member


def _write_snapshot(machine: StateMachine, path: Path) -> None:
    voters = tuple(m.member_id for m in machine.cluster.members if not m.is_learner)
    conf_state = ConfState(voters, tuple(sorted(machine.cluster.learners)))
    path.touch(mode=0o600)
    with path.open("r+b") as file:

        def write(offset: int, data: bytes) -> None:
            file.seek(offset)
            file.write(data)

        writer = BoltWriter(write)
        for _ in write_steps(writer, machine, conf_state):
            continue
        file.truncate(writer.finish())
        file.seek(0)
        file.write(hashlib.file_digest(file, "sha256").digest())
        file.flush()
        os.fsync(file.fileno())


def _write_data_dir(machine: StateMachine, old: Member, target: Path, target_wal: Path) -> Identity:
    # A random cluster token makes the member ID new, and with it the cluster ID.
    member = Member(member_id(old.peer_urls, uuid.uuid4().hex), old.peer_urls, name=old.name)
    machine.cluster = ClusterState([member])
    machine.alarms = Alarms()
    identity = Identity(cluster_id([member.member_id]), member.member_id, member.name)
    data = DataDir(target, target_wal)
    try:
        data.prepare()
        new_member(data, machine, identity, machine.index, machine.term).wal.close()
    except BaseException:
        for directory in (data.member, target_wal):  # Both were empty or missing.
            shutil.rmtree(directory, ignore_errors=True)
        raise
    return identity
