"""The key-value and watch operations on which the Lock and Election services are built.

All operations run as the calling user, with that user's permissions.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Iterator, Sequence
from contextlib import aclosing, asynccontextmanager, contextmanager

from services.etcd.api import rpc_pb2
from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.auth.model import AuthInfo
from services.etcd.mvcc.events import Batch, Event
from services.etcd.mvcc.watcher import Watcher
from services.etcd.rpc.service_base import Caller, ServiceBase
from services.etcd.rpc.watch import WatchService
from services.etcd.state.state_machine import RequestField
from services.etcd.state.validation import check_key
from services.etcd.state.wire import range_from_proto
from services.lib.transport.errors import GrpcError, Status

LEASE_TTL = 60
"""The TTL in seconds of the lease that is granted if the caller does not provide one."""

_QUEUE = 64
"""The number of queued batches at which a watcher stalls."""


def prefix_end(prefix: bytes) -> bytes:
    """Return the exclusive range end that covers all keys starting with `prefix`."""
    stem = prefix.rstrip(b"\xff")
    return stem[:-1] + bytes((stem[-1] + 1,)) if stem else b"\0"


def first_created(prefix: bytes) -> rpc_pb2.RangeRequest:
    """Return a request for the oldest key under `prefix`: the lock holder or the leader."""
    return rpc_pb2.RangeRequest(
        key=prefix,
        range_end=prefix_end(prefix),
        limit=1,
        sort_order=rpc_pb2.RangeRequest.ASCEND,
        sort_target=rpc_pb2.RangeRequest.CREATE,
    )


def created_at(key: bytes, revision: int) -> rpc_pb2.Compare:
    """Return the condition that `key` was created at `revision`. 0 means it does not exist."""
    return rpc_pb2.Compare(
        key=key,
        target=rpc_pb2.Compare.CREATE,
        result=rpc_pb2.Compare.EQUAL,
        create_revision=revision,
    )


def put_op(key: bytes, value: bytes, lease: int) -> rpc_pb2.RequestOp:
    """Return a put operation for a transaction."""
    return rpc_pb2.RequestOp(request_put=rpc_pb2.PutRequest(key=key, value=value, lease=lease))


def range_op(request: rpc_pb2.RangeRequest) -> rpc_pb2.RequestOp:
    """Return a range operation for a transaction."""
    return rpc_pb2.RequestOp(request_range=request)


@contextmanager
def _as_client() -> Iterator[None]:
    """Convert etcd errors to status UNKNOWN, keeping their message.

    Upstream's recipes go through its client library, whose errors lose their gRPC status. Only
    DEADLINE_EXCEEDED is preserved.
    """
    try:
        yield
    except EtcdError as error:
        if error.status is Status.DEADLINE_EXCEEDED:
            raise
        raise GrpcError(Status.UNKNOWN, error.message) from None


class Recipes:
    """The operations that the Lock and Election services share."""

    def __init__(self, base: ServiceBase, watches: WatchService) -> None:
        self.base = base
        self._watches = watches

    async def lease_for(self, call: Caller, lease: int) -> int:
        """Return `lease`, or grant a new lease if it is 0."""
        if lease:
            return lease
        request = rpc_pb2.LeaseGrantRequest(TTL=LEASE_TTL, ID=self.base.new_lease_id(call))
        with _as_client():
            await self.base.propose_and_wait(
                call, RequestField.LEASE_GRANT, request.SerializeToString()
            )
        return request.ID

    async def range(self, call: Caller, request: rpc_pb2.RangeRequest) -> rpc_pb2.RangeResponse:
        """Perform a linearizable read. Raises GrpcError."""
        with _as_client():
            await self.base.barrier()
            info = await self.base.identify(call)
            revision, body = self.base.machine.range(info, range_from_proto(request))
        return rpc_pb2.RangeResponse.FromString(self.base.header(revision) + body)

    async def txn(
        self,
        call: Caller,
        compare: rpc_pb2.Compare,
        success: Sequence[rpc_pb2.RequestOp],
        failure: Sequence[rpc_pb2.RequestOp] = (),
    ) -> rpc_pb2.TxnResponse:
        """Commit a transaction. Raises GrpcError."""
        request = rpc_pb2.TxnRequest(compare=[compare], success=success, failure=failure)
        with _as_client():
            check_key(compare.key)
            raw = await self.base.propose_and_respond(
                call, RequestField.TXN, request.SerializeToString()
            )
        return rpc_pb2.TxnResponse.FromString(raw)

    async def delete(self, call: Caller, key: bytes) -> rpc_pb2.DeleteRangeResponse:
        """Delete one key. Raises GrpcError."""
        request = rpc_pb2.DeleteRangeRequest(key=key).SerializeToString()
        with _as_client():
            check_key(key)
            raw = await self.base.propose_and_respond(call, RequestField.DELETE_RANGE, request)
        return rpc_pb2.DeleteRangeResponse.FromString(raw)

    @asynccontextmanager
    async def queued(self, call: Caller, key: bytes, revision: int) -> AsyncIterator[None]:
        """Delete a waiter's key if the block raises or is cancelled.

        `revision` is the key's create revision.
        """
        info = await self.base.identify(call)
        done = False
        try:
            yield
            done = True
        finally:
            if not done:
                self._delete_waiter(info, key, revision)

    def _delete_waiter(self, info: AuthInfo, key: bytes, revision: int) -> None:
        """Propose deleting a key, unless it has been recreated since. Does not wait."""
        request = rpc_pb2.TxnRequest(
            compare=[created_at(key, revision)],
            success=[rpc_pb2.RequestOp(request_delete_range=rpc_pb2.DeleteRangeRequest(key=key))],
        )
        self.base.propose(info, RequestField.TXN, request.SerializeToString(), lambda result: None)

    # --- waiting

    async def wait_for_turn(self, call: Caller, prefix: bytes, revision: int) -> None:
        """Wait until all keys under `prefix` that were created up to `revision` are deleted.

        Each waiter watches only its direct predecessor, so a deletion wakes a single waiter.
        """
        request = first_created(prefix)
        request.sort_order = rpc_pb2.RangeRequest.DESCEND
        request.max_create_revision = revision
        while (response := await self.range(call, request)).kvs:
            await self._wait_deleted(call, response.kvs[0].key, response.header.revision)

    async def _wait_deleted(self, call: Caller, key: bytes, revision: int) -> None:
        async with aclosing(self.events(call, key, b"", revision)) as events:
            async for event in events:
                if event.is_delete:
                    return

    async def events(
        self, call: Caller, key: bytes, range_end: bytes, revision: int
    ) -> AsyncGenerator[Event]:
        """Yield the events on a key or range, starting at `revision`.

        Raises GrpcError if permission is denied or the revision has been compacted.
        """
        with _as_client():
            info = await self.base.identify(call)
            self.base.machine.auth.check_read(info, key, range_end)
        queue: asyncio.Queue[Batch | None] = asyncio.Queue()

        def sink(watcher: Watcher, batch: Batch) -> bool:
            if queue.qsize() >= _QUEUE:
                return False
            queue.put_nowait(batch)
            return True

        def recheck() -> None:
            if not self.base.may_read(call, key, range_end):
                queue.put_nowait(None)  # ends the loop below, which then raises

        hub = self.base.machine.hub
        watcher = hub.watch(key, sink, range_end, start_revision=revision)
        self._watches.pump()
        try:
            with self.base.rechecking(call, recheck):
                while (batch := await queue.get()) is not None:
                    if batch.compacted:
                        raise GrpcError(Status.UNKNOWN, ErrorCode.COMPACTED.text)
                    for event in batch.events:
                        yield event
                    if queue.empty():
                        hub.resume(watcher)
                        self._watches.pump()
            raise GrpcError(Status.UNKNOWN, ErrorCode.PERMISSION_DENIED.text)
        finally:
            hub.cancel(watcher)
