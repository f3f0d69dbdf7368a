"""The Maintenance service: status, alarms, hashes, snapshots, leader transfer and downgrade."""

from __future__ import annotations

import asyncio
import hashlib
import time
from collections.abc import Generator, Iterator
from contextlib import closing, contextmanager
from typing import TypeVar

from services.etcd.api import membership_pb2, rpc_pb2
from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.mvcc.errors import CompactedError, FutureRevisionError
from services.etcd.rpc.calls import StreamCaller
from services.etcd.rpc.service_base import Caller, ServiceBase
from services.etcd.state.backend import STORAGE_VERSION, VERSION
from services.etcd.state.membership import allowed_downgrade, cluster_version_of
from services.etcd.state.state_machine import RequestField
from services.etcd.state.wire import delimited, varint_field
from services.lib.transport.errors import GrpcError, Status

CHUNK_SIZE = 32 * 1024
_T = TypeVar("_T")
_SECTOR_SIZE = 512
"""Snapshots are padded to a multiple of this, so that clients can detect the appended checksum."""


class MaintenanceService:
    """The handlers of the Maintenance service."""

    def __init__(self, base: ServiceBase) -> None:
        self._base = base

    async def alarm(self, request: rpc_pb2.AlarmRequest, call: Caller) -> bytes:
        """List, activate or deactivate alarms."""
        self._base.admit(call)
        if request.action != rpc_pb2.AlarmRequest.GET:
            await self._base.check_authenticated(call)
        return await self._base.propose_and_respond(
            call, RequestField.ALARM, request.SerializeToString()
        )

    async def status(self, request: rpc_pb2.StatusRequest, call: Caller) -> bytes:
        """Return this member's status. Learners serve this method too."""
        base = self._base
        consensus = self._base.consensus
        base.admit(call, allow_learner=True)
        store = base.machine.store
        errors = [] if consensus.leader else [ErrorCode.NO_LEADER.text]
        errors += [_alarm_text(alarm) for alarm in base.machine.alarms.get()]
        target = base.machine.cluster.downgrade_target
        response = rpc_pb2.StatusResponse(
            version=VERSION,
            dbSize=max(store.size, 1),  # etcdctl 3.6 divides by it.
            dbSizeInUse=store.size_in_use,
            leader=consensus.leader,
            raftIndex=consensus.committed,
            raftTerm=consensus.term,
            raftAppliedIndex=consensus.applied,
            isLearner=base.is_learner,
            errors=errors,
            storageVersion=STORAGE_VERSION,
            dbSizeQuota=base.backend.settings.quota_bytes,
            downgradeInfo=rpc_pb2.DowngradeInfo(enabled=bool(target), targetVersion=target),
        )
        return base.header_now() + response.SerializeToString()

    async def defragment(self, request: rpc_pb2.DefragmentRequest, call: Caller) -> bytes:
        """Defragment this member. As in upstream, the response has no header."""
        await self._admit(call)
        observe = self._base.machine.observe
        observe("etcd_disk_defrag_inflight", 1)
        try:
            with self._timed("etcd_disk_backend_defrag_duration_seconds"):
                await self._base.backend.defragment()
        finally:
            observe("etcd_disk_defrag_inflight", -1)
        return b""

    @contextmanager
    def _timed(self, name: str) -> Iterator[None]:
        """Record the duration of the block in the metric `name`, unless the block raises."""
        started = time.perf_counter()
        yield
        self._base.machine.observe(name, time.perf_counter() - started)

    async def hash(self, request: rpc_pb2.HashRequest, call: Caller) -> bytes:
        """Return a hash of the entire store."""
        await self._admit(call)
        header = self._base.header_now()
        with self._timed("etcd_mvcc_hash_duration_seconds"):
            store_hash = await run_in_steps(self._base.machine.store.state_hash_steps())
        return header + varint_field(2, store_hash)  # Field 2 is HashResponse.hash.

    async def hash_kv(self, request: rpc_pb2.HashKVRequest, call: Caller) -> bytes:
        """Return a hash of the key-value history. Yields to the event loop while hashing."""
        await self._admit(call)
        base = self._base
        header = base.header_now()
        try:
            with self._timed("etcd_mvcc_hash_rev_duration_seconds"):
                key_hash = await run_in_steps(base.machine.store.hash_steps(request.revision))
        except CompactedError:
            raise EtcdError(ErrorCode.COMPACTED) from None
        except FutureRevisionError:
            raise EtcdError(ErrorCode.FUTURE_REVISION) from None
        response = rpc_pb2.HashKVResponse(
            hash=key_hash.hash, compact_revision=key_hash.compacted, hash_revision=key_hash.revision
        )
        return header + response.SerializeToString()

    async def snapshot(self, request: rpc_pb2.SnapshotRequest, call: StreamCaller[object]) -> None:
        """Stream a snapshot, padded to a multiple of 512 bytes and followed by its SHA-256."""
        await self._admit(call, allow_learner=True)
        with self._timed("etcd_disk_backend_snapshot_duration_seconds"):
            stream = await self._base.backend.snapshot()
        digest = hashlib.sha256()
        padding = bytes(-stream.size % _SECTOR_SIZE)
        remaining = stream.size + len(padding)
        # The fields of SnapshotResponse are remaining_bytes 2, blob 3 and version 4.
        version = delimited(4, STORAGE_VERSION.encode())

        async def send(data: bytes) -> None:
            nonlocal remaining
            for offset in range(0, len(data), CHUNK_SIZE):
                piece = data[offset : offset + CHUNK_SIZE]
                digest.update(piece)
                remaining -= len(piece)
                await call.send(varint_field(2, remaining) + delimited(3, piece) + version)

        async for chunk in stream.chunks:
            await send(chunk)
        await send(padding)
        await call.send(delimited(3, digest.digest()) + version)

    async def move_leader(self, request: rpc_pb2.MoveLeaderRequest, call: Caller) -> bytes:
        """Transfer leadership. Only the leader serves this, and the response has no header."""
        self._base.admit(call)
        await self._base.check_authenticated(call)
        backend = self._base.backend
        if backend.consensus.leader != backend.member_id:
            raise EtcdError(ErrorCode.NOT_LEADER)
        await backend.membership.move_leader(request.targetID)
        return b""

    # --- downgrade

    async def downgrade(self, request: rpc_pb2.DowngradeRequest, call: Caller) -> bytes:
        """Validate, enable or cancel a downgrade to the previous minor version."""
        self._base.admit(call)
        await self._base.check_authenticated(call)
        if request.action == rpc_pb2.DowngradeRequest.VALIDATE:
            await self._check_target(request.version)
        elif request.action == rpc_pb2.DowngradeRequest.ENABLE:
            target = await self._check_target(request.version)
            await self._set_downgrade(call, enabled=True, version=target)
        elif request.action == rpc_pb2.DowngradeRequest.CANCEL:
            await self._base.barrier()
            if not self._base.machine.cluster.downgrade_target:
                raise EtcdError(ErrorCode.NO_INFLIGHT_DOWNGRADE)
            await self._set_downgrade(call, enabled=False, version="")
        else:
            raise EtcdError(ErrorCode.UNKNOWN_METHOD)
        version = self._base.machine.cluster.version
        return self._base.header_now() + delimited(2, version.encode())  # DowngradeResponse.version

    async def _check_target(self, version: str) -> str:
        target = cluster_version_of(version)
        await self._base.barrier()
        cluster = self._base.machine.cluster
        if not cluster.version:
            raise EtcdError(ErrorCode.CLUSTER_VERSION_UNAVAILABLE)
        if target != allowed_downgrade(cluster.version):
            raise EtcdError(ErrorCode.INVALID_DOWNGRADE_TARGET)
        if cluster.downgrade_target:
            raise EtcdError(ErrorCode.DOWNGRADE_IN_PROCESS)
        return target

    async def _set_downgrade(self, call: Caller, enabled: bool, version: str) -> None:
        request = membership_pb2.DowngradeInfoSetRequest(enabled=enabled, ver=version)
        await self._base.propose_and_wait(
            call, RequestField.DOWNGRADE_INFO_SET, request.SerializeToString()
        )

    # --- helpers

    async def _admit(self, call: Caller, allow_learner: bool = False) -> None:
        self._base.admit(call, allow_learner)
        try:
            await self._base.check_admin(call)
        except EtcdError as error:
            # Upstream does not translate auth errors in this service, so their messages differ.
            raise _untranslated(error) from None


async def run_in_steps(steps: Generator[None, None, _T]) -> _T:
    """Run a generator to completion, yielding to the event loop after each step."""
    with closing(steps):
        while True:
            try:
                next(steps)
            except StopIteration as stop:
                result: _T = stop.value
                return result
            await asyncio.sleep(0)


def _untranslated(error: EtcdError) -> GrpcError:
    texts = {
        ErrorCode.INVALID_AUTH_TOKEN: "auth: invalid auth token",
        ErrorCode.USER_EMPTY: "auth: user name is empty",
        ErrorCode.USER_NOT_FOUND: "auth: user not found",
        ErrorCode.PERMISSION_DENIED: "auth: permission denied",
    }
    text = texts.get(error.error_code)
    return error if text is None else GrpcError(Status.UNKNOWN, text)


def _alarm_text(alarm: rpc_pb2.AlarmMember) -> str:
    """Format an alarm as upstream does, including the trailing space."""
    member = f"memberID:{alarm.memberID} " if alarm.memberID else ""
    return f"{member}alarm:{rpc_pb2.AlarmType.Name(alarm.alarm)} "
