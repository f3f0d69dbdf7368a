"""Incoming peer connections, from a member or from a joining member that only sends RPCs.

A connection begins with a handshake, the `Hello`, which names its purpose: raft messages, a
snapshot or RPCs. The purpose selects the handler of all later frames. The *hub* manages all peer
connections of this member, and gets what arrives here.

The hub normally sends over connections that it has dialed itself. If it cannot dial a peer, it
sends over that peer's incoming connection for raft messages.
"""

from __future__ import annotations

import asyncio
import json
import logging
import time
from collections.abc import Callable
from typing import Any, Protocol, cast

from services.etcd.daemon.errors import PeerError, RemovedError
from services.etcd.peers.certificate_names import check_names
from services.etcd.peers.strangers import refuse_http
from services.etcd.peers.stream import configure_socket
from services.etcd.peers.wire import (
    MAX_FRAME,
    VERSION,
    ConnectionPurpose,
    FrameKind,
    FrameReader,
    Hello,
    decode_message,
    encode_welcome,
    frame,
)
from services.etcd.raft.model import Message
from services.etcd.state.observer import Observer
from services.etcd.storage.errors import StorageError
from services.etcd.storage.files import PosixFiles
from services.etcd.storage.snapshots import read_chunks

log = logging.getLogger("strake.etcd.peers")

BAD_CERTIFICATE = "remote error: tls: bad certificate"
"""The error that a rejected peer logs. The wording is upstream etcd's."""


class IncomingFile:
    """A snapshot file that is being received. Methods raise OSError or StorageError."""

    def __init__(self, files: PosixFiles, name: str, sender: str, observe: Observer) -> None:
        self._files = files
        self._name = name
        self._sender = sender
        self._observe = observe
        self._began = time.monotonic()
        observe("etcd_network_snapshot_receive_inflights_total", 1, sender)
        self._handle = files.create_temp(name)
        self._at = 0

    def feed(self, chunk: bytes) -> None:
        """Append a chunk to the file."""
        self._handle.write(self._at, chunk)
        self._at += len(chunk)

    async def finish(self) -> None:
        """Sync the file after its last chunk, publish it under its final name, and verify it."""
        observe = self._observe
        sender = self._sender
        outcome = "failures"
        try:
            synced = await asyncio.to_thread(self._finish)
            took = time.monotonic() - self._began
            outcome = "success"
            observe("etcd_snap_db_fsync_duration_seconds", synced)
            observe("etcd_snap_db_save_total_duration_seconds", took)
            observe("etcd_network_snapshot_receive_total_duration_seconds", took, sender)
        finally:
            observe(f"etcd_network_snapshot_receive_{outcome}", 1, sender)
            observe("etcd_network_snapshot_receive_inflights_total", -1, sender)

    def _finish(self) -> float:
        """Publish the file and return the sync duration. Delete the file if it is invalid."""
        started = time.monotonic()
        self._handle.sync()
        synced = time.monotonic() - started
        self._handle.close()
        self._files.publish(self._name)
        try:
            for _ in read_chunks(self._files, self._name):
                continue
        except StorageError:
            self._files.remove(self._name)
            raise
        return synced

    def abort(self) -> None:
        """Delete the partially received file."""
        self._observe("etcd_network_snapshot_receive_failures", 1, self._sender)
        self._observe("etcd_network_snapshot_receive_inflights_total", -1, self._sender)
        self._handle.close()
        self._files.remove(self._name)


class Inbox(Protocol):
    """The part of `Hub` to which a receiver passes incoming data."""

    def check_hello(self, hello: Hello) -> None: ...
    def receive(self, messages: list[Message], size: int) -> None: ...
    def begin_snapshot(self, message: Message) -> IncomingFile: ...
    async def handle_rpc(self, request: dict[str, Any]) -> dict[str, Any]: ...
    def offer_incoming_transport(self, member: int, transport: asyncio.WriteTransport) -> None: ...
    def failed(self, member: int) -> None: ...
    def connection_closed(self, receiver: Receiver) -> None: ...


