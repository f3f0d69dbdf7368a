"""The server side of an HTTP/2 connection (RFC 9113), as a state machine without I/O.

`receive` takes bytes and the current time, and calls the callbacks of the affected streams.
`data_to_send` returns the resulting output. If the peer violates the protocol or exceeds `Limits`,
the connection sends RST_STREAM or GOAWAY; it does not raise. The loop in `_process_frames` is the
hot path: a request with a cached header block and a single DATA frame costs two dictionary lookups
there.

The connection delegates output to `Sender`, inbound flow control to `ReceiveWindows`, rate limits
to `FloodGuard` and request routing to `Router`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from services.lib.transport import frames
from services.lib.transport.errors import (
    ErrorCode,
    HeaderListTooLarge,
    HpackError,
    Http2ConnectionError,
    Http2StreamError,
)
from services.lib.transport.flood_guard import FloodGuard
from services.lib.transport.frames import DATA, END_HEADERS, END_STREAM, HEADERS
from services.lib.transport.hpack import Decoder
from services.lib.transport.hpack_table import Field
from services.lib.transport.peer import Peer
from services.lib.transport.receive_windows import ReceiveWindows
from services.lib.transport.request_headers import (
    MalformedRequest,
    RouteTarget,
    check_field,
    parse_request_headers,
)
from services.lib.transport.router import Router
from services.lib.transport.sender import Sender
from services.lib.transport.stream_context import StreamContext
from services.lib.transport.streams import Stream

_FRAME_HEADER_BYTES: Final = 9
_PRIORITY_BYTES: Final = 5
_MAX_CACHED_BLOCK = 2048
_GRACEFUL = b"graceful"
_KEEPALIVE = b"keepaliv"
"""The payloads of the server's two kinds of PING, which must have eight bytes."""
_TIMEOUT = b"grpc-timeout"
"""This field differs in every request, so it is left out of the routing cache's key."""


