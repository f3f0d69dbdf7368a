"""HTTP/2 output: header encoding, outbound flow control (RFC 9113, 5.2) and stream queues.

Output accumulates until the socket layer calls `data_to_send`. The `wake` callback signals when new
output is pending. Data that is blocked by flow control or by a slow socket waits in its stream's
queue. Unblocked streams are served round-robin, one frame at a time.
"""

from __future__ import annotations

import struct
from collections import deque
from collections.abc import Callable, Sequence
from typing import Final

from services.lib.transport import frames
from services.lib.transport.errors import ErrorCode, Http2ConnectionError
from services.lib.transport.hpack import Encoder
from services.lib.transport.hpack_table import Field
from services.lib.transport.limits import Limits
from services.lib.transport.streams import Stream

RESPONSE_HEADERS: tuple[Field, ...] = ((b":status", b"200"), (b"content-type", b"application/grpc"))
OK_TRAILERS: tuple[Field, ...] = ((b"grpc-status", b"0"),)
_INDEXED: Final = frozenset((*RESPONSE_HEADERS, *OK_TRAILERS))
_MAX_SEND_FRAME: Final = 1 << 16
"""The maximum frame size even if the peer allows more, so that streams interleave."""

QueueItem = memoryview | tuple[Field, ...] | None
"""An entry of a stream's queue: data, trailers, or None for END_STREAM without trailers."""


class _SendState:
    """The send window and the output queue of one stream."""

    __slots__ = ("items", "scheduled", "size", "stream", "window")

    def __init__(self, stream: Stream, window: int) -> None:
        self.stream = stream
        self.window = window
        self.items: deque[QueueItem] = deque()
        self.size = 0
        """Bytes of data in `items`."""
        self.scheduled = False
        """Whether the stream is in the round-robin queue."""


