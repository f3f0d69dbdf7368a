"""The register workload: clients that read and write a few keys, one key at a time.

Each operation goes through the v3 or the v2 API, at random. A deletion is recorded as a write of
the empty value. Each client uses one member at a time, and switches to the next member after a
failure. A client never retries a request. A write without a response is recorded as indeterminate.
A write whose error means "not applied" is left out, so that its event would have no explanation.
"""

import asyncio
import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from random import Random

import grpc

from services.etcd.api import rpc_pb2
from services.etcd.client import methods
from tests.faults.history import Kind, Operation, Outcome
from tests.faults.stubs import Stub, may_be_applied
from tests.faults.v2_stub import V2Stub

PREFIX = "/torture/"
_TIMEOUT = 3.0
_RETRY_DELAY = 0.2
_NOT_FOUND = 100
_COMPARE_FAILED = 101
_EXISTS = 105


@dataclass(slots=True)
class Recorder:
    """The history of all clients, with counts of acknowledged and indeterminate writes."""

    history: list[Operation] = field(default_factory=list)
    writes: int = 0
    indeterminate: int = 0

    def add(self, operation: Operation) -> None:
        """Record an operation."""
        self.history.append(operation)
        if operation.outcome is Outcome.UNKNOWN:
            self.indeterminate += 1
        elif operation.kind is not Kind.READ and operation.outcome is Outcome.OK:
            self.writes += 1