class Connection:
    """An HTTP/2 connection with one client."""

    def __init__(self, router: Router, peer: Peer, wake: Callable[[], None], now: float) -> None:
        dispatcher = router.dispatcher
        self.now = now
        """The time of the last `receive`."""
        self.closed = False
        """Whether the connection is closed. `data_to_send` may still return final output."""
        limits = dispatcher.limits
        self.limits = limits
        self.sender = Sender(limits, wake, dispatcher.call_shortly, self._on_ended)
        self.windows = ReceiveWindows(limits, self.sender)
        self._router = router
        self._context = StreamContext(dispatcher, peer, self.sender, self.windows)
        self._guard = FloodGuard(limits, now)
        self._decoder = Decoder(limits.header_list, limits.header_table)
        self._targets_by_block: dict[bytes, RouteTarget] = {}
        """Routing results by encoded header block. Cleared when the HPACK table changes."""
        self._targets_by_fields: dict[tuple[Field, ...], RouteTarget] = {}
        self._unparsed = b""
        self._partial: tuple[int, int, bytearray] | None = None
        """Stream ID, flags and fragments of a header block that awaits CONTINUATION frames."""
        self._partial_frames = 0
        self._last_sid = 0
        """The highest stream ID that the peer has used."""
        self._preface_received = False
        self._settings_received = False
        self._draining = False
        self._accept_up_to = frames.MAX_STREAM_ID
        """The highest stream ID that is served. The final GOAWAY lowers it."""
        self._last_ping = now
        settings = (
            (frames.MAX_CONCURRENT_STREAMS, limits.streams),
            (frames.INITIAL_WINDOW_SIZE, limits.stream_window),
            (frames.MAX_HEADER_LIST_SIZE, limits.header_list),
            (frames.HEADER_TABLE_SIZE, limits.header_table),
        )
        increment = limits.connection_window - frames.DEFAULT_WINDOW
        self.sender.emit(frames.settings(settings) + frames.window_update(0, increment))

    # --- interface to the socket layer

    def data_to_send(self) -> bytes:
        """Return and clear the pending output, which the caller must write to the socket."""
        if self.sender.overflowed:
            self._fail(ErrorCode.ENHANCE_YOUR_CALM, "client is not reading responses")
        return self.sender.data_to_send()

    def set_socket_ready(self, ready: bool) -> None:
        """Record whether the socket's write buffer can take more data."""
        self.sender.set_socket_ready(ready)

    def reading(self) -> bool:
        """Return True: HTTP/2 applies backpressure by flow control, not by pausing reads."""
        return True

    def timed_out(self, now: float) -> bool:
        """Return whether a keepalive PING has timed out, and send a PING if one is due.

        Any byte from the peer counts as a sign of life.
        """
        policy = self.limits.keepalive
        if not policy.interval or self.closed:
            return False
        is_ping_answered = self._last_ping <= self.now
        if is_ping_answered:
            if now - self.now >= policy.interval:
                self._last_ping = now
                self.sender.emit(frames.ping(_KEEPALIVE))
            return False
        return now - self._last_ping >= policy.timeout

    # --- shutdown

    def drain(self) -> None:
        """Begin a graceful shutdown with GOAWAY and PING. Streams in flight are still served."""
        if not self._draining and not self.closed:
            self._draining = True
            self.sender.emit(
                frames.goaway(frames.MAX_STREAM_ID, ErrorCode.NO_ERROR, b"graceful_stop")
                + frames.ping(_GRACEFUL)
            )

    def finish_drain(self) -> None:
        """Send the final GOAWAY, and ignore streams above the last stream ID from now on."""
        if self._accept_up_to == frames.MAX_STREAM_ID and not self.closed:
            self._accept_up_to = self._last_sid
            self.sender.emit(frames.goaway(self._last_sid, ErrorCode.NO_ERROR, b"graceful_stop"))

    def finished(self) -> bool:
        """Return whether the socket can be closed once the pending output is written."""
        drained = self._accept_up_to != frames.MAX_STREAM_ID and not self.sender.streams
        return self.closed or (self._draining and drained)

    def abort(self, code: ErrorCode = ErrorCode.CANCEL) -> None:
        """Mark the connection as closed and abort all of its streams."""
        self.closed = True
        self._context.start_throttle.clear()
        for stream in list(self.sender.streams.values()):
            self._drop(stream, code)

    def _fail(self, code: ErrorCode, message: str) -> None:
        """Handle a connection error: send GOAWAY with the reason and abort all streams."""
        if not self.closed:
            self.sender.emit(frames.goaway(self._last_sid, code, message.encode()))
            self.abort(code)

    # --- input

    def receive(self, data: bytes, now: float) -> None:
        """Process bytes from the peer. `now` is in seconds on a monotonic clock."""
        if self.closed:
            return
        self.now = now
        buffer = self._unparsed + data if self._unparsed else data
        try:
            used = self._process_frames(buffer)
        except Http2ConnectionError as error:
            self._fail(error.code, error.message)
            return
        self._unparsed = buffer[used:]
        self.sender.schedule_delayed()

    def _process_frames(self, buffer: bytes) -> int:
        """Process all complete frames in `buffer`, and return the number of bytes consumed."""
        size = len(buffer)
        offset = 0
        data_bytes = 0
        if not self._preface_received:
            offset = self._read_preface(buffer)
            if not offset:
                return 0
        unpack = frames.FRAME_HEADER.unpack_from
        sender = self.sender
        known_targets = self._targets_by_block
        bodies = self.windows.bodies
        streams = sender.streams
        max_streams = self.limits.streams
        window = self.limits.stream_window
        max_sid = frames.MAX_STREAM_ID
        while size - offset >= _FRAME_HEADER_BYTES:
            length_and_kind, flags, sid = unpack(buffer, offset)
            length = length_and_kind >> 8
            payload_start = offset + _FRAME_HEADER_BYTES
            offset = payload_start + length
            if length > frames.MIN_FRAME:
                raise Http2ConnectionError(
                    ErrorCode.FRAME_SIZE_ERROR, "frame exceeds MAX_FRAME_SIZE"
                )
            if offset > size:
                offset = payload_start - _FRAME_HEADER_BYTES  # The frame is incomplete.
                break
            kind = length_and_kind & 0xFF
            if self._partial is None:
                if kind == DATA and flags == END_STREAM and length:
                    # Fast path: a request's whole body in one frame. A stream that is in `bodies`
                    # has had an earlier frame.
                    stream = streams.get(sid)
                    if (
                        stream is not None
                        and stream.receiving
                        and length <= window
                        and (stream.content_length < 0 or stream.content_length == length)
                        and (not bodies or sid not in bodies)
                    ):
                        data_bytes += length
                        stream.received(buffer[payload_start:offset], ended=True)
                        continue
                elif kind == HEADERS and flags == END_HEADERS and sid & 1:
                    # Fast path: a new stream whose header block has been seen before. If there is
                    # any chance that it must be refused or ignored, `_open` decides instead.
                    target = known_targets.get(buffer[payload_start:offset])
                    if (
                        target is not None
                        and self._last_sid < sid <= max_sid
                        and len(streams) < max_streams
                        and not sender.queued
                        and not self._draining
                    ):
                        self._last_sid = sid
                        stream = target.stream_factory(self._context, sid, target)
                        sender.add(stream)
                        if stream.eager:
                            stream.opened(ended=False)
                        continue
            if kind == DATA:
                data_bytes += length
            try:
                self._process_frame(
                    kind, flags, sid & frames.MAX_STREAM_ID, buffer[payload_start:offset]
                )
            except Http2StreamError as error:
                self._reset_stream(error)
        self.windows.charge_connection(data_bytes)
        return offset

    def _read_preface(self, buffer: bytes) -> int:
        expected = frames.PREFACE
        if buffer[: len(expected)] == expected:
            self._preface_received = True
            return len(expected)
        if not expected.startswith(buffer[: len(expected)]):
            raise Http2ConnectionError(ErrorCode.PROTOCOL_ERROR, "not an HTTP/2 preface")
        return 0

    # --- frames off the hot path

    def _process_frame(self, kind: int, flags: int, sid: int, payload: bytes) -> None:
        if not self._settings_received and (kind != frames.SETTINGS or flags & frames.ACK):
            raise Http2ConnectionError(ErrorCode.PROTOCOL_ERROR, "first frame is not SETTINGS")
        if self._partial is not None and kind != frames.CONTINUATION:
            raise Http2ConnectionError(ErrorCode.PROTOCOL_ERROR, "header block interrupted")
        if kind not in (DATA, HEADERS, frames.CONTINUATION):
            self._count_control_frame()
        handler = _HANDLERS.get(kind)
        if handler is not None:
            handler(self, flags, sid, payload)

    def _count_control_frame(self) -> None:
        """Count a frame that carries no request data against the control frame rate limit."""
        requests = self._last_sid >> 1  # Clients use only odd stream IDs.
        self._guard.control_frame(self.now, requests + self.sender.data_frames)

    def _on_data(self, flags: int, sid: int, payload: bytes) -> None:
        self._check_not_idle(sid, "DATA")
        stream = self.sender.streams.get(sid)
        body = frames.unpad(payload, flags)
        ended = bool(flags & END_STREAM)
        if not body and not ended:
            self._count_control_frame()
        if stream is None:
            if self.windows.closed_locally(sid) or sid > self._accept_up_to:
                # The peer may have sent this before it saw our RST_STREAM or GOAWAY.
                self._count_control_frame()
                return
            raise Http2StreamError(sid, ErrorCode.STREAM_CLOSED, "DATA on a closed stream")
        if not stream.receiving:
            raise Http2StreamError(sid, ErrorCode.STREAM_CLOSED, "DATA after END_STREAM")
        self.windows.charge_stream(stream, len(payload), len(body), ended)
        if len(body) < len(payload):
            self.windows.consumed(sid, len(payload) - len(body))  # The padding.
        stream.received(body, ended)

    def _on_headers(self, flags: int, sid: int, payload: bytes) -> None:
        if not sid & 1:
            raise Http2ConnectionError(ErrorCode.PROTOCOL_ERROR, "HEADERS with an even stream ID")
        block = frames.unpad(payload, flags)
        if flags & frames.PRIORITY_FLAG:
            if len(block) < _PRIORITY_BYTES:
                raise Http2ConnectionError(
                    ErrorCode.FRAME_SIZE_ERROR, "HEADERS priority is truncated"
                )
            self._check_dependency(sid, block)
            block = block[_PRIORITY_BYTES:]
        if not flags & END_HEADERS:
            self._partial = (sid, flags, bytearray(block))
            self._partial_frames = 0
            return
        self._on_block(flags, sid, block)

    def _on_continuation(self, flags: int, sid: int, payload: bytes) -> None:
        if self._partial is None or self._partial[0] != sid:
            raise Http2ConnectionError(ErrorCode.PROTOCOL_ERROR, "unexpected CONTINUATION")
        _, first_flags, block = self._partial
        block += payload
        self._partial_frames += 1
        limits = self.limits
        if len(block) > limits.header_block or self._partial_frames > limits.continuations:
            raise Http2ConnectionError(ErrorCode.ENHANCE_YOUR_CALM, "header block too long")
        if flags & END_HEADERS:
            self._partial = None
            self._on_block(first_flags, sid, bytes(block))

    def _on_block(self, flags: int, sid: int, block: bytes) -> None:
        """Process a complete header block.

        Even the block of an ignored stream is decoded, to keep the HPACK dynamic table in sync.
        """
        is_new = sid > self._last_sid
        try:
            fields = self._decoder.decode(block)
        except HpackError as error:
            raise Http2ConnectionError(ErrorCode.COMPRESSION_ERROR, error.message) from None
        except HeaderListTooLarge as error:
            self._targets_by_block.clear()  # The block may have changed the HPACK table.
            self._last_sid = max(sid, self._last_sid)
            raise Http2StreamError(sid, ErrorCode.ENHANCE_YOUR_CALM, error.message) from None
        if self._decoder.table_changed:
            self._targets_by_block.clear()
        if not is_new:
            self._on_trailers(flags, sid, fields)
            return
        self._last_sid = sid
        try:
            target = self._resolve(fields)
        except MalformedRequest as error:
            raise Http2StreamError(sid, ErrorCode.PROTOCOL_ERROR, error.message) from None
        if not self._decoder.table_changed and len(block) <= _MAX_CACHED_BLOCK:
            if len(self._targets_by_block) >= self.limits.header_cache:
                self._targets_by_block.clear()
            self._targets_by_block[block] = target
        self._open(sid, target, bool(flags & END_STREAM))

    def _resolve(self, fields: tuple[Field, ...]) -> RouteTarget:
        """Route a request with these header fields, using the cache if possible."""
        timeout = None
        for name, value in fields:
            if name == _TIMEOUT:
                timeout = value
        key = fields if timeout is None else tuple([f for f in fields if f[0] != _TIMEOUT])
        target = self._targets_by_fields.get(key)
        if target is None:
            target = self._router.resolve(parse_request_headers(key))
            if len(self._targets_by_fields) >= self.limits.header_cache:
                self._targets_by_fields.clear()
            self._targets_by_fields[key] = target
        return target if timeout is None else self._router.with_timeout(target, timeout)

    def _on_trailers(self, flags: int, sid: int, fields: tuple[Field, ...]) -> None:
        stream = self.sender.streams.get(sid)
        if stream is None:
            if self.windows.closed_locally(sid) or sid > self._accept_up_to:
                return
            raise Http2ConnectionError(ErrorCode.STREAM_CLOSED, "HEADERS on a closed stream")
        if not stream.receiving:
            raise Http2StreamError(sid, ErrorCode.STREAM_CLOSED, "HEADERS after END_STREAM")
        if not flags & END_STREAM:
            raise Http2StreamError(sid, ErrorCode.PROTOCOL_ERROR, "trailers without END_STREAM")
        try:
            for name, value in fields:
                check_field(name, value)
        except MalformedRequest as error:
            raise Http2StreamError(sid, ErrorCode.PROTOCOL_ERROR, error.message) from None
        self.windows.charge_stream(stream, 0, 0, ended=True)
        stream.received(b"", ended=True)

    def _open(self, sid: int, target: RouteTarget, ended: bool) -> None:
        """Open a stream, unless the connection is draining or over its limits."""
        if sid > self._accept_up_to:
            return
        limits = self.limits
        sender = self.sender
        if len(sender.streams) >= limits.streams or sender.queued > limits.outbound_queue:
            self._reset_stream(Http2StreamError(sid, ErrorCode.REFUSED_STREAM, "too many streams"))
            return
        stream = target.stream_factory(self._context, sid, target)
        sender.add(stream)
        if ended and stream.content_length > 0:
            raise Http2StreamError(sid, ErrorCode.PROTOCOL_ERROR, "content-length mismatch")
        if ended or stream.eager:
            stream.opened(ended)

    # --- closing streams

    def _on_ended(self, stream: Stream) -> None:
        self.windows.forget(stream.sid, stream.receiving)

    def _drop(self, stream: Stream, code: int) -> None:
        """Abort a stream, and discard its queued output and its flow-control state."""
        self.sender.drop(stream.sid)
        self.windows.forget(stream.sid, receiving=False)
        stream.aborted(code)

    def _reset_stream(self, error: Http2StreamError) -> None:
        """Handle a stream error with RST_STREAM. It counts against the peer's reset limit."""
        self.sender.emit(frames.rst_stream(error.sid, error.code))
        stream = self.sender.streams.get(error.sid)
        if stream is not None:
            self._drop(stream, error.code)
        self.windows.forget(error.sid, receiving=True)
        self._guard.reset(self.now)

    def _check_not_idle(self, sid: int, frame_type: str) -> None:
        if not sid or sid > self._last_sid or not sid & 1:
            raise Http2ConnectionError(ErrorCode.PROTOCOL_ERROR, f"{frame_type} on an idle stream")

    # --- control frames

    def _on_settings(self, flags: int, sid: int, payload: bytes) -> None:
        if sid:
            raise Http2ConnectionError(ErrorCode.PROTOCOL_ERROR, "SETTINGS on a stream")
        if flags & frames.ACK:
            if payload:
                raise Http2ConnectionError(
                    ErrorCode.FRAME_SIZE_ERROR, "SETTINGS ACK with a payload"
                )
            return
        self._settings_received = True
        window = -1
        for key, value in frames.parse_settings(payload):
            if key == frames.HEADER_TABLE_SIZE:
                self.sender.resize_table(value)
            elif key == frames.INITIAL_WINDOW_SIZE:
                window = value
            elif key == frames.MAX_FRAME_SIZE:
                self.sender.set_frame_size(value)
        # The ACK must precede the data that a larger window unblocks (6.5.3). Until it arrives,
        # gRPC's C core enforces the old window, and a call that overruns it hangs.
        self.sender.emit(frames.SETTINGS_ACK)
        if window >= 0:
            # A new window visits the open streams, so it costs one more frame for each 256 of them.
            for _ in range(len(self.sender.streams) >> 8):
                self._count_control_frame()
            self.sender.set_initial_window(window)

    def _on_ping(self, flags: int, sid: int, payload: bytes) -> None:
        if sid:
            raise Http2ConnectionError(ErrorCode.PROTOCOL_ERROR, "PING on a stream")
        if len(payload) != 8:
            raise Http2ConnectionError(ErrorCode.FRAME_SIZE_ERROR, "PING is not eight bytes")
        if flags & frames.ACK:
            if payload == _GRACEFUL and self._draining:
                self.finish_drain()
            return
        sender = self.sender
        completed_streams = (self._last_sid >> 1) - len(sender.streams)
        responses = completed_streams + sender.data_frames
        self._guard.ping(self.now, bool(sender.streams), responses)
        # grpc-go clients send a PING with most calls. Delay the ACK so that it can share a write
        # with the response.
        sender.emit_delayed(frames.ping(payload, ack=True))

    def _on_window_update(self, flags: int, sid: int, payload: bytes) -> None:
        if len(payload) != 4:
            raise Http2ConnectionError(
                ErrorCode.FRAME_SIZE_ERROR, "WINDOW_UPDATE is not four bytes"
            )
        increment = int.from_bytes(payload, "big") & frames.MAX_WINDOW
        if sid == 0:
            if not increment:
                raise Http2ConnectionError(ErrorCode.PROTOCOL_ERROR, "WINDOW_UPDATE increment is 0")
            self.sender.update_connection_window(increment)
            return
        self._check_not_idle(sid, "WINDOW_UPDATE")
        stream = self.sender.streams.get(sid)
        if stream is None:
            return
        if not increment:
            raise Http2StreamError(sid, ErrorCode.PROTOCOL_ERROR, "WINDOW_UPDATE increment is 0")
        if not self.sender.update_stream_window(stream, increment):
            raise Http2StreamError(sid, ErrorCode.FLOW_CONTROL_ERROR, "window overflow")

    def _on_reset(self, flags: int, sid: int, payload: bytes) -> None:
        if len(payload) != 4:
            raise Http2ConnectionError(ErrorCode.FRAME_SIZE_ERROR, "RST_STREAM is not four bytes")
        self._check_not_idle(sid, "RST_STREAM")
        stream = self.sender.streams.get(sid)
        if stream is None:
            self.windows.on_peer_reset(sid)
            return
        self._guard.reset(self.now)
        self._drop(stream, int.from_bytes(payload, "big"))

    def _on_priority(self, flags: int, sid: int, payload: bytes) -> None:
        if not sid:
            raise Http2ConnectionError(ErrorCode.PROTOCOL_ERROR, "PRIORITY on stream 0")
        if len(payload) != _PRIORITY_BYTES:
            raise Http2ConnectionError(ErrorCode.FRAME_SIZE_ERROR, "PRIORITY is not five bytes")
        self._check_dependency(sid, payload)

    def _check_dependency(self, sid: int, priority: bytes) -> None:
        """Reject a stream that depends on itself (RFC 7540, 5.3.1). Priorities are ignored."""
        if int.from_bytes(priority[:4], "big") & frames.MAX_STREAM_ID == sid:
            raise Http2ConnectionError(ErrorCode.PROTOCOL_ERROR, "a stream depends on itself")

    def _on_goaway(self, flags: int, sid: int, payload: bytes) -> None:
        if sid:
            raise Http2ConnectionError(ErrorCode.PROTOCOL_ERROR, "GOAWAY on a stream")
        if len(payload) < 8:
            raise Http2ConnectionError(ErrorCode.FRAME_SIZE_ERROR, "GOAWAY too short")

    def _on_push(self, flags: int, sid: int, payload: bytes) -> None:
        raise Http2ConnectionError(ErrorCode.PROTOCOL_ERROR, "PUSH_PROMISE from a client")


_HANDLERS: dict[int, Callable[[Connection, int, int, bytes], None]] = {
    DATA: Connection._on_data,
    HEADERS: Connection._on_headers,
    frames.PRIORITY: Connection._on_priority,
    frames.RST_STREAM: Connection._on_reset,
    frames.SETTINGS: Connection._on_settings,
    frames.PUSH_PROMISE: Connection._on_push,
    frames.PING: Connection._on_ping,
    frames.GOAWAY: Connection._on_goaway,
    frames.WINDOW_UPDATE: Connection._on_window_update,
    frames.CONTINUATION: Connection._on_continuation,
}
