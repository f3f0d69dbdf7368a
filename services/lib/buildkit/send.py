"""The service FileSync, through which the daemon copies a directory of the client.

The client sends a STAT packet for each entry, and an empty one at the end. The daemon requests the
files that it does not have yet, and each comes as DATA packets, the last of which is empty. All
files belong to root.
"""

from __future__ import annotations

import asyncio
import os
import stat
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from services.lib.buildkit import modes
from services.lib.buildkit.errors import BuildKitError
from services.lib.buildkit.session import header, method
from services.lib.buildkit.walk import WalkedFile, walk
from services.lib.buildkit_api.session_pb2 import Packet
from services.lib.runtime import tasks
from services.lib.transport.errors import GrpcError, Status
from services.lib.transport.methods import Kind, Method
from services.lib.transport.stream_calls import StreamCall

_CHUNK = 256 << 10
_BATCH = 128
"""The number of packets after which the other calls of the session get their turn."""


def methods(directories: Mapping[str, Path]) -> list[Method]:
    """Return the service for directories, by the names under which the daemon asks for them."""

    async def copy(call: StreamCall) -> None:
        name = "".join(header(call, "dir-name"))
        if name not in directories:
            raise GrpcError(Status.NOT_FOUND, f"the client offers no directory {name}")
        include = header(call, "include-patterns")
        exclude = header(call, "exclude-patterns")
        follow = header(call, "followpaths")
        await _Sender(call).run(walk(str(directories[name]), include, exclude, follow))

    return [method("/moby.filesync.v1.FileSync/DiffCopy", Kind.BIDI, Packet.FromString, copy)]


class _Sender:
    def __init__(self, call: StreamCall) -> None:
        self._call = call
        self._files: dict[int, str] = {}
        """The paths whose content the daemon may request, by their position in the list."""
        self._first_links: dict[tuple[int, int], bytes] = {}
        """The first name of each hard-linked file, by device and inode. Later ones link to it."""
        self._sent = 0

    async def run(self, entries: Iterator[WalkedFile]) -> None:
        await tasks.until_first_error(self._list(entries), self._answer())

    async def _send(self, packet: Packet) -> None:
        await self._call.send(packet.SerializeToString())
        self._sent += 1
        if self._sent % _BATCH == 0:
            await asyncio.sleep(0)

    async def _list(self, entries: Iterator[WalkedFile]) -> None:
        number = 0
        for path, entry in entries:
            try:
                packet = self._describe(number, path, entry)
            except FileNotFoundError:
                continue  # An editor has just removed its temporary file.
            await self._send(packet)
            number += 1
        await self._send(Packet())  # The empty STAT packet that ends the list.

    def _describe(self, number: int, path: str, entry: os.DirEntry[str]) -> Packet:
        status = entry.stat(follow_symlinks=False)
        packet = Packet()
        info = packet.stat
        kind = stat.S_IFMT(status.st_mode)
        info.path = os.fsencode(path)
        info.mode = modes.to_go(status.st_mode)
        info.mtime_ns = status.st_mtime_ns
        if kind != stat.S_IFDIR:
            info.size = status.st_size
        if kind == stat.S_IFLNK:
            info.link = os.fsencode(os.readlink(entry.path))
        elif kind in (stat.S_IFCHR, stat.S_IFBLK):
            info.major = os.major(status.st_rdev)
            info.minor = os.minor(status.st_rdev)
        elif kind == stat.S_IFSOCK:
            self._files[number] = os.devnull  # A socket is sent as an empty regular file.
        elif kind == stat.S_IFREG:
            self._files[number] = entry.path
            if status.st_nlink > 1:
                first = self._first_links.setdefault((status.st_dev, status.st_ino), info.path)
                info.link = b"" if first == info.path else first
        _add_extended_attributes(packet, entry.path)
        return packet

    async def _answer(self) -> None:
        async for packet in self._call:
            if packet.type == Packet.REQUEST and packet.id in self._files:
                await self._send_file(packet.id, self._files.pop(packet.id))
            elif packet.type == Packet.FIN:
                await self._send(Packet(type=Packet.FIN))
                return
            elif packet.type == Packet.ERROR:
                raise GrpcError(Status.UNKNOWN, packet.data.decode(errors="replace"))
            else:
                raise GrpcError(Status.INVALID_ARGUMENT, "unexpected packet")

    async def _send_file(self, number: int, path: str) -> None:
        try:
            file = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
        except OSError as error:
            raise BuildKitError(
                f"cannot read {path}: {error.strerror}",
                "make it readable, or list it in .dockerignore",
            ) from error
        try:
            while data := os.read(file, _CHUNK):
                await self._send(Packet(type=Packet.DATA, id=number, data=data))
        finally:
            os.close(file)
        await self._send(Packet(type=Packet.DATA, id=number))


def _add_extended_attributes(packet: Packet, path: str) -> None:
    with suppress(OSError):  # The file system may have none.
        for name in os.listxattr(path, follow_symlinks=False):
            with suppress(OSError, UnicodeError):
                packet.stat.xattrs[name] = os.getxattr(path, name, follow_symlinks=False)
