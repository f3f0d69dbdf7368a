"""Conversion between the state machine and upstream etcd's bbolt database file.

`etcdctl snapshot save` downloads such a file. It can be restored by this implementation or by
upstream's tools, and upstream's snapshots can be restored here. The buckets and keys are the same
as in etcd 3.5.
"""

from __future__ import annotations

import asyncio
import json
import os
import tempfile
import time
from collections.abc import AsyncIterator, Iterable, Iterator
from operator import itemgetter
from pathlib import Path
from struct import Struct
from struct import error as StructError
from typing import IO

from google.protobuf.message import DecodeError

from services.etcd.api import kv_pb2, rpc_pb2
from services.etcd.daemon.errors import ServerError
from services.etcd.mvcc import dump
from services.etcd.mvcc.record import varint
from services.etcd.mvcc.tombstone import Tombstone
from services.etcd.mvcc.version_log import BLOCK_VERSIONS, Chunk
from services.etcd.raft.model import ConfState
from services.etcd.state.backend import SnapshotStream
from services.etcd.state.membership import Member
from services.etcd.state.state_machine import StateMachine
from services.etcd.storage.bolt import BoltReader, BoltWriter, Item

_REVISION = Struct(">Q1sQ")
"""A key in the bucket `key`: the main revision, `_`, and the sub-revision. A deletion adds `t`."""
_U64 = Struct(">Q")
_I64 = Struct(">q")
_VALUE = itemgetter(1)
_CHUNK_BYTES = 1 << 20
_STEPS_PER_CLOCK_CHECK = 64
_TIME_SLICE_SECONDS = 0.003
_READ_BYTES = 1 << 18


class BackupError(ServerError):
    """A backup cannot be made, or a database file is not in the format of etcd 3.5."""


# --- writing


async def stream(machine: StateMachine, conf_state: ConfState, directory: Path) -> SnapshotStream:
    """Write the current state to a temporary file and return it as a stream. Raises OSError."""
    # `_read_and_close` closes the file, which also deletes it.
    file = tempfile.TemporaryFile(dir=directory)  # noqa: SIM115
    try:
        size = await _write_cooperatively(file.fileno(), machine, conf_state)
    except BaseException:
        file.close()
        raise
    return SnapshotStream(size, _read_and_close(file, size))


async def _write_cooperatively(
    descriptor: int, machine: StateMachine, conf_state: ConfState
) -> int:
    """Write the file, yielding to the event loop regularly, and return its size."""

    def write(offset: int, data: bytes) -> None:
        os.pwrite(descriptor, data, offset)

    writer = BoltWriter(write)
    slice_start = time.perf_counter()
    for number, _ in enumerate(write_steps(writer, machine, conf_state)):
        if (
            number % _STEPS_PER_CLOCK_CHECK == 0
            and time.perf_counter() - slice_start > _TIME_SLICE_SECONDS
        ):
            await asyncio.sleep(0)
            slice_start = time.perf_counter()
    return writer.finish()


async def _read_and_close(file: IO[bytes], size: int) -> AsyncIterator[bytes]:
    with file:
        for offset in range(0, size, _READ_BYTES):
            yield os.pread(file.fileno(), min(_READ_BYTES, size - offset), offset)


def write_steps(writer: BoltWriter, machine: StateMachine, conf_state: ConfState) -> Iterator[None]:
    """Write the state as of the generator's first step.

    The generator yields frequently, and entries may be applied between steps.
    """
    store = machine.store
    with store.pinned():
        revision = store.revision
        auth = machine.auth.dump()
        buckets = _small_buckets(machine, conf_state)
        leases = [(_I64.pack(lease.id), _lease(*lease)) for lease in store.lessor.state()]
        buckets[b"lease"] = sorted(leases)
        # This key is our addition to upstream's format; see `_read_auth`.
        guests = [(b"v2GuestsAtRevision", _U64.pack(auth.revision))] if auth.v2_guests else []
        buckets[b"auth"] = [
            (b"authEnabled", bytes((auth.enabled,))),
            (b"authRevision", _U64.pack(auth.revision)),
            *guests,
        ]
        buckets[b"authRoles"] = sorted((r.name, r.SerializeToString()) for r in auth.roles)
        buckets[b"authUsers"] = sorted((u.name, u.SerializeToString()) for u in auth.users)
        for name in sorted({*buckets, b"key"}):
            items = _versions(machine, revision) if name == b"key" else buckets[name]
            yield from writer.bucket(name, items)