class Sender:
    """The output side of a connection. It also tracks the streams that are still open."""

    def __init__(
        self,
        limits: Limits,
        wake: Callable[[], None],
        call_shortly: Callable[[Callable[[], None]], None],
        ended: Callable[[Stream], None],
    ) -> None:
        self.streams: dict[int, Stream] = {}
        self.queued = 0
        """The bytes in the queues of all streams."""
        self.data_frames = 0
        """The number of DATA frames sent, which `FloodGuard` counts as useful traffic."""
        self._limits = limits
        self._wake = wake
        self._call_shortly = call_shortly
        self._on_closed = ended
        """Called when the server closes a stream, except on the fast path of `send_unary`."""
        self._flows: dict[int, _SendState] = {}
        """State of the streams that sent data or got a WINDOW_UPDATE. Others need none."""
        self._ready: deque[_SendState] = deque()
        self._window = frames.DEFAULT_WINDOW
        self._initial_window = frames.DEFAULT_WINDOW
        self._max_frame_size = frames.MIN_FRAME
        self._socket_ready = True
        self._encoder = Encoder(_INDEXED)
        self._out: list[bytes | memoryview] = []
        self._delayed = b""
        """Frames that are delayed briefly so that they can share a write with a response."""
        self._delay_scheduled = False
        self._pumped = 0
        """The bytes that `_pump` has taken from the queues since the last write."""

        # The constant parts of a unary response, from `_cache_response_blocks`. A "word" is the
        # start of a frame header: its length and its kind.
        self._reply_version = -1
        """The `Encoder.version` for which they are valid."""
        self._response_prefix = struct.Struct("")
        self._response_suffix = struct.Struct("")
        self._headers_word = 0
        self._trailers_word = 0
        self._headers_block = b""
        self._trailers_block = b""

    # --- interface to the socket layer

    def data_to_send(self) -> bytes:
        """Return and clear the pending output, which the caller must write to the socket."""
        if self._ready and self._socket_ready:
            self._pump()
        if self._delayed:
            self._out.append(self._delayed)
            self._delayed = b""
        data = b"".join(self._out)
        self._out.clear()
        self._pumped = 0
        if self._ready and self._socket_ready and self._window > 0:
            self._wake()
        return data

    def set_socket_ready(self, ready: bool) -> None:
        """Record whether the socket's write buffer can take more data, and wake writers if so."""
        self._socket_ready = ready
        if ready:
            if self._ready:
                self._wake()
            for stream in list(self.streams.values()):
                stream.writable()

    # --- for streams

    def send_unary(self, stream: Stream, payload: bytes) -> None:
        """Send a complete unary response: headers, one message and status OK.

        The request must have ended. The fast path uses header blocks that were encoded earlier.
        """
        length = len(payload)
        size = length + 5  # With gRPC's message prefix.
        sid = stream.sid
        # The fast path needs the message to fit one frame and both windows. Only a stream that is
        # not in `_flows` is sure to have the initial window and nothing queued.
        if (
            size > self._max_frame_size
            or size > self._window
            or size > self._initial_window
            or (self._flows and sid in self._flows)
            or self._encoder.version != self._reply_version
            or not self._socket_ready
        ):
            self._send_unary_slow_path(stream, payload)
            return
        self._window -= size
        del self.streams[sid]
        out = self._out
        if not out:
            self._wake()
        out.append(
            self._response_prefix.pack(
                # The HEADERS frame.
                self._headers_word,
                frames.END_HEADERS,
                sid,
                self._headers_block,
                # The header of the DATA frame, whose kind and flags are 0.
                size << 8,
                0,
                sid,
                # The message prefix: not compressed, and the length.
                0,
                length,
            )
        )
        out.append(payload)
        flags = frames.END_HEADERS | frames.END_STREAM
        out.append(
            self._response_suffix.pack(self._trailers_word, flags, sid, self._trailers_block)
        )

    def send_headers(self, stream: Stream, fields: tuple[Field, ...], end: bool = False) -> None:
        """Send response headers or trailers. Trailers are queued behind any pending data."""
        sid = stream.sid
        if sid not in self.streams:
            return
        flow = self._flows.get(sid)
        if flow is not None and flow.items:
            flow.items.append(fields)
            return
        self.emit(
            frames.header_frames(sid, self._encoder.encode(fields), end, self._max_frame_size)
        )
        if end:
            self._end(stream)

    def send_data(self, stream: Stream, payload: bytes, end: bool = False) -> None:
        """Send as much data as flow control allows, and queue the rest."""
        if stream.sid not in self.streams:
            return
        flow = self._flow(stream)
        size = len(payload)
        if not flow.items and self._socket_ready and size <= self._sendable(flow):
            self._emit_data(flow, payload, size, end)
        elif not self.overflowed:
            self._queue(flow, payload, size, end)

    def send_message(self, stream: Stream, parts: Sequence[bytes]) -> None:
        """Send the parts as one uncompressed gRPC message. Only a small message is copied."""
        length = sum(len(part) for part in parts)
        prefix = b"\0" + length.to_bytes(4, "big")
        if length <= _MAX_SEND_FRAME:
            self.send_data(stream, b"".join((prefix, *parts)))
            return
        for part in (prefix, *parts):
            self.send_data(stream, part)

    def reset(self, stream: Stream, code: ErrorCode) -> None:
        """Send RST_STREAM and discard the stream's queued output."""
        if stream.sid in self.streams:
            self.emit(frames.rst_stream(stream.sid, code))
            self.drop(stream.sid)
            self._on_closed(stream)

    def backlog(self, stream: Stream) -> int:
        """Return how many of the stream's bytes are blocked by flow control or the socket."""
        flow = self._flows.get(stream.sid)
        return 0 if flow is None else flow.size

    # --- for the connection

    @property
    def overflowed(self) -> bool:
        """Whether the queues exceed `Limits.outbound_cap`, so that the connection must close."""
        return self.queued > self._limits.outbound_cap

    def add(self, stream: Stream) -> None:
        """Register a newly opened stream."""
        self.streams[stream.sid] = stream

    def drop(self, sid: int) -> None:
        """Unregister a stream and discard its queued output."""
        self.streams.pop(sid, None)
        flow = self._flows.pop(sid, None)
        if flow is not None:
            self.queued -= flow.size
            flow.size = 0
            flow.items.clear()

    def emit(self, data: bytes) -> None:
        """Append complete frames to the output, bypassing flow control."""
        if not self._out:
            self._wake()
        self._out.append(data)

    def emit_delayed(self, data: bytes) -> None:
        """Buffer frames that can wait for the next response, such as a PING ACK."""
        self._delayed += data

    def schedule_delayed(self) -> None:
        """Schedule the delayed frames: now if no stream is open, otherwise after a short delay."""
        if not self._delayed:
            return
        if not self.streams:
            self._wake()
        elif not self._delay_scheduled:
            self._delay_scheduled = True
            self._call_shortly(self._flush_delayed)

    def resize_table(self, size: int) -> None:
        """Apply the peer's SETTINGS_HEADER_TABLE_SIZE."""
        self._encoder.resize(size)

    def set_frame_size(self, size: int) -> None:
        """Apply the peer's SETTINGS_MAX_FRAME_SIZE."""
        self._max_frame_size = min(size, _MAX_SEND_FRAME)

    def set_initial_window(self, value: int) -> None:
        """Apply the peer's SETTINGS_INITIAL_WINDOW_SIZE to new and open streams (6.9.2)."""
        delta = value - self._initial_window
        self._initial_window = value
        for flow in list(self._flows.values()):
            if not self._grow(flow, delta):
                raise Http2ConnectionError(ErrorCode.FLOW_CONTROL_ERROR, "stream window overflow")

    def update_connection_window(self, increment: int) -> None:
        """Apply a WINDOW_UPDATE for the connection."""
        self._window += increment
        if self._window > frames.MAX_WINDOW:
            raise Http2ConnectionError(ErrorCode.FLOW_CONTROL_ERROR, "connection window overflow")
        if self._ready:
            self._pump()

    def update_stream_window(self, stream: Stream, increment: int) -> bool:
        """Apply a WINDOW_UPDATE for a stream. Return False if the window overflows."""
        return self._grow(self._flow(stream), increment)

    # --- internals

    def _flow(self, stream: Stream) -> _SendState:
        flow = self._flows.get(stream.sid)
        if flow is None:
            flow = self._flows[stream.sid] = _SendState(stream, self._initial_window)
        return flow

    def _grow(self, flow: _SendState, increment: int) -> bool:
        flow.window += increment
        if flow.window > frames.MAX_WINDOW:
            return False
        if flow.items:
            self._schedule(flow)
            self._pump()
        return True

    def _flush_delayed(self) -> None:
        self._delay_scheduled = False
        if self._delayed:
            self._wake()

    def _sendable(self, flow: _SendState) -> int:
        return min(self._window, flow.window, self._max_frame_size)

    def _emit_data(
        self, flow: _SendState, payload: bytes | memoryview, size: int, end: bool
    ) -> None:
        self._window -= size
        flow.window -= size
        self.data_frames += 1
        flags = frames.END_STREAM if end else 0
        self.emit(frames.FRAME_HEADER.pack(size << 8 | frames.DATA, flags, flow.stream.sid))
        self._out.append(payload)
        if end:
            self._end(flow.stream)

    def _queue(self, flow: _SendState, payload: bytes, size: int, end: bool) -> None:
        if size:
            flow.items.append(memoryview(payload))
            flow.size += size
            self.queued += size
        if end:
            flow.items.append(None)
        if self.overflowed:
            self._wake()
        self._schedule(flow)
        self._pump()

    def _schedule(self, flow: _SendState) -> None:
        if flow.items and not flow.scheduled:
            flow.scheduled = True
            self._ready.append(flow)

    def _pump(self) -> None:
        """Send queued frames round-robin, up to `Limits.write_chunk` bytes per write."""
        ready = self._ready
        while ready and self._socket_ready and self._pumped < self._limits.write_chunk:
            # Only data needs the connection's window. Trailers and END_STREAM do not.
            if self._window <= 0 and ready[0].size:
                return
            flow = ready.popleft()
            flow.scheduled = False
            if flow.items:
                self._pump_stream(flow)

    def _pump_stream(self, flow: _SendState) -> None:
        """Send one DATA frame of a stream, then its trailers or END_STREAM if they are next."""
        items = flow.items
        item: QueueItem | bytes = items[0]
        if isinstance(item, memoryview):
            size = min(len(item), self._sendable(flow))
            if size <= 0:
                return  # The stream's window is used up. `_grow` schedules the stream again.
            self._pumped += size
            self.queued -= size
            flow.size -= size
            self._emit_data(flow, item[:size], size, end=False)
            if size < len(item):
                items[0] = item[size:]
            else:
                items.popleft()
            if flow.size <= self._limits.stream_high_water // 2:
                flow.stream.writable()
        item = items[0] if items else b""  # None would mean END_STREAM.
        if item is None:
            items.clear()
            self._emit_data(flow, b"", 0, end=True)
        elif isinstance(item, tuple):
            items.clear()
            self.send_headers(flow.stream, item, end=True)
        else:
            self._schedule(flow)

    def _end(self, stream: Stream) -> None:
        """Close a stream after its response. Send RST_STREAM if the request has not ended."""
        if stream.receiving:
            self.emit(frames.rst_stream(stream.sid, ErrorCode.NO_ERROR))
        self.drop(stream.sid)
        self._on_closed(stream)

    def _send_unary_slow_path(self, stream: Stream, payload: bytes) -> None:
        self.send_headers(stream, RESPONSE_HEADERS)
        self.send_message(stream, (payload,))
        self.send_headers(stream, OK_TRAILERS, end=True)
        encoder = self._encoder
        is_cache_stale = encoder.version != self._reply_version
        if is_cache_stale and encoder.is_stable((*RESPONSE_HEADERS, *OK_TRAILERS)):
            self._cache_response_blocks(
                encoder.encode(RESPONSE_HEADERS), encoder.encode(OK_TRAILERS)
            )

    def _cache_response_blocks(self, headers: bytes, trailers: bytes) -> None:
        self._headers_block = headers
        self._trailers_block = trailers
        self._headers_word = len(headers) << 8 | frames.HEADERS
        self._trailers_word = len(trailers) << 8 | frames.HEADERS
        self._response_prefix = struct.Struct(f">IBI{len(headers)}sIBIBI")
        self._response_suffix = struct.Struct(f">IBI{len(trailers)}s")
        self._reply_version = self._encoder.version
