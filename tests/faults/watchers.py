"""Watchers for each API, which change members and check the order of what they receive."""

import asyncio
import itertools
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field

import grpc

from services.etcd.api import rpc_pb2
from tests.faults.stubs import Stub, prefix_end
from tests.faults.v2_stub import V2Stub

_RETRY_DELAY = 0.1
_IDLE_SECONDS = 1.0
"""A member that sends nothing for this long may be partitioned."""
_PROGRESS_EVERY = 20


@dataclass(slots=True)
class WatchLog:
    """What a watcher has received. The value of a deleted key is empty."""

    changes: dict[int, dict[str, str]] = field(default_factory=dict)
    """The new values, by revision and key."""
    deleted_at: dict[str, float] = field(default_factory=dict)
    """When the watcher learned of each key's first deletion."""
    problems: list[str] = field(default_factory=list)
    last: int = 0
    """The revision up to which the watcher has been told that it has everything."""
    notifications: int = 0

    def record(self, revision: int, values: dict[str, str]) -> None:
        """Record a whole revision. It must be newer than all events and progress notifications."""
        if revision <= self.last:
            self.problems.append(f"event {revision} came after {self.last}")
        self.changes[revision] = values
        self.last = max(self.last, revision)
        for key, value in values.items():
            if not value:
                self.deleted_at.setdefault(key, time.monotonic())

    def receive(self, response: rpc_pb2.WatchResponse) -> None:
        if response.compact_revision:
            self.problems.append(f"revision {self.last + 1} was compacted without a request")
            self.last = max(self.last, response.compact_revision)
        elif not (response.events or response.created or response.canceled):
            self.notifications += 1
            self.last = max(self.last, response.header.revision)
        pairs = (event.kv for event in response.events)
        for revision, changed in itertools.groupby(pairs, lambda pair: pair.mod_revision):
            self.record(revision, {pair.key.decode(): pair.value.decode() for pair in changed})

    def single_events(self, prefix: str, before: int) -> dict[int, tuple[str, str]]:
        """Return the key and value by revision, for a prefix whose keys change one at a time."""
        return {
            revision: (key, value)
            for revision, values in self.changes.items()
            for key, value in values.items()
            if key.startswith(prefix) and revision < before
        }


async def watch(stubs: Sequence[Stub], watch_log: WatchLog) -> None:
    """Watch all keys under `/` from revision 1, until cancelled."""
    for stub in itertools.cycle(stubs):
        with suppress(grpc.aio.AioRpcError, TimeoutError, asyncio.InvalidStateError):
            await _watch_one(stub, watch_log)
        await asyncio.sleep(_RETRY_DELAY)


async def _watch_one(stub: Stub, watch_log: WatchLog) -> None:
    call = stub.watch()
    create = rpc_pb2.WatchCreateRequest(
        key=b"/", range_end=prefix_end("/"), start_revision=watch_log.last + 1
    )
    progress = rpc_pb2.WatchRequest(progress_request=rpc_pb2.WatchProgressRequest())
    try:
        async with asyncio.timeout(_IDLE_SECONDS):
            await call.write(rpc_pb2.WatchRequest(create_request=create))
        for count in itertools.count():
            async with asyncio.timeout(_IDLE_SECONDS):
                response = await call.read()
                if not isinstance(response, rpc_pb2.WatchResponse):
                    return  # the stream has ended
                watch_log.receive(response)
                if count % _PROGRESS_EVERY == 0:  # The first comes while the watch is catching up.
                    await call.write(progress)
    finally:
        call.cancel()


async def watch_v2(stubs: Sequence[V2Stub], prefix: str, watch_log: WatchLog) -> None:
    """Like `watch`, but through the v2 API."""
    for stub in itertools.cycle(stubs):
        with suppress(OSError):
            async for event in stub.stream(prefix, watch_log.last + 1, _IDLE_SECONDS):
                if "node" not in event:
                    watch_log.problems.append(f"the v2 watch failed: {event}")
                    return
                node = event["node"]
                watch_log.record(node["modifiedIndex"], {node["key"]: node.get("value", "")})
        await asyncio.sleep(_RETRY_DELAY)