class Worker:
    """A client that runs random operations, one at a time."""

    def __init__(
        self,
        client_id: int,
        stubs: Sequence[Stub],
        v2_stubs: Sequence[V2Stub],
        keys: int,
        recorder: Recorder,
        seed: int,
    ) -> None:
        self._client_id = client_id
        self._keys = keys
        self._recorder = recorder
        self._random = Random(seed * 1000 + client_id)
        self._stubs = stubs
        self._v2_stubs = v2_stubs
        self._member_index = client_id % len(stubs)
        self._serial = 0
        self._last: dict[str, str] = {}

    async def run(self, stop: asyncio.Event, pause: float) -> None:
        """Run operations until `stop` is set, sleeping for `pause` seconds between them."""
        try:
            while not stop.is_set():
                if not await self._run_operation():
                    self._member_index = (self._member_index + 1) % len(self._stubs)
                    await asyncio.sleep(_RETRY_DELAY)
                await asyncio.sleep(pause)
        finally:
            for stub in self._v2_stubs:
                stub.close()

    async def _run_operation(self) -> bool:
        key = f"{PREFIX}{self._random.randrange(self._keys)}"
        self._serial += 1
        value = f"{self._client_id}.{self._serial}"
        if self._v2_stubs and self._random.random() < 0.5:
            return await self._run_v2_operation(key, value)
        choice = self._random.random()
        if choice < 0.4:
            return await self._read(key)
        if choice < 0.7:
            return await self._write(key, value)
        return await self._swap(key, value)

    async def _read(self, key: str) -> bool:
        start = time.monotonic()
        request = rpc_pb2.RangeRequest(key=key.encode())
        try:
            response = await self._stub.call(methods.RANGE, request, _TIMEOUT)
        except grpc.aio.AioRpcError:
            return False
        value = response.kvs[0].value.decode() if response.kvs else ""
        self._record(key, Kind.READ, start, Outcome.OK, value, revision=response.header.revision)
        return True

    async def _write(self, key: str, value: str) -> bool:
        start = time.monotonic()
        request = rpc_pb2.PutRequest(key=key.encode(), value=value.encode())
        try:
            response = await self._stub.call(methods.PUT, request, _TIMEOUT)
        except grpc.aio.AioRpcError as error:
            if may_be_applied(error):
                self._record(key, Kind.WRITE, start, Outcome.UNKNOWN, value)
            return False
        revision = response.header.revision
        self._record(key, Kind.WRITE, start, Outcome.OK, value, revision=revision)
        return True

    async def _swap(self, key: str, value: str) -> bool:
        """Compare-and-swap against the last value seen.

        A failed comparison is recorded as a read.
        """
        start = time.monotonic()
        expected = self._last.get(key, "")
        compare = rpc_pb2.Compare(
            key=key.encode(),
            target=rpc_pb2.Compare.VALUE if expected else rpc_pb2.Compare.CREATE,
            result=rpc_pb2.Compare.EQUAL,
        )
        if expected:
            compare.value = expected.encode()
        else:
            compare.create_revision = 0
        put = rpc_pb2.PutRequest(key=key.encode(), value=value.encode())
        request = rpc_pb2.TxnRequest(
            compare=[compare],
            success=[rpc_pb2.RequestOp(request_put=put)],
            failure=[rpc_pb2.RequestOp(request_range=rpc_pb2.RangeRequest(key=key.encode()))],
        )
        try:
            response = await self._stub.call(methods.TXN, request, _TIMEOUT)
        except grpc.aio.AioRpcError as error:
            if may_be_applied(error):
                self._record(key, Kind.SWAP, start, Outcome.UNKNOWN, value, expected)
            return False
        revision = response.header.revision
        if response.succeeded:
            self._record(key, Kind.SWAP, start, Outcome.OK, value, expected, revision)
            return True
        kvs = response.responses[0].response_range.kvs
        seen = kvs[0].value.decode() if kvs else ""
        self._record(key, Kind.READ, start, Outcome.OK, seen, revision=revision)
        return True

    async def _run_v2_operation(self, key: str, value: str) -> bool:
        """Run a quorum get, set, delete, create, compare-and-swap or compare-and-delete."""
        choice = self._random.random()
        expected = self._last.get(key, "")
        if choice < 0.3:
            return await self._v2(key, Kind.READ, "GET", {"quorum": "true"})
        if choice < 0.5:
            return await self._v2(key, Kind.WRITE, "PUT", {"value": value})
        if choice < 0.6:
            return await self._v2(key, Kind.WRITE, "DELETE", {})
        if choice < 0.7 or not expected:
            return await self._v2(key, Kind.SWAP, "PUT", {"value": value, "prevExist": "false"})
        if choice < 0.9:
            return await self._v2(key, Kind.SWAP, "PUT", {"value": value, "prevValue": expected})
        return await self._v2(key, Kind.SWAP, "DELETE", {"prevValue": expected})

    async def _v2(self, key: str, kind: Kind, method: str, parameters: dict[str, str]) -> bool:
        """Send a v2 request. An error that reveals the key's value is recorded as a read."""
        start = time.monotonic()
        value = parameters.get("value", "")
        expected = parameters.get("prevValue", "")
        try:
            stub = self._v2_stubs[self._member_index]
            answer, index = await stub.call(method, key, parameters, _TIMEOUT)
        except OSError:
            answer = {}
            index = 0
        code = answer.get("errorCode")
        if "node" in answer:
            value = answer["node"].get("value", "")
            self._record(key, kind, start, Outcome.OK, value, expected, index)
        elif code in (_NOT_FOUND, _COMPARE_FAILED):
            seen = "" if code == _NOT_FOUND else answer["cause"].strip("[]").partition(" != ")[2]
            self._record(key, Kind.READ, start, Outcome.OK, seen, revision=index)
        elif code == _EXISTS:
            self._record(key, kind, start, Outcome.REFUSED, value, expected, index)
        else:
            if kind is not Kind.READ:
                self._record(key, kind, start, Outcome.UNKNOWN, value, expected)
            return False
        return True

    @property
    def _stub(self) -> Stub:
        return self._stubs[self._member_index]

    def _record(
        self,
        key: str,
        kind: Kind,
        start: float,
        outcome: Outcome,
        value: str,
        expected: str = "",
        revision: int = 0,
    ) -> None:
        if outcome is Outcome.OK:
            self._last[key] = value
        end = time.monotonic()
        self._recorder.add(
            Operation(self._client_id, key, kind, start, end, outcome, value, expected, revision)
        )
