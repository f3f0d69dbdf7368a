"""The peer hub, which manages all peer connections and routes messages to and from them.

Each member dials every peer, and sends its raft messages through that `Sender`. What peers send
arrives through a `Receiver`. Snapshots and RPCs have connections of their own. A connection begins
with a handshake, the `Hello`, which names the cluster, both members and the connection's purpose.
"""

from __future__ import annotations

import asyncio
import logging
import ssl
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from services.etcd.daemon.errors import PeerError, RemovedError, ServerError
from services.etcd.daemon.listeners import bind_url
from services.etcd.peers.append_stats import AppendStats
from services.etcd.peers.mixed_listener import accept_mixed
from services.etcd.peers.receiver import IncomingFile, Receiver
from services.etcd.peers.sender import PeerStats, Sender
from services.etcd.peers.stream import Stream
from services.etcd.peers.wire import ConnectionPurpose, FrameKind, Hello, encode_message
from services.etcd.raft.model import Message, MessageType
from services.etcd.state.observer import Observer, null_observer
from services.etcd.storage.entries import encode_entries
from services.etcd.storage.errors import StorageError
from services.etcd.storage.files import PosixFiles
from services.etcd.storage.wal import SnapshotMark
from services.etcd.urls import address_of
from services.lib.runtime import tasks
from services.lib.transport.sockets import Sockets, accept

log = logging.getLogger("strake.etcd.peers")

_BACKLOG = 128

_CHUNK = 1 << 18
_SNAPSHOT_SECONDS = 300.0


@dataclass(frozen=True, slots=True)
class TlsContexts:
    """The server and client TLS contexts for peer connections. None means no TLS."""

    server: ssl.SSLContext | None = None
    client: ssl.SSLContext | None = None
    lost_a_ca: Callable[[], bool] | None = None
    """Returns whether a CA was removed since the last call, so that peers must connect again."""


@dataclass(frozen=True, slots=True)
class Hooks:
    """Callbacks from the hub to its node."""

    receive: Callable[[list[Message]], None]
    unreachable: Callable[[int], None]
    snapshot_sent: Callable[[int, bool], None]
    """Called with a member's ID, and with whether the snapshot has reached that member."""
    handle_rpc: Callable[[dict[str, Any]], Awaitable[dict[str, Any]]]
    removed: Callable[[int], bool]
    """Return whether a member was permanently removed from the cluster."""
    self_removed: Callable[[], None]
    """Called when a peer reports that this member was removed."""


