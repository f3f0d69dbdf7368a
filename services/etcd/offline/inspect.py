"""The `verify`, `defrag` and `dump` operations on this server's data directories."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from google.protobuf.message import DecodeError

from services.etcd.api import internal_pb2
from services.etcd.daemon.errors import BootstrapError
from services.etcd.raft.confchange import change_of_entry
from services.etcd.raft.model import Entry
from services.etcd.state.state_machine import StateMachine
from services.etcd.storage.entries import decode_entries
from services.etcd.storage.layout import DataDir, Identity
from services.etcd.storage.records import RecordType
from services.etcd.storage.snapshots import SnapshotStore, read_chunks
from services.etcd.storage.wal import SnapshotMark, WalSummary, decode_state, replay, scan_wal


@dataclass(frozen=True, slots=True)
class VerifyResult:
    """The summary of a data directory that passed `verify`."""

    identity: Identity
    segments: int
    first_index: int
    last_index: int
    commit: int
    snapshots: int
    revision: int


def _open(data: DataDir) -> WalSummary:
    """Lock a data directory and scan its WAL. The caller must unlock the directory."""
    if not data.exists:
        raise BootstrapError(
            f"{data.path} contains no member data", "pass the --data-dir that the member uses"
        )
    data.lock()
    wal_summary = scan_wal(data.wal())
    if wal_summary is None:
        raise BootstrapError(f"{data.path} contains no WAL")
    return wal_summary


def verify(path: Path, wal_dir: Path | None) -> VerifyResult:
    """Read and verify the WAL and all snapshots of a data directory.

    Raises StorageError, CorruptDumpError or BootstrapError.
    """
    data = DataDir(path, wal_dir)
    wal_summary = _open(data)
    store = SnapshotStore(data.snap())
    machine = StateMachine()
    names = store.names()
    for name in names:
        for _ in read_chunks(store.files, name):  # reading verifies the checksums
            continue
    # A mark is the WAL's record of a snapshot. The revision comes from the newest snapshot.
    marks = store.newest(wal_summary.marks)
    if marks:
        machine.load(store.read(marks[0]))
    data.unlock()
    return VerifyResult(
        identity=data.identity(),
        segments=len(wal_summary.headers),
        first_index=wal_summary.headers[0].index,
        last_index=wal_summary.last_index,
        commit=wal_summary.state.commit,
        snapshots=len(names),
        revision=machine.store.revision,
    )


def defragment(path: Path) -> str:
    """Check that a data directory is not in use, and return the message to print.

    No defragmentation is needed, because this server's WAL and snapshots contain no free space.
    Raises StorageError or BootstrapError.
    """
    data = DataDir(path)
    if not data.exists:
        data.reject_upstream_format()
        raise BootstrapError(
            f"{data.path} contains no member data", "pass the --data-dir that the member uses"
        )
    data.lock()
    data.unlock()
    return f"finished defragmenting directory[{path}], no space to reclaim"


def dump(path: Path, wal_dir: Path | None, start: int) -> Iterator[str]:
    """Yield the WAL as text, one line per record or Raft entry, starting at index `start`."""
    data = DataDir(path, wal_dir)
    wal_summary = _open(data)
    first = max(start, wal_summary.headers[0].index)
    for kind, payload in replay(data.wal(), wal_summary, first):
        if kind is RecordType.STATE:
            state = decode_state(payload)
            yield f"state     term {state.term} vote {state.vote:x} commit {state.commit}"
        elif kind is RecordType.SNAPSHOT:
            mark = SnapshotMark.decode(payload)
            voters = ",".join(f"{node:x}" for node in mark.conf_state.voters)
            origin = "received" if mark.resets_log else "created"
            yield f"snapshot  {origin} at {mark.index} term {mark.term} voters {voters}"
        elif kind is RecordType.ENTRIES:
            entries = decode_entries(payload)
            yield from (_entry(entry) for entry in entries if entry.index >= start)
    data.unlock()


def _entry(entry: Entry) -> str:
    prefix = f"entry     {entry.index} term {entry.term} "
    change = change_of_entry(entry)
    if change is not None:
        return f"{prefix}membership {change}"
    if not entry.data:
        return f"{prefix}empty"
    try:
        request = internal_pb2.InternalRaftRequest.FromString(entry.data)
    except DecodeError:
        return f"{prefix}{len(entry.data)} undecodable bytes"
    for field, value in request.ListFields():
        if field.name != "header":
            return f"{prefix}{field.name} {' '.join(str(value).split())}"
    return f"{prefix}no request"
