"""The Maintenance service: status, alarms, defragmentation, hashes and snapshots."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import AsyncIterator

import grpc.aio

from services.etcd.api import rpc_pb2 as pb
from services.etcd.client import decode, methods, retry
from services.etcd.client.calls import AS_CONFIGURED, Calls
from services.etcd.client.results import Alarm, HashResult, Status


class Maintenance:
    """Administrative operations. If `endpoint` is empty, the client's current endpoint is used."""

    def __init__(self, calls: Calls) -> None:
        self._calls = calls

    async def status(self, endpoint: str = "", *, timeout: float | None = AS_CONFIGURED) -> Status:
        """Return the status of a member."""
        response = await self._calls.unary(
            methods.STATUS, pb.StatusRequest(), endpoint=endpoint, timeout=timeout
        )
        return decode.status(response)

    async def alarms(self) -> tuple[Alarm, ...]:
        """Return all active alarms in the cluster."""
        request = pb.AlarmRequest(action=pb.AlarmRequest.GET)
        return decode.alarms(await self._calls.unary(methods.ALARM_LIST, request))

    async def disarm(self, alarm: Alarm | None = None) -> tuple[Alarm, ...]:
        """Clear one alarm, or all alarms if `alarm` is None. Return the cleared alarms.

        Fix the cause first, or etcd will raise the alarm again.
        """
        cleared: list[Alarm] = []
        to_clear = await self.alarms() if alarm is None else (alarm,)
        for active in to_clear:
            request = pb.AlarmRequest(
                action=pb.AlarmRequest.DEACTIVATE,
                memberID=active.member_id,
                alarm=pb.AlarmType.ValueType(active.type.value),
            )
            cleared += decode.alarms(await self._calls.unary(methods.ALARM, request))
        return tuple(cleared)

    async def defragment(
        self, endpoint: str = "", *, timeout: float | None = AS_CONFIGURED
    ) -> None:
        """Defragment a member's storage to release disk space."""
        await self._calls.unary(
            methods.DEFRAGMENT, pb.DefragmentRequest(), endpoint=endpoint, timeout=timeout
        )

    async def hash_kv(self, endpoint: str = "", *, revision: int = 0) -> HashResult:
        """Return the hash of a member's key-value history up to `revision` (0 for the latest)."""
        request = pb.HashKVRequest(revision=revision)
        return decode.hash_kv(await self._calls.unary(methods.HASH_KV, request, endpoint=endpoint))

    async def move_leader(self, target: int, endpoint: str = "") -> None:
        """Transfer leadership to the member `target`. `endpoint` must be the current leader."""
        request = pb.MoveLeaderRequest(targetID=target)
        await self._calls.unary(methods.MOVE_LEADER, request, endpoint=endpoint)

    async def snapshot(self, *, timeout: float | None = None) -> AsyncIterator[pb.SnapshotResponse]:
        """Stream a snapshot in chunks. The last 32 bytes are the SHA-256 of the preceding data.

        The call fails over to the next endpoint only until the first chunk arrives. An interrupted
        stream is not resumed, because a new request would return a different snapshot.

        Raises:
            ServerError: the server rejected the request or the stream failed.
            DeadlineError: the call timed out.
        """
        clock = asyncio.get_running_loop().time
        until = None if timeout is None else clock() + timeout
        for attempt in itertools.count(1):
            remaining = None if until is None else until - clock()
            stream, link = await self._calls.server_stream(
                methods.SNAPSHOT, pb.SnapshotRequest(), timeout=remaining
            )
            began = False
            try:
                async for chunk in stream:
                    began = True
                    yield chunk
                return
            except grpc.aio.AioRpcError as error:
                if began or not self._calls.may_reopen(link, error):
                    raise self._calls.ended(error) from error
            finally:
                stream.cancel()
            await asyncio.sleep(retry.pause_before(attempt))
