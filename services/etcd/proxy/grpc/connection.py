"""A gRPC client connection on HTTP/2 (RFC 9113) that passes messages as bytes.

The proxy does not use grpcio, for three reasons. It must know whether a failed request can have
reached the member. It must slow down one stream without slowing the others. And each message
would cross between grpcio's threads and the event loop, which costs more than forwarding it.

`sid` is a stream ID, and 0 stands for the connection. `frames.MIN_FRAME` is HTTP/2's default limit
on the size of a frame, which this client keeps to in both directions.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import cast

from services.etcd.proxy.grpc.stream import (
    Interrupted,
    Refused,
    Stream,
    final_status,
    request_headers,
    timeout_header,
)
from services.lib.transport import frames
from services.lib.transport.errors import ErrorCode, GrpcError, TransportError
from services.lib.transport.grpc import Assembler, Metadata, frame_message
from services.lib.transport.hpack import Decoder

_STREAM_WINDOW = 1 << 20
"""The bytes that a member can send on a paused stream."""
_MAX_HEADER_BLOCK = 1 << 20
_PRIORITY_BYTES = 5
"""The size of the priority fields that a HEADERS frame may start with."""


class Connection(asyncio.Protocol):
    """A connection to one member. Its callbacks never run inside a call of its own methods."""

    def __init__(self, scheme: str, authority: str, max_message: int) -> None:
        self._origin = (scheme, authority)
        self._max_message = max_message
        self._loop = asyncio.get_running_loop()
        self._transport: asyncio.Transport
        self._input = b""
        self._output: list[bytes] = []
        self._decoder = Decoder()
        self._header_block = b""
        self._header_flags = 0
        self._streams: dict[int, Stream] = {}
        self._queued: dict[Stream, None] = {}
        """The calls that wait for the member to allow another stream."""
        self._blocked: dict[Stream, None] = {}
        """The streams whose data waits for flow control."""
        self._next_sid = 1
        self._max_streams = 0
        """0 until the member's first SETTINGS frame has arrived."""
        self._initial_window = frames.DEFAULT_WINDOW
        self._window = frames.DEFAULT_WINDOW
        """The bytes that the connection's flow control allows to send."""
        self._unacknowledged = 0
        """Received bytes that have not been added to the member's connection window again."""
        self.last_read = self._loop.time()
        self.retired: asyncio.Future[str] = self._loop.create_future()
        """Resolves to the reason once the connection takes no new calls."""

    # --- calls

    def open(
        self,
        path: str,
        metadata: Metadata,
        on_message: Callable[[bytes], None],
        on_end: Callable[[GrpcError | None], None],
        deadline: float | None = None,
    ) -> Stream:
        """Start a call. `deadline` is on the event loop's clock."""
        headers = request_headers(*self._origin, path, metadata)
        if deadline is not None:
            headers += timeout_header(deadline - self._loop.time())
        stream = Stream(headers, Assembler(self._max_message, gzip=False), on_message, on_end)
        self._queued[stream] = None
        self._start_queued()
        return stream

    def send(self, stream: Stream, message: bytes, last: bool = False) -> None:
        """Send a message, or queue it until flow control allows it."""
        stream.unsent += frame_message(message)
        stream.closing = last
        if stream.sid in self._streams:
            self._send_data(stream)

    def resume(self, stream: Stream) -> None:
        """Unpause a stream, and refill the member's window for it if half has been used."""
        stream.paused = False
        if stream.unacknowledged >= _STREAM_WINDOW // 2 and stream.sid in self._streams:
            self._write(frames.window_update(stream.sid, stream.unacknowledged))
            stream.unacknowledged = 0

    def cancel(self, stream: Stream) -> None:
        """Abandon a call, unless it has ended. Its callbacks do not run again."""
        self._queued.pop(stream, None)
        if stream.sid in self._streams:
            self._write(frames.rst_stream(stream.sid, ErrorCode.CANCEL))
            self._forget(stream)

    # --- the connection

    @property
    def busy(self) -> bool:
        """Whether a call is open."""
        return bool(self._streams)

    def ping(self) -> None:
        """Send a PING. Its acknowledgement updates `last_read`."""
        self._write(frames.ping(bytes(8)))

    def retire(self, reason: str) -> None:
        """Take no new calls, and close the connection after the open ones."""
        if not self.retired.done():
            self.retired.set_result(reason)
        self._loop.call_soon(self._wind_down)

    def abort(self, reason: str) -> None:
        """Close the connection, which interrupts its calls."""
        self.retire(reason)
        self._transport.abort()

    def _wind_down(self) -> None:
        while self._queued:
            stream, _ = self._queued.popitem()
            stream.on_end(Refused(self.retired.result()))
        if not self._streams:
            self._transport.abort()

    # --- output

    def _start_queued(self) -> None:
        if self.retired.done():
            self._loop.call_soon(self._wind_down)
        while self._queued and len(self._streams) < self._max_streams and not self.retired.done():
            stream = next(iter(self._queued))
            del self._queued[stream]
            stream.sid = self._next_sid
            stream.window = self._initial_window
            self._streams[stream.sid] = stream
            header_frames = frames.header_frames(
                stream.sid, stream.headers, end_stream=False, max_frame=frames.MIN_FRAME
            )
            self._write(header_frames)
            self._send_data(stream)
            self._next_sid += 2
            if self._next_sid > frames.MAX_STREAM_ID:
                self.retire("the connection has used up its stream IDs")

    def _send_data(self, stream: Stream) -> None:
        unsent = stream.unsent
        while (size := min(len(unsent), stream.window, self._window, frames.MIN_FRAME)) > 0:
            flags = frames.END_STREAM if stream.closing and size == len(unsent) else 0
            self._write(frames.frame(frames.DATA, flags, stream.sid, bytes(unsent[:size])))
            del unsent[:size]
            stream.window -= size
            self._window -= size
        if unsent:
            self._blocked[stream] = None
        else:
            self._blocked.pop(stream, None)

    def _write(self, data: bytes) -> None:
        if not self._output:
            self._loop.call_soon(self._flush)
        self._output.append(data)

    def _flush(self) -> None:
        output, self._output = self._output, []
        if not self._transport.is_closing():
            self._transport.write(b"".join(output))

    def _forget(self, stream: Stream) -> None:
        del self._streams[stream.sid]
        self._blocked.pop(stream, None)
        self._start_queued()

    def _end(self, stream: Stream, error: GrpcError | None) -> None:
        if stream.sid in self._streams:
            self._forget(stream)
            stream.on_end(error)

    # --- input

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        settings = ((frames.ENABLE_PUSH, 0), (frames.INITIAL_WINDOW_SIZE, _STREAM_WINDOW))
        self._write(frames.PREFACE + frames.settings(settings))
        # Open the connection's window fully, so that a paused stream cannot hold up the others.
        self._write(frames.window_update(0, frames.MAX_WINDOW - frames.DEFAULT_WINDOW))

    def connection_lost(self, exc: Exception | None) -> None:
        self.retire(str(exc or "the endpoint closed the connection"))
        for stream in list(self._streams.values()):
            self._end(stream, Interrupted(self.retired.result()))

    def data_received(self, data: bytes) -> None:
        self.last_read = self._loop.time()
        data = self._input + data
        at = 0
        try:
            while len(data) - at >= frames.FRAME_HEADER.size:
                length_and_kind, flags, sid = frames.FRAME_HEADER.unpack_from(data, at)
                length = length_and_kind >> 8
                kind = length_and_kind & 0xFF
                if length > frames.MIN_FRAME:
                    raise TransportError("the endpoint does not speak HTTP/2")
                start = at + frames.FRAME_HEADER.size
                if start + length > len(data):
                    break
                at = start + length
                self._on_frame(kind, flags, sid & frames.MAX_STREAM_ID, data[start:at])
        except TransportError as error:
            self.abort(error.message)
        self._input = data[at:]

    def _on_frame(self, kind: int, flags: int, sid: int, payload: bytes) -> None:
        stream = self._streams.get(sid)
        if kind == frames.DATA:
            self._on_data(stream, flags, payload)
        elif kind in (frames.HEADERS, frames.CONTINUATION):
            self._on_headers(stream, kind, flags, payload)
        elif kind == frames.WINDOW_UPDATE:
            self._on_window_update(stream, sid, _uint31(payload))
        elif kind == frames.RST_STREAM and stream is not None:
            code = _uint31(payload)
            error_type = Refused if code == ErrorCode.REFUSED_STREAM else Interrupted
            self._end(stream, error_type(f"the member reset the stream with code {code}"))
        elif kind == frames.SETTINGS and not flags & frames.ACK:
            self._on_settings(dict(frames.parse_settings(payload)))
        elif kind == frames.PING and not flags & frames.ACK:
            self._write(frames.ping(payload, ack=True))
        elif kind == frames.GOAWAY:
            last_seen_sid = _uint31(payload)
            debug_text = payload[8:].decode(errors="replace")  # after that ID and an error code
            self.retire(f"the member sent GOAWAY {debug_text}".strip())
            for unseen in [s for s in self._streams.values() if s.sid > last_seen_sid]:
                self._end(unseen, Refused(self.retired.result()))

    def _on_data(self, stream: Stream | None, flags: int, payload: bytes) -> None:
        self._unacknowledged += len(payload)
        if self._unacknowledged > frames.MAX_WINDOW // 2:
            self._write(frames.window_update(0, self._unacknowledged))
            self._unacknowledged = 0
        if stream is None:
            return
        stream.unacknowledged += len(payload)
        try:
            messages = stream.assembler.feed(frames.unpad(payload, flags))
        except GrpcError as error:
            self.cancel(stream)
            stream.on_end(error)
            return
        for message, _ in messages:
            if stream.sid in self._streams:
                stream.on_message(message)
        if flags & frames.END_STREAM:
            self._end(stream, final_status({}))
        elif not stream.paused:
            self.resume(stream)

    def _on_headers(self, stream: Stream | None, kind: int, flags: int, payload: bytes) -> None:
        if kind == frames.HEADERS:
            self._header_flags = flags
            self._header_block = b""
            payload = frames.unpad(payload, flags)
            if flags & frames.PRIORITY_FLAG:
                payload = payload[_PRIORITY_BYTES:]
        self._header_block += payload
        if len(self._header_block) > _MAX_HEADER_BLOCK:
            raise TransportError("the endpoint sent too many headers")
        if flags & frames.END_HEADERS:
            # Only trailers are used, but every block must be decoded to keep HPACK's table in step.
            headers = self._decoder.decode(self._header_block)
            if stream is not None and self._header_flags & frames.END_STREAM:
                if stream.unsent or not stream.closing:  # our half is still open
                    self._write(frames.rst_stream(stream.sid, ErrorCode.NO_ERROR))
                self._end(stream, final_status(dict(headers)))

    def _on_window_update(self, stream: Stream | None, sid: int, increment: int) -> None:
        if stream is not None:
            stream.window += increment
            self._send_data(stream)
        elif sid == 0:  # the connection's own window
            self._window += increment
            self._send_blocked()

    def _on_settings(self, settings: dict[int, int]) -> None:
        self._write(frames.SETTINGS_ACK)
        window = settings.get(frames.INITIAL_WINDOW_SIZE, self._initial_window)
        for stream in self._streams.values():
            stream.window += window - self._initial_window
        self._initial_window = window
        # An omitted setting keeps its value. In the first frame, omitting it means no limit.
        default_max_streams = self._max_streams or frames.MAX_STREAM_ID
        self._max_streams = settings.get(frames.MAX_CONCURRENT_STREAMS, default_max_streams)
        self._send_blocked()
        self._start_queued()

    def _send_blocked(self) -> None:
        for stream in list(self._blocked):
            self._send_data(stream)


def _uint31(payload: bytes) -> int:
    """Return the number in the first four bytes, without the highest bit."""
    return int.from_bytes(payload[:4], "big") & frames.MAX_STREAM_ID