class Receiver(asyncio.Protocol):
    """One incoming peer connection."""

    def __init__(self, inbox: Inbox) -> None:
        self.sender = 0
        """The ID of the remote member, or 0 before the handshake."""
        self._inbox = inbox
        self._has_sent_data = False
        """Whether the peer has sent anything. Only its first bytes can be an HTTP request."""
        self._frames = FrameReader()
        self._transport: asyncio.Transport | None = None
        self._handle_frames: Callable[[list[tuple[FrameKind, bytes]]], None] = self._handle_hello
        self._incoming: IncomingFile | None = None
        self._tasks: set[asyncio.Task[None]] = set()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        configure_socket(transport.get_extra_info("socket"))

    def data_received(self, data: bytes) -> None:
        if not self.sender and data.startswith(b"GET /members "):
            self._spawn(self._list_members())
            return
        if not self._has_sent_data and self._refused_http(data):
            return
        self._has_sent_data = True
        try:
            frames = list(self._frames.feed(data))
            if frames:
                self._handle_frames(frames)
        except (PeerError, StorageError, OSError) as error:
            log.warning("closing peer connection: %s", error)
            self._inbox.failed(self.sender)
            self.close()

    def connection_lost(self, error: Exception | None) -> None:
        self._transport = None
        if self._incoming is not None:
            self._incoming.abort()
            self._incoming = None
        for task in self._tasks:
            task.cancel()
        self._inbox.connection_closed(self)

    def close(self) -> None:
        """Close the connection."""
        if self._transport is not None:
            self._transport.close()

    def _refused_http(self, data: bytes) -> bool:
        """If a connection begins with an HTTP request, send an error, close it and return True.

        The request comes from a client that uses the wrong port, or from a member of upstream etcd,
        whose peer protocol is HTTP.
        """
        assert self._transport is not None, "data was received, so the connection is open"
        address = self._transport.get_extra_info("peername")
        response = refuse_http(data, str(address[0]) if address else "a local socket")
        if response:
            self._transport.write(response)
            self.close()
        return bool(response)

    def _handle_hello(self, frames: list[tuple[FrameKind, bytes]]) -> None:
        (kind, body), *rest = frames
        # The peer has dialed this member, and has then rejected this member's certificate.
        if kind is FrameKind.REFUSED:
            raise PeerError(BAD_CERTIFICATE)
        if kind is not FrameKind.HELLO:
            raise PeerError("expected a handshake")
        hello = Hello.decode(body)
        try:
            self._check_names()
            self._inbox.check_hello(hello)
        except PeerError as refusal:
            log.warning("rejected member %x: %s", hello.sender, refusal.message)
            removed = isinstance(refusal, RemovedError)
            self._write(FrameKind.GONE if removed else FrameKind.REFUSED, refusal.message.encode())
            self.close()
            return
        self.sender = hello.sender
        # Large frames are accepted only after the handshake.
        self._frames.limit = MAX_FRAME
        self._handle_frames = {
            ConnectionPurpose.MESSAGES: self._handle_messages,
            ConnectionPurpose.SNAPSHOT: self._handle_snapshot,
            ConnectionPurpose.RPC: self._serve_rpc,
        }[hello.purpose]
        self._write(FrameKind.WELCOME, encode_welcome(min(VERSION, hello.version)))
        if hello.purpose is ConnectionPurpose.MESSAGES and self._transport is not None:
            self._inbox.offer_incoming_transport(hello.sender, self._transport)
        if rest:
            self._handle_frames(rest)

    def _check_names(self) -> None:
        """Raise PeerError if the peer's TLS certificate has none of the names that are allowed."""
        assert self._transport is not None, "data was received, so the connection is open"
        try:
            check_names(self._transport.get_extra_info("ssl_object"))
        except PeerError as error:
            raise PeerError(f"{BAD_CERTIFICATE}: {error.message}") from error

    def _handle_messages(self, frames: list[tuple[FrameKind, bytes]]) -> None:
        messages = [decode_message(body) for kind, body in frames if kind is FrameKind.MESSAGE]
        self._inbox.receive(messages, sum(len(body) for _, body in frames))

    def _serve_rpc(self, frames: list[tuple[FrameKind, bytes]]) -> None:
        for kind, body in frames:
            if kind is FrameKind.REQUEST:
                self._spawn(self._handle_rpc(body))

    async def _handle_rpc(self, body: bytes) -> None:
        try:
            request = json.loads(body)
        except ValueError:
            self.close()
            return
        self._write(FrameKind.RESPONSE, json.dumps(await self._inbox.handle_rpc(request)).encode())

    async def _list_members(self) -> None:
        """Respond to the HTTP request with which upstream etcd's v2 proxy finds the members."""
        self._check_names()
        found = await self._inbox.handle_rpc({"ask": "members"})
        body = json.dumps([{**member, "id": int(member["id"], 16)} for member in found["members"]])
        head = (
            f"HTTP/1.1 200 OK\r\nX-Etcd-Cluster-ID: {found['cluster']}\r\n"
            f"Content-Length: {len(body)}\r\nContent-Type: application/json\r\nConnection: close"
        )
        if self._transport is not None:
            self._transport.write(f"{head}\r\n\r\n{body}".encode())
        self.close()

    def _handle_snapshot(self, frames: list[tuple[FrameKind, bytes]]) -> None:
        """Receive a snapshot: one raft MESSAGE, the file in CHUNK frames, and then END."""
        for kind, body in frames:
            if kind is FrameKind.MESSAGE and self._incoming is None:
                message = decode_message(body)
                if message.snapshot is None:
                    raise PeerError("expected a snapshot")
                self._incoming = self._inbox.begin_snapshot(message)
                self._message = message
            elif self._incoming is None:
                raise PeerError("expected a snapshot")
            elif kind is FrameKind.CHUNK:
                self._incoming.feed(body)
            elif kind is FrameKind.END:
                incoming, self._incoming = self._incoming, None
                self._spawn(self._finish(incoming, self._message, len(body)))

    async def _finish(self, incoming: IncomingFile, message: Message, size: int) -> None:
        """Store and verify a snapshot's file, and only then confirm it and tell raft."""
        await incoming.finish()
        self._write(FrameKind.END, b"")
        self._inbox.receive([message], size)

    def _spawn(self, work: Any) -> None:
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._finished)

    def _finished(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if not task.cancelled() and (error := task.exception()) is not None:
            log.warning("peer request failed: %s", error)
            self.close()

    def _write(self, kind: FrameKind, body: bytes) -> None:
        if self._transport is not None:
            self._transport.write(frame(kind, body))
