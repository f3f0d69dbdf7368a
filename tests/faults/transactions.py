"""The workload of transactions on several keys and of ranges, and its checker.

etcd numbers its states, so no search is needed. The watcher's events give each revision's state:

- A range, even a serializable one, shows exactly the state at its revision.
- Each change is the whole effect of one transaction whose conditions held just before it.
- A linearizable request sees at least the revision of every response before its start.
"""

import asyncio
import time
from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import accumulate, count
from random import Random

import grpc

from services.etcd.api import rpc_pb2
from services.etcd.client import methods
from tests.faults.stubs import Stub, may_be_applied, prefix_end

PREFIX = "/transactions/"
_KEYS = [f"{PREFIX}{number}" for number in range(6)]
_TIMEOUT = 2.0
_PAUSE = 0.03

Versions = dict[str, tuple[str, int]]
"""The value and the modification revision of each key that exists."""


@dataclass(slots=True)
class RangeTxn:
    """A request that may write, and then reads all keys."""

    start: float
    conditions: dict[str, int] = field(default_factory=dict)
    """The expected modification revisions."""
    writes: dict[str, str] = field(default_factory=dict)
    """An empty value deletes. The others are one value that no other request writes."""
    linearizable: bool = True
    end: float = 0.0
    revision: int = 0
    """The revision of `seen`, or 0 if there was no response."""
    succeeded: bool = False
    seen: Versions = field(default_factory=dict)

    def holds_in(self, state: Versions) -> bool:
        return all(state.get(key, ("", 0))[1] == at for key, at in self.conditions.items())


async def run(
    client: int, stubs: Sequence[Stub], random: Random, history: list[RangeTxn], stop: asyncio.Event
) -> None:
    """Send random requests to random members until `stop` is set."""
    last = RangeTxn(0.0)
    serials = count()
    while not stop.is_set():
        request = RangeTxn(time.monotonic())
        stub = random.choice(stubs)
        read = rpc_pb2.RangeRequest(key=PREFIX.encode(), range_end=prefix_end(PREFIX))
        kind = random.choice(("write", "write", "write", "linearizable", "serializable", "past"))
        try:
            if kind == "write":
                deleted, *written = random.sample(_KEYS, 3)
                request.writes = {deleted: ""} | dict.fromkeys(written, f"{client}.{next(serials)}")
                compared = random.sample(_KEYS, random.randrange(3))
                request.conditions = {key: last.seen.get(key, ("", 0))[1] for key in compared}
                response = await stub.call(methods.TXN, _encode(request, read), _TIMEOUT)
                request.succeeded = response.succeeded
                request.revision = response.header.revision
                found = response.responses[-1].response_range
            else:
                request.linearizable = kind == "linearizable"
                read.serializable = kind == "serializable"
                read.revision = last.revision if kind == "past" else 0
                found = await stub.call(methods.RANGE, read, _TIMEOUT)
                request.revision = read.revision or found.header.revision
        except grpc.aio.AioRpcError as error:
            if request.writes and may_be_applied(error):
                history.append(request)
        else:
            request.end = time.monotonic()
            request.seen = {
                kv.key.decode(): (kv.value.decode(), kv.mod_revision) for kv in found.kvs
            }
            history.append(last := request)
        await asyncio.sleep(_PAUSE)


def _encode(request: RangeTxn, read: rpc_pb2.RangeRequest) -> rpc_pb2.TxnRequest:
    txn = rpc_pb2.TxnRequest()
    for key, revision in request.conditions.items():
        txn.compare.add(key=key.encode(), target=rpc_pb2.Compare.MOD, mod_revision=revision)
    for key, value in request.writes.items():
        if value:
            txn.success.add(request_put=rpc_pb2.PutRequest(key=key.encode(), value=value.encode()))
        else:
            txn.success.add(request_delete_range=rpc_pb2.DeleteRangeRequest(key=key.encode()))
    txn.success.add(request_range=read)
    txn.failure.add(request_range=read)
    return txn


def check(history: Sequence[RangeTxn], changes: Mapping[int, Mapping[str, str]]) -> Iterator[str]:
    """Yield the violations. `changes` are the watcher's."""
    unused = {max(request.writes.values()): request for request in history if request.writes}
    revisions = [0]
    states: list[Versions] = [{}]
    for revision, values in sorted(changes.items()):
        if not any(key.startswith(PREFIX) for key in values):
            continue
        cause = unused.pop(max(values.values()), None)
        if cause is None or not _explains(cause, states[-1], revision, values):
            yield f"no transaction explains revision {revision}"
        changed = states[-1] | {key: (value, revision) for key, value in values.items()}
        states.append({key: version for key, version in changed.items() if version[0]})
        revisions.append(revision)
    for request in unused.values():
        if request.succeeded:
            yield f"the acknowledged transaction at revision {request.revision} was lost"
    answered = [request for request in history if request.revision]
    for request in answered:
        state = states[bisect_right(revisions, request.revision) - 1]
        if request.seen != state:
            yield f"a range does not show the state at revision {request.revision}"
        elif request.writes and not request.succeeded and request.holds_in(state):
            yield f"a transaction failed although its conditions held at {request.revision}"
    yield from _stale(answered)


def _explains(cause: RangeTxn, before: Versions, revision: int, values: Mapping[str, str]) -> bool:
    effect = {key: value for key, value in cause.writes.items() if value or key in before}
    response_fits = not cause.revision or (cause.succeeded and cause.revision == revision)
    return response_fits and effect == values and cause.holds_in(before)


def _stale(answered: Sequence[RangeTxn]) -> Iterator[str]:
    ordered = sorted(answered, key=lambda request: request.end)
    ends = [request.end for request in ordered]
    newest = list(accumulate((request.revision for request in ordered), max, initial=0))
    for request in ordered:
        known = newest[bisect_left(ends, request.start)]
        began_at = request.revision - 1 if request.succeeded else request.revision
        if request.linearizable and began_at < known:
            yield f"a request saw revision {began_at} after a response with revision {known}"
