"""Restoring a snapshot into a new data directory."""

from __future__ import annotations

import hashlib
import json
import secrets
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from services.etcd.client.options.rules import parse_cluster
from services.etcd.daemon.errors import BootstrapError
from services.etcd.member import backup
from services.etcd.member.ids import cluster_id, member_id
from services.etcd.member.startup.bootstrap import new_member
from services.etcd.member.startup.initial_cluster import check_new_cluster
from services.etcd.mvcc.errors import CompactedError, FutureRevisionError
from services.etcd.mvcc.hashing import KeyHash
from services.etcd.mvcc.store import Store
from services.etcd.offline.snapshot_file import check_digest, open_snapshot
from services.etcd.state.membership import Member
from services.etcd.state.state_machine import StateMachine
from services.etcd.storage.errors import StorageError
from services.etcd.storage.layout import DataDir, Identity
from services.etcd.urls import parse_urls


@dataclass(frozen=True, slots=True)
class Target:
    """The directories to restore into, and the configuration of the new member and cluster."""

    data_dir: Path
    wal_dir: Path | None
    name: str
    initial_cluster: str
    token: str
    peer_urls: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class RestoreResult:
    """The result of a restore: the new member's identity and the cluster's members."""

    identity: Identity
    members: tuple[Member, ...]
    access: str
    """Who can use the restored cluster, which may be more clients than before the restore."""

    def lines(self) -> Iterator[str]:
        """Yield log lines about the members and about access, in upstream's log format."""
        now = datetime.now(UTC).isoformat(timespec="milliseconds").removesuffix("+00:00") + "Z"
        for member in self.members:
            fields = {
                "cluster-id": f"{self.identity.cluster:x}",
                "added-peer-id": f"{member.member_id:x}",
                "added-peer-peer-urls": list(member.peer_urls),
            }
            yield f"{now}\tinfo\tadded member\t{json.dumps(fields)}"
        yield f"{now}\twarn\t{self.access}"


def restore(path: Path, target: Target, skip_hash_check: bool, bump: int = 0) -> RestoreResult:
    """Create a data directory from a snapshot. All members must use the same snapshot.

    Args:
        bump: if non-zero, increase the revision by this amount and mark all earlier revisions as
            compacted.

    Raises StorageError, BootstrapError, BackupError or CorruptDumpError.
    """
    if target.data_dir.exists() and not _empty(target.data_dir):
        raise BootstrapError(
            f'data-dir "{target.data_dir}" not empty or could not be read',
            "restore into a new or empty directory",
        )
    digest = _file_digest(path) if skip_hash_check else check_digest(path)
    machine = StateMachine()
    # `backup.read` loads the users and roles into `machine`, and returns the keys and leases.
    with open_snapshot(path) as reader:
        store_dump = backup.read(reader, machine, bump)
    if skip_hash_check:  # The records are unverified, so check that a member could load them.
        Store().load(store_dump)
    cluster = parse_cluster(target.initial_cluster)
    try:
        check_new_cluster(target.name, cluster, parse_urls(target.peer_urls))
    except ValueError as error:
        raise BootstrapError(f"--initial-advertise-peer-urls: {error}") from None
    members = [Member(member_id(urls, target.token), urls, name=n) for n, urls in cluster.items()]
    own = next(member for member in members if member.name == target.name)
    for member in members:
        machine.cluster.add(member)
    # The cluster ID also depends on the data, so only members with the same data can connect.
    origin = b"%s+%d" % (digest, bump)
    if len(members) == 1:  # No other member has to arrive at the same ID.
        origin = secrets.token_bytes()
    restored_id = cluster_id((m.member_id for m in members), origin)
    identity = Identity(restored_id, own.member_id, target.name)
    data = DataDir(target.data_dir.absolute(), target.wal_dir)
    data.prepare()
    data.lock()
    index = max(machine.index, 1)
    term = max(machine.term, 1)
    start_state = new_member(data, machine, identity, index, term, store_dump)
    start_state.wal.close()
    data.unlock()
    return RestoreResult(identity, tuple(members), _access(machine))


def hash_kv(path: Path, revision: int) -> KeyHash:
    """Return the HashKV that a member restored from this snapshot would report.

    Raises StorageError, BackupError or CorruptDumpError.
    """
    store = Store()
    with open_snapshot(path) as reader:
        store.load(backup.read(reader, StateMachine()))
    try:
        return store.hash_kv(revision)
    except (CompactedError, FutureRevisionError):
        raise StorageError(
            f"{path} does not have revision {revision}",
            f"choose one from {max(store.compacted, 1)} to {store.revision}",
        ) from None


def _file_digest(path: Path) -> bytes:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").digest()


def _access(machine: StateMachine) -> str:
    if not machine.auth.enabled:
        return "authentication is off in this snapshot: every client can read and write all keys"
    users = json.dumps({"users": [user.name for user in machine.auth.users]})
    return f"users, passwords and roles are the snapshot's: repeat later revocations\t{users}"


def _empty(path: Path) -> bool:
    try:
        return not any(path.iterdir())
    except OSError:
        return False
