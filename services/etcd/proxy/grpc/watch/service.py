"""The Watch service: the requests on a client's stream.

The member checks every new watcher's permission with the client's own token, even if a feed for
its range exists. The same check gives the current revision, from which the watcher starts.
"""

from __future__ import annotations

import asyncio
import itertools
from functools import partial

from services.etcd.api import rpc_pb2
from services.etcd.api.errors import ErrorCode
from services.etcd.mvcc.index import TO_THE_END
from services.etcd.proxy.grpc.coalescing import Pipeline
from services.etcd.proxy.grpc.namespace import Namespace
from services.etcd.proxy.grpc.reads import Reads
from services.etcd.proxy.grpc.upstream import Upstream
from services.etcd.proxy.grpc.watch.batch import Form
from services.etcd.proxy.grpc.watch.client import Client, KeyRange, Watcher
from services.etcd.proxy.grpc.watch.feeds import NO_ID
from services.etcd.proxy.grpc.watch.hub import Hub
from services.lib.transport.errors import GrpcError
from services.lib.transport.stream_calls import StreamCall

_Create = rpc_pb2.WatchCreateRequest
_DENIALS = {
    code.text: code.go_error_string
    for code in (
        ErrorCode.PERMISSION_DENIED,
        ErrorCode.USER_EMPTY,
        ErrorCode.INVALID_AUTH_TOKEN,
        ErrorCode.AUTH_OLD_REVISION,
    )
}
"""The errors that reject one watcher instead of ending the stream, with their `cancel_reason`."""


class WatchService:
    """The handler of Watch."""

    def __init__(self, cluster: Upstream, reads: Reads, namespace: Namespace) -> None:
        self.hub = Hub(cluster, namespace.prefix)
        self._cluster = cluster
        self._checks = reads.checks
        self._namespace = namespace

    async def serve(self, call: StreamCall) -> None:
        """Serve one stream until the call ends.

        Permission checks run concurrently, and the pipeline keeps the requests in their order.
        """
        client = Client(call, self.hub.resume)
        pipeline = Pipeline()
        requests = _Requests(self.hub, client)
        for clean_up in (pipeline.clear, client.close, partial(self.hub.remove, client)):
            call.add_done_callback(clean_up)
        with self._cluster.fail_on_leader_loss(call):
            async for raw in call:
                request = rpc_pb2.WatchRequest.FromString(raw)
                if request.HasField("create_request"):
                    create = request.create_request
                    # An empty key stands for the smallest possible key.
                    keys = self._namespace.range(create.key or b"\0", create.range_end)
                    check = self._checks.join((client.token, *keys))
                    await pipeline.add(check, partial(requests.create, create, keys, check))
                elif request.HasField("cancel_request"):
                    await pipeline.add(None, partial(requests.cancel, request.cancel_request))
                elif request.HasField("progress_request"):
                    await pipeline.add(None, partial(self.hub.request_progress, client))
                await client.wait_for_room()
            # A client that has half-closed the stream still receives events.
            await asyncio.get_running_loop().create_future()


class _Requests:
    """Creates and cancels the watchers of one client, with a member's rules for watch IDs."""

    def __init__(self, hub: Hub, client: Client) -> None:
        self._hub = hub
        self._client = client
        self._ids = itertools.count()

    def create(
        self,
        request: _Create,
        keys: KeyRange,
        check: asyncio.Future[rpc_pb2.ResponseHeader | GrpcError],
    ) -> None:
        """Create a watcher or reject it, given the finished permission check."""
        result = check.result()
        if isinstance(result, GrpcError):
            if result.message in _DENIALS:
                self._reject(_DENIALS[result.message])
            else:
                self._client.call.fail(result.status, result.message)
            return
        self._client.header = result
        key, range_end = keys
        if range_end not in (b"", TO_THE_END) and key >= range_end:
            self._reject(ErrorCode.EMPTY_WATCHER_RANGE.text)
        elif request.watch_id and request.watch_id in self._client.watchers:
            self._reject(ErrorCode.DUPLICATE_WATCH_ID.text)
        else:
            self._start(request, keys, result.revision)

    def _start(self, request: _Create, keys: KeyRange, revision: int) -> None:
        client = self._client
        filters = request.filters
        watch_id = request.watch_id or next(i for i in self._ids if i not in client.watchers)
        form = Form(
            request.prev_kv, _Create.NOPUT in filters, _Create.NODELETE in filters, request.fragment
        )
        start = request.start_revision or revision + 1
        watcher = Watcher(client, watch_id, keys, start, form, request.progress_notify)
        client.watchers[watch_id] = watcher
        self._send(rpc_pb2.WatchResponse(watch_id=watch_id, created=True))
        self._hub.attach(watcher, revision)

    def cancel(self, request: rpc_pb2.WatchCancelRequest) -> None:
        """Cancel a watcher. An unknown ID gets no response."""
        if watcher := self._client.watchers.pop(request.watch_id, None):
            self._hub.detach(watcher)
            self._send(rpc_pb2.WatchResponse(watch_id=request.watch_id, canceled=True))

    def _reject(self, reason: str) -> None:
        self._send(
            rpc_pb2.WatchResponse(watch_id=NO_ID, created=True, canceled=True, cancel_reason=reason)
        )

    def _send(self, response: rpc_pb2.WatchResponse) -> None:
        response.header.CopyFrom(self._client.header)
        self._client.send(response.SerializeToString())