def _small_buckets(machine: StateMachine, conf_state: ConfState) -> dict[bytes, Iterable[Item]]:
    cluster = machine.cluster
    meta: dict[bytes, bytes] = {
        b"confState": json.dumps(_conf_state(conf_state)).encode(),
        b"consistent_index": _U64.pack(machine.index),
        b"term": _U64.pack(machine.term),
    }
    if machine.store.compacted > 0:
        compacted = _REVISION.pack(machine.store.compacted, b"_", 0)
        meta |= {b"finishedCompactRev": compacted, b"scheduledCompactRev": compacted}
    members = [(f"{member.member_id:x}".encode(), _member(member)) for member in cluster.members]
    removed = [(f"{member_id:x}".encode(), b"removed") for member_id in cluster.removed]
    cluster_bucket: dict[bytes, bytes] = {b"downgrade": b'{"target-version":"","enabled":false}'}
    if cluster.version:
        cluster_bucket[b"clusterVersion"] = cluster.version.encode()
    return {
        b"alarm": sorted((alarm.SerializeToString(), b"") for alarm in machine.alarms.get()),
        b"cluster": sorted(cluster_bucket.items()),
        b"members": sorted(members),
        b"members_removed": sorted(removed),
        b"meta": sorted(meta.items()),
    }


def _conf_state(state: ConfState) -> dict[str, object]:
    names = ("voters", "learners", "voters_outgoing", "learners_next")
    members = {name: list(ids) for name in names if (ids := getattr(state, name))}
    return {"auto_leave": state.auto_leave, **members}


def _member(member: Member) -> bytes:
    row = {
        "id": member.member_id,
        "peerURLs": member.peer_urls,
        "isLearner": member.is_learner,
        "name": member.name,
        "clientURLs": member.client_urls,
    }
    non_empty = {name: value for name, value in row.items() if value}
    return json.dumps(non_empty, separators=(",", ":")).encode()


def _lease(lease_id: int, ttl: int, remaining: int) -> bytes:
    """Encode upstream's protobuf message Lease. 0x08, 0x10 and 0x18 are the tags of its fields."""
    parts = [b"\x08", varint(lease_id), b"\x10", varint(ttl)]
    if remaining:
        parts += [b"\x18", varint(remaining)]
    return b"".join(parts)


def _versions(machine: StateMachine, revision: int) -> Iterator[Item]:
    log = machine.store.keyspace.log
    position = (0, 0)
    while chunk := log.read(position, revision):
        for main, sub, record in zip(*chunk, strict=True):
            key = _REVISION.pack(main, b"_", sub)
            if isinstance(record, Tombstone):
                deleted = kv_pb2.KeyValue.FromString(record)
                yield key + b"t", kv_pb2.KeyValue(key=deleted.key).SerializeToString()
            else:
                yield key, record
        position = chunk.next_position()


# --- reading


def read(reader: BoltReader, machine: StateMachine, bump: int = 0) -> list[bytes]:
    """Load the users and roles from a database. Return its keys and leases as a dump of the store.

    The caller sets up the members. With `bump`, the revision increases by so much, and all earlier
    ones count as compacted. Clients of the original store may have seen newer revisions than the
    database has, and must not mistake new writes for those.

    Raises BackupError or CorruptError.
    """
    meta = dict(reader.items(b"meta"))
    try:
        frames = list(_dump(reader, meta, bump))
        _read_auth(reader, machine)
    except (DecodeError, ValueError, IndexError, StructError) as error:
        raise BackupError(f"cannot parse the database: {error}") from error
    machine.skip(_read_u64(meta, b"consistent_index"), _read_u64(meta, b"term"))
    return frames


