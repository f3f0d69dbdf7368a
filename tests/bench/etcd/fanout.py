"""Watch fan-out: the time until many watches on one key have received a series of puts.

The client writes raw HTTP/2 frames and only counts markers in the responses. It does not decode
them, so that the client is not the bottleneck.
"""

import asyncio
import selectors
import socket
import time
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field

from services.etcd.api import rpc_pb2
from services.etcd.client import methods
from services.lib.transport import frames
from services.lib.transport.hpack import Encoder
from tests.bench.etcd.load import LoadError, Sample, cpu_seconds
from tests.faults.stubs import Stub, channel

_KEY = b"/bench/watched"
_VALUE = b"v" * 248
_PUT_TIMEOUT = 30.0
_TIMEOUT = 120.0
_CONNECTIONS = 10
_HEADERS = (
    (b":method", b"POST"),
    (b":scheme", b"http"),
    (b":path", b"/etcdserverpb.Watch/Watch"),
    (b":authority", b"localhost"),
    (b"content-type", b"application/grpc"),
    (b"te", b"trailers"),
)


@dataclass(slots=True)
class Watcher:
    """A connection with one Watch stream. It counts the occurrences of a marker."""

    connection: socket.socket
    markers: int = 0
    _received: bytearray = field(default_factory=bytearray)
    _tail: bytes = b""

    def receive(self, marker: bytes) -> None:
        """Read the available data, and count `marker` in its DATA frames.

        Raises:
            LoadError: the server closed the connection.
        """
        block = self.connection.recv(1 << 20)
        if not block:
            raise LoadError("the server closed a watch connection")
        self._received += block
        at = 0
        while len(self._received) - at >= 9:
            end = at + 9 + int.from_bytes(self._received[at : at + 3], "big")
            if len(self._received) < end:
                break
            kind, flags = self._received[at + 3 : at + 5]
            if kind == frames.DATA:
                self._count(bytes(self._received[at + 9 : end]), marker)
            elif kind == frames.SETTINGS and not flags & frames.ACK:
                self.connection.sendall(frames.SETTINGS_ACK)
            elif kind == frames.PING and not flags & frames.ACK:
                self.connection.sendall(frames.ping(bytes(self._received[at + 9 : end]), ack=True))
            at = end
        del self._received[:at]

    def _count(self, payload: bytes, marker: bytes) -> None:
        payload = self._tail + payload
        self.markers += payload.count(marker)
        # Keep one byte less than a marker, so that a marker split across frames is counted once.
        self._tail = payload[-(len(marker) - 1) :]


def fan_out(endpoint: str, watches: int, puts: int, pids: Iterable[int]) -> Sample:
    """Measure the watch events delivered per second, and the servers' CPU time per event.

    Raises:
        LoadError: the watches did not receive all events.
        AioRpcError: a put failed.
    """
    processes = list(pids)
    revision = asyncio.run(_put(endpoint, [b"begin"]))
    per_connection = watches // _CONNECTIONS
    watchers = [_watch(endpoint, per_connection, revision) for _ in range(_CONNECTIONS)]
    try:
        _wait(watchers, b"begin", watches)
        before = sum(map(cpu_seconds, processes))
        started = time.monotonic()
        with ThreadPoolExecutor(1) as pool:
            markers = [*[b"between"] * (puts - 1), b"the end"]
            writer = pool.submit(asyncio.run, _put(endpoint, markers))
            _wait(watchers, b"the end", watches)
            writer.result()
        elapsed = time.monotonic() - started
        used = sum(map(cpu_seconds, processes)) - before
    finally:
        for watcher in watchers:
            watcher.connection.close()
    events = watches * puts
    return Sample(events / elapsed, used / events * 1e6)


async def _put(endpoint: str, markers: Sequence[bytes]) -> int:
    """Put one value per marker, in sequence, and return the revision of the last put."""
    revision = 0
    async with channel(endpoint) as grpc_channel:
        stub = Stub(grpc_channel)
        for marker in markers:
            request = rpc_pb2.PutRequest(key=_KEY, value=_VALUE + marker)
            revision = (await stub.call(methods.PUT, request, _PUT_TIMEOUT)).header.revision
    return revision


def _watch(endpoint: str, watches: int, revision: int) -> Watcher:
    """Open a connection with `watches` watches that start at `revision`."""
    host, _, port = endpoint.rpartition(":")
    connection = socket.create_connection((host, int(port)), _TIMEOUT)
    create = rpc_pb2.WatchRequest()
    create.create_request.key = _KEY
    create.create_request.start_revision = revision
    message = create.SerializeToString()
    body = b"\0" + len(message).to_bytes(4, "big") + message
    connection.sendall(
        frames.PREFACE
        + frames.settings([(frames.INITIAL_WINDOW_SIZE, frames.MAX_WINDOW)])
        + frames.window_update(0, frames.MAX_WINDOW - frames.DEFAULT_WINDOW)
        + frames.frame(frames.HEADERS, frames.END_HEADERS, 1, Encoder().encode(_HEADERS))
        + b"".join(frames.frame(frames.DATA, 0, 1, body) for _ in range(watches))
    )
    return Watcher(connection)


def _wait(watchers: list[Watcher], marker: bytes, expected: int) -> None:
    deadline = time.monotonic() + _TIMEOUT
    for watcher in watchers:
        watcher.markers = 0
    with selectors.DefaultSelector() as selector:
        for watcher in watchers:
            selector.register(watcher.connection, selectors.EVENT_READ, watcher)
        while (seen := sum(watcher.markers for watcher in watchers)) < expected:
            if time.monotonic() > deadline:
                raise LoadError(f"{seen} of {expected} watches saw {marker!r} in {_TIMEOUT:.0f} s")
            for ready, _ in selector.select(1.0):
                ready.data.receive(marker)
