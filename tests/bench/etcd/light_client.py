"""A minimal gRPC client for load that h2load cannot generate, because each request differs.

A call through grpcio costs the client more CPU than the server, so a benchmark would measure the
client. This one ignores response headers and flow control of requests, which are small. A call
that ends without a message has failed.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import cache
from typing import cast

from services.etcd.client.methods import Method, Q, R
from services.lib.transport import frames
from services.lib.transport.grpc import PREFIX, frame_message
from services.lib.transport.hpack import Encoder
from tests.bench.etcd.load import LoadError

_WINDOW_STEP = 1 << 28


@dataclass(slots=True)
class _OpenCall:
    on_message: Callable[[bytes], None]
    ended: asyncio.Future[None]
    received: bytearray = field(default_factory=bytearray)

    def feed(self, data: bytes) -> None:
        received = self.received
        received += data
        while len(received) >= (end := PREFIX + int.from_bytes(received[1:PREFIX], "big")):
            self.on_message(bytes(received[PREFIX:end]))
            del received[:end]

    def end(self) -> None:
        if not self.ended.done():
            self.ended.set_result(None)


class LightClient(asyncio.Protocol):
    """One connection. The requests of one event loop iteration share a write."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._calls: dict[int, _OpenCall] = {}
        self._next_stream = 1
        self._input = b""
        self._output: list[bytes] = []
        self._window_used = 0

    async def call(self, method: Method[Q, R], request: Q) -> R:
        """Make a unary call. Raises LoadError if it fails."""
        messages: list[bytes] = []
        await self.start(method, request, messages.append, frames.END_STREAM)
        if not messages:
            raise LoadError(f"a call of {method.path} failed")
        return method.response.FromString(messages[0])

    def start(
        self, method: Method[Q, R], request: Q, on_message: Callable[[bytes], None], flags: int = 0
    ) -> asyncio.Future[None]:
        """Send a call's first request. Return a future for the end of the call."""
        if self._transport.is_closing():
            raise LoadError("the server closed the connection")
        stream = self._next_stream
        self._next_stream += 2
        call = self._calls[stream] = _OpenCall(on_message, self._loop.create_future())
        message = frame_message(request.SerializeToString())
        self._send(frames.frame(frames.HEADERS, frames.END_HEADERS, stream, _headers(method.path)))
        self._send(frames.frame(frames.DATA, flags, stream, message))
        return call.ended

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._send(frames.PREFACE)
        self._send(frames.settings([(frames.INITIAL_WINDOW_SIZE, frames.MAX_WINDOW)]))
        self._send(frames.window_update(0, frames.MAX_WINDOW - frames.DEFAULT_WINDOW))

    def connection_lost(self, exc: Exception | None) -> None:
        for call in self._calls.values():
            call.end()

    def data_received(self, data: bytes) -> None:
        data = self._input + data
        at = 0
        while (start := at + frames.FRAME_HEADER.size) <= len(data):
            length_and_type, flags, stream = frames.FRAME_HEADER.unpack_from(data, at)
            end = start + (length_and_type >> 8)
            if end > len(data):
                break
            self._on_frame(length_and_type & 255, flags, stream, data[start:end])
            at = end
        self._input = data[at:]

    def _on_frame(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        if kind == frames.DATA:
            self._calls[stream].feed(payload)
            self._window_used += len(payload)
            if self._window_used >= _WINDOW_STEP:
                self._send(frames.window_update(0, self._window_used))
                self._window_used = 0
        elif kind == frames.RST_STREAM or (kind == frames.HEADERS and flags & frames.END_STREAM):
            if call := self._calls.pop(stream, None):
                call.end()
        elif kind == frames.SETTINGS and not flags & frames.ACK:
            self._send(frames.SETTINGS_ACK)
        elif kind == frames.PING and not flags & frames.ACK:
            self._send(frames.ping(payload, ack=True))

    def _send(self, data: bytes) -> None:
        if not self._output:
            self._loop.call_soon(self._flush)
        self._output.append(data)

    def _flush(self) -> None:
        self._transport.write(b"".join(self._output))
        self._output.clear()


@cache
def _headers(path: str) -> bytes:
    fields = (
        (b":method", b"POST"),
        (b":scheme", b"http"),
        (b":path", path.encode()),
        (b":authority", b"localhost"),
        (b"content-type", b"application/grpc"),
        (b"te", b"trailers"),
    )
    return Encoder().encode(fields)


@asynccontextmanager
async def connect(endpoint: str) -> AsyncIterator[LightClient]:
    """Connect to `host:port` without TLS."""
    host, _, port = endpoint.rpartition(":")
    loop = asyncio.get_running_loop()
    transport, client = await loop.create_connection(LightClient, host, int(port))
    try:
        yield client
    finally:
        transport.abort()
