"""The client side of one gRPC call: its request headers, its messages and its final status."""

from __future__ import annotations

import base64
import math
from collections.abc import Callable, Mapping
from functools import lru_cache
from urllib.parse import unquote

from services.lib.transport.errors import GrpcError, Status
from services.lib.transport.grpc import Assembler, Metadata
from services.lib.transport.hpack import Encoder

_MAX_TIMEOUT_DIGITS = 99_999_999
"""The largest number in `grpc-timeout`. Its unit is `m` for milliseconds or `M` for minutes."""
_STATUSES = {b"%d" % status: status for status in Status}


class Interrupted(GrpcError):
    """The connection or the stream broke. The member may have executed the request."""

    def __init__(self, reason: str) -> None:
        super().__init__(Status.UNAVAILABLE, f"grpc-proxy: {reason}")


class Refused(Interrupted):
    """The member has not seen the request, so any request may be sent again."""


class Stream:
    """The state of a call. `on_end` receives the error, or None for the status OK."""

    __slots__ = (
        "assembler",
        "closing",
        "headers",
        "on_end",
        "on_message",
        "paused",
        "sid",
        "unacknowledged",
        "unsent",
        "window",
    )

    def __init__(
        self,
        headers: bytes,
        assembler: Assembler,
        on_message: Callable[[bytes], None],
        on_end: Callable[[GrpcError | None], None],
    ) -> None:
        self.headers = headers
        self.assembler = assembler
        self.on_message = on_message
        self.on_end = on_end
        self.sid = 0
        """The stream ID, or 0 while the call waits for the member to allow another stream."""
        self.window = 0
        """The bytes that flow control allows to send."""
        self.unsent = bytearray()
        self.closing = False
        """Whether END_STREAM is to follow `unsent`."""
        self.unacknowledged = 0
        """Received bytes that have not been added to the member's window again."""
        self.paused = False
        """While set, the member's window is not extended."""


@lru_cache(maxsize=1024)
def request_headers(scheme: str, authority: str, path: str, metadata: Metadata) -> bytes:
    """Return the header block of a call. It uses no dynamic table, so it can be reused."""
    return Encoder().encode(
        (
            (b":method", b"POST"),
            (b":scheme", scheme.encode()),
            (b":path", path.encode()),
            (b":authority", authority.encode()),
            (b"content-type", b"application/grpc"),
            (b"te", b"trailers"),
            *((name.encode(), _metadata_value(value)) for name, value in metadata),
        )
    )


def _metadata_value(value: str | bytes) -> bytes:
    return base64.b64encode(value) if isinstance(value, bytes) else value.encode()


def timeout_header(seconds: float) -> bytes:
    """Return `grpc-timeout` as an HPACK literal, to be appended to a header block."""
    milliseconds = max(1, math.ceil(seconds * 1000))
    if milliseconds <= _MAX_TIMEOUT_DIGITS:
        value = b"%dm" % milliseconds
    else:
        value = b"%dM" % min(math.ceil(seconds / 60), _MAX_TIMEOUT_DIGITS)
    # 0x00 marks a literal without indexing. The name and the value each follow their length.
    return b"\x00\x0cgrpc-timeout%c%b" % (len(value), value)


def final_status(trailers: Mapping[bytes, bytes]) -> GrpcError | None:
    """Return the error that a call's trailers report, or None for the status OK."""
    code = trailers.get(b"grpc-status")
    if code is None:
        return Interrupted("the endpoint ended a call without a gRPC status")
    status = _STATUSES.get(code, Status.UNKNOWN)
    if status is Status.OK:
        return None
    return GrpcError(status, unquote(trailers.get(b"grpc-message", b"")))
