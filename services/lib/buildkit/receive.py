"""The service FileSend, through which the daemon delivers an archive or a directory.

A directory comes by the protocol of `send`, with the roles exchanged. It is merged into the
destination, and its files belong to the caller. They replace old files only when all have arrived.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

from services.lib.buildkit import modes
from services.lib.buildkit.errors import BuildKitError
from services.lib.buildkit.session import header, method, writing
from services.lib.buildkit_api.session_pb2 import Chunk, Packet, Stat
from services.lib.transport.errors import GrpcError, Status
from services.lib.transport.methods import Kind, Method
from services.lib.transport.stream_calls import StreamCall


@dataclass(frozen=True, slots=True)
class Archive:
    """The destination of an archive: its name in errors, and a function that opens it."""

    name: str
    open: Callable[[], BinaryIO]


Target = Path | Archive
"""A directory or an archive."""


def methods(targets: Mapping[int, Target], delivered: set[int]) -> list[Method]:
    """Return the service for targets, by the index of the output. It adds them to `delivered`."""

    async def copy(call: StreamCall) -> None:
        index = int("".join(header(call, "buildkit-attachable-exporter-id")) or 0)
        target = targets.get(index)
        if target is None:
            raise GrpcError(Status.NOT_FOUND, f"output {index} has no destination")
        if isinstance(target, Path):
            with writing(target):
                await _receive_tree(call, target)
            delivered.add(index)
            # FIN ends the transfer. The daemon answers with FIN, unless it ends the call first.
            call.write(Packet(type=Packet.FIN).SerializeToString())
            await call.receive()
        else:
            with writing(target.name):
                file = target.open()
                async for message in call:
                    file.write(Chunk.FromString(message).data)
                file.flush()
            delivered.add(index)

    return [method("/moby.filesync.v1.FileSend/DiffCopy", Kind.BIDI, bytes, copy)]


async def _receive_tree(call: StreamCall, top: Path) -> None:
    writer = TreeWriter(top)
    is_listing_complete = False
    try:
        async for message in call:
            packet = Packet.FromString(message)
            if packet.type == Packet.DATA:
                writer.write(packet.id, packet.data)
            elif packet.type != Packet.STAT:  # The data of an ERROR packet is its message.
                raise GrpcError(Status.UNKNOWN, packet.data.decode(errors="replace"))
            elif not packet.HasField("stat"):
                is_listing_complete = True
            elif (number := writer.add(packet.stat)) is not None:
                call.write(Packet(type=Packet.REQUEST, id=number).SerializeToString())
            if is_listing_complete and not writer.incomplete:
                writer.finish()
                return
        raise GrpcError(Status.UNKNOWN, "the directory is incomplete")
    finally:
        writer.close()


class TreeWriter:
    """Creates entries below a directory. It never follows a symbolic link below that directory.

    Entries are numbered in the order of their arrival. A regular file with a `link` is a hard link
    to an earlier entry.
    """

    def __init__(self, top: Path) -> None:
        top.mkdir(parents=True, exist_ok=True)
        self._top = top
        self._entries: dict[bytes, Stat] = {}
        self._waiting: dict[int, Stat] = {}
        self._open: dict[int, BinaryIO] = {}
        self._prefix = f".partial-{os.urandom(6).hex()}-"
        self._staged: dict[bytes, Path] = {}
        """The temporary names of the entries that are not directories."""

    @property
    def incomplete(self) -> bool:
        """Whether a file still lacks some of its content."""
        return bool(self._waiting)

    def add(self, info: Stat) -> int | None:
        """Create an entry, and return its number if its content must be requested.

        Raises:
            BuildKitError: the entry is not inside the tree, or a directory is in its place.
        """
        kind = stat.S_IFMT(modes.from_go(info.mode))
        if not self._is_valid(info, kind):
            raise BuildKitError(f"the daemon sent the invalid entry {os.fsdecode(info.path)!r}")
        number = len(self._entries)
        path = self._path(info.path)
        self._entries[info.path] = info
        if path.is_dir() and not path.is_symlink():
            if kind != stat.S_IFDIR:
                raise BuildKitError(
                    f"{path} is a directory, but the result has a file there",
                    "remove it, or choose another destination",
                )
            path.chmod(path.stat().st_mode | 0o700)  # It must be writable until `finish`.
            return None
        if kind == stat.S_IFDIR:
            path.unlink(missing_ok=True)
            path.mkdir(0o700)
            return None
        self._stage(info, kind, path.with_name(f"{self._prefix}{number}"))
        if kind == stat.S_IFREG and not info.link and info.size:
            self._waiting[number] = info
            return number
        return None

    def _is_valid(self, info: Stat, kind: int) -> bool:
        """Return whether an entry is new and inside the tree, as is the target of a hard link."""
        parent, slash, name = info.path.rpartition(b"/")
        has_known_parent = not slash or self._has_entry(parent, stat.S_IFDIR)
        inside = has_known_parent and name not in (b"", b".", b"..")
        if kind == stat.S_IFREG and info.link and not self._has_entry(info.link, stat.S_IFREG):
            return False
        return inside and info.path not in self._entries and b"\0" not in info.path

    def _stage(self, info: Stat, kind: int, path: Path) -> None:
        """Create an entry that is no directory, without content, under the temporary `path`."""
        self._staged[info.path] = path
        if kind == stat.S_IFLNK:
            path.symlink_to(os.fsdecode(info.link))
        elif kind != stat.S_IFREG:
            os.mknod(path, kind | 0o600, os.makedev(info.major, info.minor))
        elif info.link:
            os.link(self._staged[info.link], path, follow_symlinks=False)
        else:
            path.touch(0o600, exist_ok=False)

    def write(self, number: int, data: bytes) -> None:
        """Append to a requested file. Empty data completes it."""
        if number not in self._waiting:
            raise BuildKitError("the daemon sent a file that was not requested")
        if number not in self._open:
            self._open[number] = self._staged[self._waiting[number].path].open("wb")
        if data:
            self._open[number].write(data)
        else:
            del self._waiting[number]
            self._open.pop(number).close()

    def finish(self) -> None:
        """Set names, modes and times. Directories come last, since they may be read-only."""
        for info in reversed(self._entries.values()):
            path = self._path(info.path)
            mode = modes.from_go(info.mode)
            if staged := self._staged.get(info.path):
                staged.replace(path)
                del self._staged[info.path]
            for name, value in info.xattrs.items():
                with suppress(OSError):  # Most of them need privileges.
                    os.setxattr(path, name, value, follow_symlinks=False)
            if not stat.S_ISLNK(mode):
                path.chmod(stat.S_IMODE(mode))
            os.utime(path, ns=(info.mtime_ns, info.mtime_ns), follow_symlinks=False)

    def close(self) -> None:
        """Remove the files of an interrupted transfer."""
        for file in self._open.values():
            with suppress(OSError):
                file.close()
        for path in self._staged.values():
            with suppress(OSError):
                path.unlink()

    def _has_entry(self, path: bytes, kind: int) -> bool:
        info = self._entries.get(path)
        return info is not None and stat.S_IFMT(modes.from_go(info.mode)) == kind

    def _path(self, relative: bytes) -> Path:
        return self._top / os.fsdecode(relative)
