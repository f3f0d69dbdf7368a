"""Inbound HTTP/2 flow control (RFC 9113, 5.2).

The initial stream window is enough for most requests, so per-stream state is kept only for bodies
that arrive in several frames.

The prefix of a large gRPC message states its length. The stream is then granted exactly the window
that the rest needs, from a per-connection budget. When the budget is used up, streams wait in FIFO
order. A peer therefore cannot make the server buffer more than the budget plus one initial window
per stream.
"""

from __future__ import annotations

from collections import deque
from typing import Final

from services.lib.transport import frames
from services.lib.transport.errors import ErrorCode, Http2ConnectionError, Http2StreamError
from services.lib.transport.limits import Limits
from services.lib.transport.sender import Sender
from services.lib.transport.streams import Stream

_MAX_LOCALLY_CLOSED: Final = 1000
"""The number of locally closed streams to remember, so that their late frames are ignored."""


class _BodyState:
    """The flow-control state of a request body that is being received."""

    __slots__ = ("missing", "unacknowledged", "window")

    def __init__(self, window: int, missing: int) -> None:
        self.window = window
        self.missing = missing
        """The bytes of `content-length` that are outstanding. Negative without that header."""
        self.unacknowledged = 0
        """Consumed bytes for which no WINDOW_UPDATE has been sent yet."""


class ReceiveWindows:
    """The receive windows of a connection and its streams, and a count of buffered bytes."""

    def __init__(self, limits: Limits, sender: Sender) -> None:
        self.bodies: dict[int, _BodyState] = {}
        """State by stream ID. Streams that are not listed have the initial window."""
        self.buffered = 0
        """The received bytes that all streams together buffer."""
        self._limits = limits
        self._sender = sender
        self._window = limits.connection_window
        self._granted: dict[int, int] = {}
        """The extra window granted for a large message, by stream ID."""
        self._granted_total = 0
        """The sum of `_granted`, which `Limits.inbound_grants` bounds."""
        self._waiting: dict[int, int] = {}
        """The extra window that each waiting stream needs, in FIFO order."""
        self._locally_closed: deque[int] = deque(maxlen=_MAX_LOCALLY_CLOSED)

    # --- for the connection

    def charge_stream(self, stream: Stream, size: int, length: int, ended: bool) -> None:
        """Charge a frame of `size` bytes, `length` without padding, to a stream's window.

        Raises:
            Http2StreamError: the frame exceeds the window, or the body does not match
                `content-length`.
        """
        sid = stream.sid
        body = self.bodies.get(sid)
        if body is None:
            body = self.bodies[sid] = _BodyState(self._limits.stream_window, stream.content_length)
        if ended:
            del self.bodies[sid]
            self._waiting.pop(sid, None)
        body.window -= size
        if body.window < 0:
            raise Http2StreamError(sid, ErrorCode.FLOW_CONTROL_ERROR, "window overrun")
        if body.missing >= 0:
            body.missing -= length
            if body.missing < 0 or (ended and body.missing):
                raise Http2StreamError(sid, ErrorCode.PROTOCOL_ERROR, "content-length mismatch")

    def charge_connection(self, size: int) -> None:
        """Charge `size` bytes of DATA to the connection window, and refill it if half is used.

        Raises:
            Http2ConnectionError: the window was exceeded, or the streams buffer too many bytes.
        """
        self._window -= size
        limits = self._limits
        if self._window < 0:
            raise Http2ConnectionError(ErrorCode.FLOW_CONTROL_ERROR, "connection window overrun")
        if self.buffered > limits.inbound_buffer:
            text = "too many buffered request bytes"
            raise Http2ConnectionError(ErrorCode.ENHANCE_YOUR_CALM, text)
        if self._window < limits.connection_window // 2:
            self._sender.emit(frames.window_update(0, limits.connection_window - self._window))
            self._window = limits.connection_window

    def forget(self, sid: int, receiving: bool) -> None:
        """Drop a closed stream's state. If it was still `receiving`, ignore its late frames."""
        self.bodies.pop(sid, None)
        if receiving:
            self._locally_closed.append(sid)
        self._release(sid)

    def closed_locally(self, sid: int) -> bool:
        """Return whether the server recently closed the stream before the request had ended."""
        return sid in self._locally_closed

    def on_peer_reset(self, sid: int) -> None:
        """Stop ignoring late frames on a stream, because the peer has now reset it too."""
        if sid in self._locally_closed:
            self._locally_closed.remove(sid)

    # --- for streams

    def consumed(self, sid: int, size: int) -> None:
        """Return `size` consumed bytes to a stream's window. Small updates are coalesced."""
        # An extra grant has returned that part of the window in advance.
        size -= self._release(sid)
        body = self.bodies.get(sid)
        if body is None:
            return
        body.unacknowledged += size
        if body.unacknowledged >= self._limits.stream_window // 2:
            self._grant(sid, body.unacknowledged)
            body.unacknowledged = 0

    def request_window(self, sid: int, missing: int) -> None:
        """Request enough window for the `missing` bytes of the message being received."""
        body = self.bodies.get(sid)
        if body is None or missing <= body.window or sid in self._granted or sid in self._waiting:
            return
        self._waiting[sid] = missing - body.window
        self._grant_waiting()

    def add_buffered(self, size: int) -> None:
        """Add `size` to the count of buffered bytes. It is negative when a stream frees bytes."""
        self.buffered += size

    # --- internals

    def _grant(self, sid: int, size: int) -> None:
        self.bodies[sid].window += size
        self._sender.emit(frames.window_update(sid, size))

    def _grant_waiting(self) -> None:
        """Grant window to waiting streams while the budget lasts. A sole grant may exceed it."""
        while self._waiting:
            sid, size = next(iter(self._waiting.items()))
            if self._granted_total and self._granted_total + size > self._limits.inbound_grants:
                return
            del self._waiting[sid]
            self._granted[sid] = size
            self._granted_total += size
            self._grant(sid, size)

    def _release(self, sid: int) -> int:
        """Return a stream's grant to the budget, and return the size of the grant."""
        self._waiting.pop(sid, None)
        size = self._granted.pop(sid, 0)
        self._granted_total -= size
        self._grant_waiting()
        return size
