"""The listening side: one connection of another member, or of a newcomer with questions."""

from __future__ import annotations

import asyncio
import json
import logging
import time
from collections.abc import Callable
from typing import Any, Protocol, cast

from services.etcd.api.observer import Observer
from services.etcd.raft.model import Message
from services.etcd.server.errors import PeerError, RemovedError
from services.etcd.server.peers.certificate_names import check_names
from services.etcd.server.peers.stream import tune
from services.etcd.server.peers.wire import (
    MAX_FRAME,
    VERSION,
    FrameKind,
    FrameReader,
    Hello,
    Purpose,
    decode_message,
    encode_welcome,
    frame,
)
from services.etcd.storage.errors import StorageError
from services.etcd.storage.files import PosixFiles
from services.etcd.storage.snapshots import read_chunks

log = logging.getLogger("strake.etcd.peers")

BAD_CERTIFICATE = "remote error: tls: bad certificate"
"""What a member that is refused finds in its log, in the words of upstream etcd."""


class IncomingFile:
    """A snapshot file that arrives. Raises OSError, StorageError."""

    def __init__(self, files: PosixFiles, name: str, sender: str, observe: Observer) -> None:
        self._files, self._name = files, name
        self._sender, self._observe, self._began = sender, observe, time.monotonic()
        observe("etcd_network_snapshot_receive_inflights_total", 1, sender)
        self._handle = files.draft(name)
        self._at = 0

    def feed(self, chunk: bytes) -> None:
        """More bytes of the file."""
        self._handle.write(self._at, chunk)
        self._at += len(chunk)

    async def finish(self) -> None:
        """The file is complete, or should be."""
        observe, sender = self._observe, self._sender
        how = "failures"
        try:
            synced = await asyncio.to_thread(self._finish)
            took, how = time.monotonic() - self._began, "success"
            observe("etcd_snap_db_fsync_duration_seconds", synced)
            observe("etcd_snap_db_save_total_duration_seconds", took)
            observe("etcd_network_snapshot_receive_total_duration_seconds", took, sender)
        finally:
            observe(f"etcd_network_snapshot_receive_{how}", 1, sender)
            observe("etcd_network_snapshot_receive_inflights_total", -1, sender)

    def _finish(self) -> float:
        """Publish the file, if it is whole; returns the seconds that its sync took."""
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

    def abandon(self) -> None:
        """Remove the part that has arrived."""
        self._observe("etcd_network_snapshot_receive_failures", 1, self._sender)
        self._observe("etcd_network_snapshot_receive_inflights_total", -1, self._sender)
        self._handle.close()
        self._files.remove(self._name)


class Inbox(Protocol):
    """Where a connection hands over what arrives: the hub."""

    def check_hello(self, hello: Hello) -> None: ...
    def receive(self, messages: list[Message], size: int) -> None: ...
    def begin_snapshot(self, message: Message) -> IncomingFile: ...
    async def answer(self, question: dict[str, Any]) -> dict[str, Any]: ...
    def failed(self, member: int) -> None: ...
    def gone(self, receiver: Receiver) -> None: ...


class Receiver(asyncio.Protocol):
    """A connection that somebody has dialled."""

    def __init__(self, inbox: Inbox) -> None:
        self.sender = 0
        """The member at the other end; 0 while nobody has said so."""
        self._inbox = inbox
        self._frames = FrameReader()
        self._transport: asyncio.Transport | None = None
        self._take: Callable[[list[tuple[FrameKind, bytes]]], None] = self._take_hello
        self._incoming: IncomingFile | None = None
        self._tasks: set[asyncio.Task[None]] = set()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        tune(transport.get_extra_info("socket"))

    def data_received(self, data: bytes) -> None:
        try:
            frames = list(self._frames.feed(data))
            if frames:
                self._take(frames)
        except (PeerError, StorageError, OSError) as error:
            log.warning("a member's connection is closed: %s", error)
            self._inbox.failed(self.sender)
            self.close()

    def connection_lost(self, error: Exception | None) -> None:
        self._transport = None
        if self._incoming is not None:
            self._incoming.abandon()
            self._incoming = None
        for task in self._tasks:
            task.cancel()
        self._inbox.gone(self)

    def close(self) -> None:
        """Hang up."""
        if self._transport is not None:
            self._transport.close()

    def _take_hello(self, frames: list[tuple[FrameKind, bytes]]) -> None:
        (kind, body), *rest = frames
        if kind is FrameKind.REFUSED:
            raise PeerError(BAD_CERTIFICATE)
        if kind is not FrameKind.HELLO:
            raise PeerError("expected a handshake")
        hello = Hello.decode(body)
        try:
            self._check_names()
            self._inbox.check_hello(hello)
        except PeerError as refusal:
            log.warning("refused member %x: %s", hello.sender, refusal.message)
            gone = isinstance(refusal, RemovedError)
            self._write(FrameKind.GONE if gone else FrameKind.REFUSED, refusal.message.encode())
            self.close()
            return
        self.sender = hello.sender
        self._frames.limit = MAX_FRAME
        self._take = {
            Purpose.MESSAGES: self._take_messages,
            Purpose.SNAPSHOT: self._take_snapshot,
            Purpose.RPC: self._serve_rpc,
        }[hello.purpose]
        self._write(FrameKind.WELCOME, encode_welcome(min(VERSION, hello.version)))
        if rest:
            self._take(rest)

    def _check_names(self) -> None:
        assert self._transport is not None, "what is received comes over a connection"
        try:
            check_names(self._transport.get_extra_info("ssl_object"))
        except PeerError as error:
            raise PeerError(f"{BAD_CERTIFICATE}: {error.message}") from error

    def _take_messages(self, frames: list[tuple[FrameKind, bytes]]) -> None:
        messages = [decode_message(body) for kind, body in frames if kind is FrameKind.MESSAGE]
        self._inbox.receive(messages, sum(len(body) for _, body in frames))

    def _serve_rpc(self, frames: list[tuple[FrameKind, bytes]]) -> None:
        for kind, body in frames:
            if kind is FrameKind.REQUEST:
                self._spawn(self._answer(body))

    async def _answer(self, body: bytes) -> None:
        try:
            question = json.loads(body)
        except ValueError:
            self.close()
            return
        self._write(FrameKind.ANSWER, json.dumps(await self._inbox.answer(question)).encode())

    def _take_snapshot(self, frames: list[tuple[FrameKind, bytes]]) -> None:
        for kind, body in frames:
            if kind is FrameKind.MESSAGE and self._incoming is None:
                message = decode_message(body)
                if message.snapshot is None:
                    raise PeerError("expected a snapshot")
                self._incoming, self._message = self._inbox.begin_snapshot(message), message
            elif self._incoming is None:
                raise PeerError("expected a snapshot")
            elif kind is FrameKind.CHUNK:
                self._incoming.feed(body)
            elif kind is FrameKind.END:
                incoming, self._incoming = self._incoming, None
                self._spawn(self._finish(incoming, self._message, len(body)))

    async def _finish(self, incoming: IncomingFile, message: Message, size: int) -> None:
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
            log.warning("a member's request failed: %s", error)
            self.close()

    def _write(self, kind: FrameKind, body: bytes) -> None:
        if self._transport is not None:
            self._transport.write(frame(kind, body))
