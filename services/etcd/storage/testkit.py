"""An in-memory file system for tests, with simulated power loss and I/O errors."""

from __future__ import annotations

import errno
import os
from collections.abc import Callable
from random import Random

SECTOR = 512


class MemoryHandle:
    """An open file in `MemoryFiles`."""

    def __init__(self, files: MemoryFiles, name: str) -> None:
        self._files = files
        self.name = name

    def write(self, offset: int, data: bytes) -> None:
        self._files.before("write", self.name)
        content = self._files.volatile[self.name]
        assert offset + len(data) <= len(content) or self.name.endswith(".tmp"), (
            "file must not grow"
        )
        content[offset : offset + len(data)] = data
        self._files.unsynced.append((self.name, offset, data))

    def sync(self) -> None:
        self._files.before("sync", self.name)
        self._files.persist(self.name)

    def read(self, offset: int, length: int) -> bytes:
        return bytes(self._files.volatile[self.name][offset : offset + length])

    def close(self) -> None:
        pass


class MemoryFiles:
    """In-memory `Files`. Reads see `volatile`, but only `durable` survives a crash.

    The hook `before(operation, name)` may raise OSError to make an operation fail.
    """

    def __init__(self) -> None:
        self.volatile: dict[str, bytearray] = {}
        self.durable: dict[str, bytearray] = {}
        self.unsynced: list[tuple[str, int, bytes]] = []
        self.before: Callable[[str, str], None] = lambda operation, name: None

    def names(self) -> list[str]:
        return sorted(name for name in self.volatile if not name.endswith(".tmp"))

    def path(self, name: str) -> str:
        return f"/disk/{name}"

    def open(self, name: str) -> MemoryHandle:
        if name not in self.volatile:
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), name)
        return MemoryHandle(self, name)

    def create(self, name: str, size: int, header: bytes) -> MemoryHandle:
        self.before("create", name)
        self.volatile[name] = bytearray(header.ljust(size, b"\0"))
        self.durable[name] = bytearray(self.volatile[name])
        return MemoryHandle(self, name)

    def create_temp(self, name: str) -> MemoryHandle:
        self.before("create", name)
        self.volatile[name + ".tmp"] = bytearray()
        return MemoryHandle(self, name + ".tmp")

    def publish(self, name: str) -> None:
        self.before("publish", name)
        self.volatile[name] = self.volatile.pop(name + ".tmp")
        self.durable[name] = bytearray(self.volatile[name])

    def remove(self, name: str) -> None:
        for one in (name, name + ".tmp"):
            self.volatile.pop(one, None)
            self.durable.pop(one, None)

    def persist(self, name: str) -> None:
        """Make all writes to one file durable."""
        for _, offset, data in (u for u in self.unsynced if u[0] == name):
            if name in self.durable:
                self.durable[name][offset : offset + len(data)] = data
        self.unsynced = [u for u in self.unsynced if u[0] != name]

    def crash(self, random: Random) -> None:
        """Simulate power loss. A random prefix or random sectors of each unsynced write survive."""
        for name, offset, data in self.unsynced:
            content = self.durable.get(name)
            if content is None:
                continue
            if random.random() < 0.5:
                kept = random.randrange(len(data) + 1)
                content[offset : offset + kept] = data[:kept]
                continue
            for at in range(offset // SECTOR * SECTOR, offset + len(data), SECTOR):
                if random.random() < 0.5:
                    low = max(at, offset)
                    high = min(at + SECTOR, offset + len(data))
                    content[low:high] = data[low - offset : high - offset]
        self.unsynced = []
        self.volatile = {name: bytearray(content) for name, content in self.durable.items()}
