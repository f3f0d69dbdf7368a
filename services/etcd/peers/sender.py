"""The outgoing connection to one peer.

Messages are sent in order or dropped, and raft retransmits as needed. The peer is reported as
unreachable once per broken connection, so that raft stops streaming entries to it.

While the peer cannot be dialed, for example because its name does not resolve, messages are sent
over the connection that the peer has opened to this member. A peer of an older
release does not read messages from that connection, so they are lost until it can be dialed.
"""

from __future__ import annotations

import asyncio
import logging
import socket
import ssl
import struct
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from services.etcd.daemon.errors import PeerError, RemovedError
from services.etcd.peers.rpc_client import RpcClient
from services.etcd.peers.stream import Stream, dial
from services.etcd.peers.wire import ConnectionPurpose, FrameKind, Hello, decode_message, frame
from services.etcd.raft.model import Message
from services.etcd.storage.errors import StorageError
from services.lib.runtime.retry import Backoff

log = logging.getLogger("strake.etcd.peers")

_BACKOFF: Final = Backoff(0.1, 1.0)
_MAX_BUFFERED_BYTES: Final = 64 << 20
"""Messages to a slow peer are dropped while more than this many bytes are buffered."""

_TCP_INFO_SIZE, _RTT_OFFSET = 104, 68
"""The size of `struct tcp_info` (linux/tcp.h), and the offset of its field tcpi_rtt."""


@dataclass(slots=True)
class PeerStats:
    """Counters for metrics."""

    sent_bytes: int = 0
    sent_failures: int = 0
    active_since: float = 0.0
    """The monotonic time at which the connection was established, or 0 if disconnected."""
    disconnects: int = 0
    appends: int = 0
    append_failures: int = 0


class Sender:
    """A persistent connection to one peer for raft messages. Also dials for RPCs and snapshots.

    Args:
        cluster, own, member: the IDs of the cluster, of this member, and of the peer.
        unreachable: is called with the peer's ID when messages to the peer may have been lost.
        self_removed: is called if the peer says that this member was removed from the cluster.
        receive: gets the messages that the peer sends on this connection, and their size in bytes.
    """

    def __init__(
        self,
        cluster: int,
        own: int,
        member: int,
        urls: tuple[str, ...],
        context: ssl.SSLContext | None,
        unreachable: Callable[[int], None],
        self_removed: Callable[[], None],
        receive: Callable[[list[Message], int], None],
    ) -> None:
        self.member = member
        self.urls = urls
        self.stats = PeerStats()
        self.incoming_transport: asyncio.WriteTransport | None = None
        """The latest connection for raft messages that the peer has dialed."""
        self._receive = receive
        self._hello = Hello(ConnectionPurpose.MESSAGES, cluster, own, member)
        self._context = context
        self._unreachable = unreachable
        self._self_removed = self_removed
        self.rpc_client = RpcClient(lambda: self.connect(ConnectionPurpose.RPC))
        self._transport: asyncio.WriteTransport | None = None
        self._task = asyncio.get_running_loop().create_task(self._keep_connected())
        self._reported_unreachable = False

    def send(self, kind: FrameKind, body: bytes) -> bool:
        """Send a frame. Return False if it was dropped."""
        transport = self._transport or self.incoming_transport
        if (
            transport is None
            or transport.is_closing()
            or transport.get_write_buffer_size() > _MAX_BUFFERED_BYTES
        ):
            self.stats.sent_failures += 1
            if not self._reported_unreachable:
                self._reported_unreachable = True
                self._unreachable(self.member)
            return False
        data = frame(kind, body)
        self.stats.sent_bytes += len(data)
        transport.write(data)
        return True

    def round_trip(self) -> float:
        """Return the kernel's round-trip time estimate in seconds, or 0 if there is none."""
        sock = self._transport.get_extra_info("socket") if self._transport is not None else None
        if sock is None or sock.family not in (socket.AF_INET, socket.AF_INET6):
            return 0.0
        try:
            info = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO_SIZE)
        except OSError:
            return 0.0
        (microseconds,) = struct.unpack_from("=I", info, _RTT_OFFSET)
        return float(microseconds) / 1e6

    async def connect(self, purpose: ConnectionPurpose) -> Stream:
        """Open a connection, trying each peer URL. Raises PeerError, OSError, TimeoutError."""
        hello = Hello(purpose, self._hello.cluster, self._hello.sender, self.member)
        problem: Exception = PeerError(f"member {self.member:x} has no URLs")
        for url in self.urls:
            try:
                return await dial(url, hello, self._context)
            except (PeerError, OSError, TimeoutError) as error:
                problem = error
        raise problem

    def reconnect(self) -> None:
        """Close the connection for raft messages, so that the peer is verified again."""
        if self._transport is not None:
            self._transport.close()

    async def stop(self) -> None:
        """Close all connections."""
        self.rpc_client.close()
        self._task.cancel()
        await asyncio.wait([self._task])

    async def _keep_connected(self) -> None:
        failures = 0
        last_error = ""
        while True:
            stream: Stream | None = None
            try:
                stream = await self.connect(ConnectionPurpose.MESSAGES)
            except RemovedError as error:
                log.warning(
                    "member %x permanently rejected this member: %s", self.member, error.message
                )
                self._self_removed()
                return
            except (PeerError, OSError, TimeoutError) as error:
                text = str(error) or type(error).__name__
                if text != last_error:
                    log.warning("cannot reach member %x at %s: %s", self.member, self.urls, text)
                    last_error = text
            if stream is None:
                failures += 1
                await asyncio.sleep(_BACKOFF.delay(failures))
                continue
            log.info("connected to member %x", self.member)
            failures = 0
            last_error = ""
            try:
                await self._serve(stream)
            finally:
                self._disconnected(stream)
            await asyncio.sleep(_BACKOFF.first)

    async def _serve(self, stream: Stream) -> None:
        self._transport = stream.writer.transport
        self._reported_unreachable = False
        self.stats.active_since = time.monotonic()
        try:
            async for kind, body in stream.frames():
                if kind is FrameKind.MESSAGE:
                    self._receive([decode_message(body)], len(body))
        except (PeerError, StorageError, OSError) as error:
            log.warning("connection to member %x failed: %s", self.member, error)

    def _disconnected(self, stream: Stream) -> None:
        log.info("lost the connection to member %x", self.member)
        self._transport = None
        self.stats.active_since = 0.0
        self.stats.disconnects += 1
        stream.close()
        if not self._reported_unreachable:
            self._reported_unreachable = True
            self._unreachable(self.member)