class Hub:
    """A member's connections to and from all of its peers."""

    def __init__(
        self, cluster: int, own: int, snap: PosixFiles, contexts: TlsContexts, hooks: Hooks
    ) -> None:
        self._cluster = cluster
        self._own = own
        self._snap = snap
        self._contexts = contexts
        self._hooks = hooks
        self._senders: dict[int, Sender] = {}
        self._servers: list[asyncio.Server] = []
        self._receivers: set[Receiver] = set()
        self._tasks: set[asyncio.Task[None]] = set()
        self.received_bytes: dict[int, int] = {}
        """Bytes received, by member ID."""
        self.accepted: dict[int, int] = {}
        """How many connections for raft messages each member has opened."""
        self.appends_sent = AppendStats()
        self.appends_received = AppendStats()
        self.observe: Observer = null_observer
        """Receives metric observations."""

    # --- peers

    def set_members(self, members: Mapping[int, tuple[str, ...]]) -> None:
        """Set the peers to connect to, as peer URLs by member ID.

        Incoming connections from removed members are closed. When such a member reconnects, the
        handshake reports its removal.
        """
        for member, sender in list(self._senders.items()):
            if members.get(member) != sender.urls:
                del self._senders[member]
                self._spawn(sender.stop())
        for member, urls in members.items():
            if member != self._own and member not in self._senders:
                self._senders[member] = Sender(
                    self._cluster,
                    self._own,
                    member,
                    urls,
                    self._contexts.client,
                    self._hooks.unreachable,
                    self._hooks.self_removed,
                    self.receive,
                )
        for receiver in self._receivers:
            if receiver.sender not in members and self._hooks.removed(receiver.sender):
                receiver.close()

    @property
    def members(self) -> Mapping[int, tuple[str, ...]]:
        """The peer URLs by member ID, as given to `set_members` but without this member."""
        return {member: sender.urls for member, sender in self._senders.items()}

    def active_since(self, member: int) -> float:
        """Return the monotonic time at which a member was connected, or 0 if it is not."""
        sender = self._senders.get(member)
        return sender.stats.active_since if sender is not None else 0.0

    def stats(self) -> Mapping[int, PeerStats]:
        """Return the connection statistics by member ID."""
        return {member: sender.stats for member, sender in self._senders.items()}

    def round_trips(self) -> Mapping[int, float]:
        """Return the round-trip times in seconds by member ID, where they are known."""
        found = ((member, sender.round_trip()) for member, sender in self._senders.items())
        return {member: seconds for member, seconds in found if seconds}

    # --- outgoing

    def send(self, messages: Iterable[Message]) -> None:
        """Send raft messages. A snapshot message starts a file transfer."""
        # A leader sends the same entries to each follower, so they are encoded only once. In the
        # log, the first index and the last index and term identify a run of entries. Only appends
        # (APP) are cached, because the entries of a proposal have no place in the log yet.
        encoded_entries: dict[tuple[int, int, int], bytes] = {}
        for message in messages:
            sender = self._senders.get(message.to)
            if sender is None:
                continue
            if message.type is MessageType.SNAP:
                self._spawn(self._send_snapshot(sender, message))
                continue
            block = None
            if entries := message.entries:
                last = entries[-1]
                key = (entries[0].index, last.index, last.term)
                block = encoded_entries.get(key)
                if block is None:
                    block = encode_entries(entries)
                    if message.type is MessageType.APP:
                        encoded_entries[key] = block
            body = encode_message(message, block)
            sent = sender.send(FrameKind.MESSAGE, body)
            if message.type is MessageType.APP:
                self.appends_sent.record(1, len(body))
                if sent:
                    sender.stats.appends += 1
                else:
                    sender.stats.append_failures += 1

    async def call(self, member: int, request: dict[str, Any]) -> dict[str, Any]:
        """Send an RPC request to a member. Raises PeerError, OSError, TimeoutError."""
        sender = self._senders.get(member)
        if sender is None:
            raise PeerError(f"member {member:x} is not known")
        return await sender.rpc_client.call(request)

    async def _send_snapshot(self, sender: Sender, message: Message) -> None:
        assert message.snapshot is not None
        snapshot = message.snapshot
        name = SnapshotMark(snapshot.index, snapshot.term, snapshot.conf_state).name
        started = time.monotonic()
        ok = False
        to = f"{sender.member:x}"
        self.observe("etcd_network_snapshot_send_inflights_total", 1, to)
        try:
            async with asyncio.timeout(_SNAPSHOT_SECONDS):
                stream = await sender.connect(ConnectionPurpose.SNAPSHOT)
                try:
                    size = await self._copy(stream, name, message)
                    kind, _ = await stream.next_frame()
                    ok = kind is FrameKind.END
                finally:
                    stream.close()
            took = time.monotonic() - started
            self.observe("etcd_network_snapshot_send_total_duration_seconds", took, to)
            log.info("sent database snapshot %s to %s: %d bytes, %.1f s", name, to, size, took)
        except (PeerError, StorageError, OSError, TimeoutError) as error:
            log.warning("cannot send snapshot %s to %x: %s", name, sender.member, error)
        finally:
            self.observe("etcd_network_snapshot_send_inflights_total", -1, to)
            outcome = "success" if ok else "failures"
            self.observe(f"etcd_network_snapshot_send_{outcome}", 1, to)
            self._hooks.snapshot_sent(sender.member, ok)

    async def _copy(self, stream: Stream, name: str, message: Message) -> int:
        """Send the raft message and then the snapshot file `name`. Return the file's size."""
        handle = self._snap.open(name)
        at = 0
        try:
            await stream.send(FrameKind.MESSAGE, encode_message(message))
            while chunk := await asyncio.to_thread(handle.read, at, _CHUNK):
                at += len(chunk)
                await stream.send(FrameKind.CHUNK, chunk)
            await stream.send(FrameKind.END)
        finally:
            handle.close()
        return at

    # --- incoming

    async def listen(self, url: str, sockets: Sockets = (), also_plain: bool = False) -> str:
        """Accept peer connections on `sockets`, or bind `url` if no sockets are given.

        With `also_plain`, an https URL accepts connections without TLS too. Return the URL with the
        port that was actually bound.

        Raises ServerError, TransportError.
        """
        address = address_of(url)
        tls = self._contexts.server if address.tls else None
        if address.tls and tls is None:
            raise ServerError(
                f"{url} requires TLS, but no peer certificate is configured",
                "set --peer-cert-file and --peer-key-file",
            )
        loop = asyncio.get_running_loop()
        sockets = sockets or bind_url(url)
        for sock in sockets:
            if also_plain and tls is not None:
                self._spawn(accept_mixed(sock, _BACKLOG, self._accept, tls))
            else:
                self._servers.append(await accept(loop, self._accept, sock, _BACKLOG, tls))
        if address.path:  # A Unix socket, which has no port.
            return url
        host, port = sockets[0].getsockname()[:2]
        return f"{'https' if address.tls else 'http'}://{host}:{port}"

    def _accept(self) -> Receiver:
        receiver = Receiver(self)
        self._receivers.add(receiver)
        return receiver

    def reverify(self) -> None:
        """Close all connections for raft messages, and all incoming ones, if a CA has been removed.

        TLS checks a certificate only when a connection opens. The peers connect again, and a peer
        whose certificate came from the removed CA is then refused.
        """
        if self._contexts.lost_a_ca is not None and self._contexts.lost_a_ca():
            for receiver in list(self._receivers):
                receiver.close()
            for sender in self._senders.values():
                sender.reconnect()

    def offer_incoming_transport(self, member: int, transport: asyncio.WriteTransport) -> None:
        """Remember a member's incoming connection, for sending to it if it cannot be dialed."""
        if sender := self._senders.get(member):
            sender.incoming_transport = transport

    def connection_closed(self, receiver: Receiver) -> None:
        """Forget a receiver whose connection was closed."""
        self._receivers.discard(receiver)

    def check_hello(self, hello: Hello) -> None:
        """Validate a handshake. Raises PeerError, or RemovedError if the sender was removed."""
        # A member that is joining does not know the cluster's ID yet, and sends 0. It may only open
        # a connection for RPCs.
        if hello.cluster not in (0, self._cluster):
            raise PeerError(
                f"cluster ID mismatch: this is {self._cluster:x}, not {hello.cluster:x}"
            )
        if hello.cluster and self._hooks.removed(hello.sender):
            raise RemovedError(f"member {hello.sender:x} was removed from the cluster")
        if hello.purpose is ConnectionPurpose.RPC:
            return
        if not hello.cluster:
            raise PeerError("the handshake has no cluster ID")
        if hello.receiver != self._own:
            raise PeerError(f"this is member {self._own:x}, not {hello.receiver:x}")
        if hello.purpose is ConnectionPurpose.MESSAGES:
            self.accepted[hello.sender] = self.accepted.get(hello.sender, 0) + 1

    def receive(self, messages: list[Message], size: int) -> None:
        """Pass received raft messages to the node, in order. `size` is in bytes."""
        if messages:
            sender = messages[0].sender
            self.received_bytes[sender] = self.received_bytes.get(sender, 0) + size
            if appends := sum(message.type is MessageType.APP for message in messages):
                self.appends_received.record(appends, size)
        self._hooks.receive(messages)

    def begin_snapshot(self, message: Message) -> IncomingFile:
        """Create the file for an incoming snapshot."""
        assert message.snapshot is not None
        snapshot = message.snapshot
        mark = SnapshotMark(snapshot.index, snapshot.term, snapshot.conf_state)
        return IncomingFile(self._snap, mark.name, f"{message.sender:x}", self.observe)

    def failed(self, member: int) -> None:
        """Count a failure to process data from a member."""
        self.observe("etcd_network_peer_received_failures_total", 1, f"{member:x}")

    async def handle_rpc(self, request: dict[str, Any]) -> dict[str, Any]:
        """Handle an RPC request and return the response."""
        return await self._hooks.handle_rpc(request)

    # --- shutdown

    async def stop(self) -> None:
        """Close all listeners and connections."""
        for server in self._servers:
            server.close()
        for receiver in list(self._receivers):
            receiver.close()
        await tasks.cancel(*self._tasks)
        await asyncio.gather(*(sender.stop() for sender in self._senders.values()))

    def _spawn(self, work: Any) -> None:
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
