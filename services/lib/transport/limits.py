"""All limits on the memory and work that a client can demand of the server.

The defaults are etcd's where etcd has one: the message size, the keepalive policy and a very high
number of concurrent streams. The other defaults are high enough for any real client, and low enough
that a hostile client costs little. Sizes are in bytes, times in seconds, and rates per second.
"""

from __future__ import annotations

from dataclasses import dataclass

MIB = 1 << 20


@dataclass(frozen=True, slots=True)
class Keepalive:
    """The keepalive policy for PINGs in both directions (etcd's `--grpc-keepalive-*` flags)."""

    min_time: float = 5.0
    """The minimum interval between client PINGs. An earlier PING counts as a strike."""
    permit_without_stream: bool = False
    """Whether `min_time` also applies while no stream is open, instead of `idle_min_time`."""
    idle_min_time: float = 7200.0
    """The minimum interval between PINGs from a client that has no open streams."""
    strikes: int = 2
    """The number of strikes tolerated before GOAWAY `too_many_pings`."""
    interval: float = 7200.0
    """The idle time after which the server sends a PING. 0 disables server PINGs."""
    timeout: float = 20.0
    """The time that the server waits for the PING's ACK before it closes the connection."""


@dataclass(frozen=True, slots=True)
class Limits:
    """Resource limits. Each applies per connection, unless stated otherwise."""

    keepalive: Keepalive = Keepalive()

    # --- streams
    streams: int = 1 << 16
    """Maximum concurrent streams, as advertised in SETTINGS. Further streams are refused."""
    resets: int = 10_000
    """Burst of stream resets that the peer may send or cause (the Rapid Reset attack)."""
    resets_rate: float = 500.0
    """Refill rate of the `resets` token bucket."""
    control_frames: int = 10_000
    """Burst of frames that carry no request, such as PING, SETTINGS, PRIORITY and empty DATA."""
    control_rate: float = 200.0
    """Refill rate of the `control_frames` token bucket. Useful traffic adds further tokens."""

    # --- headers
    header_list: int = 64 << 10
    """Maximum size of a decoded header list, with 32 bytes per field. Advertised in SETTINGS."""
    header_block: int = 64 << 10
    """Maximum size of an encoded header block, including its CONTINUATION frames."""
    continuations: int = 64
    """Maximum number of CONTINUATION frames in one header block."""
    header_table: int = 4096
    """Maximum size of the HPACK decoder's dynamic table."""
    header_cache: int = 256
    """Maximum number of header blocks whose routing result is cached."""

    # --- inbound messages
    message: int = 2 * MIB
    """Maximum size of a gRPC message. etcd uses `--max-request-bytes` plus 512 KiB."""
    connection_window: int = 16 * MIB
    """Flow-control window of the connection."""
    stream_window: int = 65_535
    """Initial flow-control window of a stream. It grows once a larger message's length is known."""
    inbound_grants: int = 32 * MIB
    """Total extra window for large messages in transit. Further streams wait for their turn."""
    inbound_buffer: int = 256 * MIB
    """Buffered bytes of incomplete or unread messages above which the connection is closed."""

    # --- outbound messages
    stream_high_water: int = 256 << 10
    """Queued bytes of a stream above which its handler waits."""
    outbound_queue: int = 64 * MIB
    """Queued bytes of a connection above which new streams are refused."""
    outbound_cap: int = 1024 * MIB
    """Queued bytes of a connection above which it is closed."""
    write_chunk: int = MIB
    """Maximum number of queued bytes that are passed to the socket in one write."""
    socket_high_water: int = 4 * MIB
    """Bytes in the socket's write buffer above which the server stops reading from the peer."""
    stall_timeout: float = 120.0
    """Time after which a peer that does not read its pending output is disconnected."""

    # --- connection setup and HTTP/1.1
    handshake_timeout: float = 20.0
    """Time allowed for the TLS handshake and the first bytes of a request."""
    http_header_section: int = MIB + 4096
    """Maximum size of the request line and the header fields together. This is Go's limit."""
    http_line: int = 4096
    """Maximum length of a chunk-size line, and of the trailer fields together."""
    http_fields: int = 256
    """Maximum number of header fields in a request."""
    http_high_water: int = 64 << 10
    """`socket_high_water` for HTTP/1.1, where a client needs a connection for each stream."""
    http_idle: float = 300.0
    """Idle timeout between HTTP/1.1 requests. It includes the time to receive the headers, and
    also limits a pause in a request's body."""
    http_incomplete_requests: int = 64 * MIB
    """Bytes of stalled, incomplete HTTP/1.1 requests that the whole server holds. Requests that
    are still arriving may take twice as much. Above this, connections are closed."""
    linger: float = 2.0
    """Time for which input is discarded after a final response, so that the client can read it."""
    connections: int = 0
    """Maximum connections to the whole server. With 0, only the file descriptor limit applies."""

    @property
    def body(self) -> int:
        """Maximum size of an HTTP body: twice `message`, since base64 alone adds a third."""
        return 2 * self.message