def _read_u64(meta: dict[bytes, bytes], name: bytes) -> int:
    raw = meta.get(name, b"")
    return int(_U64.unpack(raw)[0]) if len(raw) == _U64.size else 0


def _read_auth(reader: BoltReader, machine: StateMachine) -> None:
    bucket = dict(reader.items(b"auth"))
    state = machine.auth.dump()
    state.enabled = bucket.get(b"authEnabled") == b"\x01"
    state.revision = _read_u64(bucket, b"authRevision") or state.revision
    # An upstream member that ran on this database has kept our key without knowing it. If it has
    # disabled authentication meanwhile, the auth revision has changed, and guests stay shut out.
    state.v2_guests = _read_u64(bucket, b"v2GuestsAtRevision") == state.revision
    del state.users[:], state.roles[:]
    for _, raw in reader.items(b"authUsers"):
        state.users.add().ParseFromString(raw)
    for _, raw in reader.items(b"authRoles"):
        state.roles.add().ParseFromString(raw)
    machine.load_auth(state)


def _dump(reader: BoltReader, meta: dict[bytes, bytes], bump: int) -> Iterator[bytes]:
    """Yield the keys and leases in the dump format that the store loads (see `mvcc.dump`)."""
    revision = 1
    compacted = -1
    if last_leaf := next(filter(None, reader.leaves(b"key", backwards=True)), None):
        newest_key, _ = last_leaf[-1]
        revision = max(revision, _REVISION.unpack_from(newest_key)[0])
    raw = meta.get(b"finishedCompactRev", b"")
    if len(raw) >= _REVISION.size:
        compacted = _REVISION.unpack_from(raw)[0]
        revision = max(revision, compacted)
    if bump:
        revision += bump
        compacted = revision
    # The frames are the header, the leases, the rows, and the end. The header's two zeros make the
    # sweep of compacted versions start from the beginning.
    yield dump.frame(b"H", dump.HEADER.pack(dump.FORMAT, revision, compacted, 0, 0))
    leases = (_read_lease(raw) for _, raw in reader.items(b"lease"))
    yield dump.frame(b"L", b"".join(dump.LEASE.pack(*lease) for lease in leases))
    row_count = 0
    for chunk in _chunks(reader):
        row_count += len(chunk.records)
        yield dump.frame(b"R", dump.encode_rows(chunk))
    yield dump.frame(b"E", dump.END.pack(row_count))


def _read_lease(raw: bytes) -> tuple[int, int, int]:
    # Upstream's Lease message has the same field numbers as LeaseCheckpoint: 1 for the ID and 2 for
    # the TTL. The checkpointed remaining TTL is ignored, so a restored lease gets its full TTL.
    lease = rpc_pb2.LeaseCheckpoint.FromString(raw)
    return lease.ID, lease.remaining_TTL, 0


def _chunks(reader: BoltReader) -> Iterator[Chunk]:
    rows: list[Item] = []
    value_bytes = 0
    for leaf in filter(None, reader.leaves(b"key")):
        if rows and (len(rows) + len(leaf) > BLOCK_VERSIONS or value_bytes > _CHUNK_BYTES):
            yield _chunk(rows)
            rows = []
            value_bytes = 0
        rows += leaf
        value_bytes += sum(map(len, map(_VALUE, leaf)))
    if rows:
        yield _chunk(rows)


def _chunk(rows: list[Item]) -> Chunk:
    mains, _, subs = zip(*(_REVISION.unpack_from(key) for key, _ in rows), strict=True)
    records = [
        value if len(key) == _REVISION.size else _tombstone(key, value) for key, value in rows
    ]
    return Chunk(list(mains), list(subs), records)


def _tombstone(key: bytes, value: bytes) -> bytes:
    """Convert a row whose key ends in `t`. Unlike ours, upstream's record lacks the revision."""
    deleted = kv_pb2.KeyValue.FromString(value)
    main = _REVISION.unpack_from(key)[0]
    return kv_pb2.KeyValue(key=deleted.key, mod_revision=main).SerializeToString()
