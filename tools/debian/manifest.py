"""The manifest of a tools tree: a canonical listing of every path.

Each line has the type, octal mode, size, hash or link target, and path. Lines are sorted by path.
Owners and timestamps are omitted, because they differ between root and other users.
"""

from __future__ import annotations

import hashlib
import os
import stat
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from services.lib.files import sha256
from tools.debian.errors import TreeError

HASH_WORKERS = 4


@dataclass(frozen=True, slots=True, order=True)
class Entry:
    """A manifest entry. `kind` is d, f or l. `content` is a file's hash or a link's target."""

    path: str
    kind: str
    mode: int
    size: int
    content: str

    def line(self) -> str:
        """Return the manifest line, with special characters escaped and no newline."""
        path = _escape(self.path)
        content = _escape(self.content)
        return f"{self.kind} {self.mode:04o} {self.size} {content or '-'} {path}"


def dump(entries: Iterable[Entry]) -> str:
    """Serialize entries as a manifest."""
    return "".join(f"{entry.line()}\n" for entry in sorted(entries))


def digest(text: str) -> str:
    """Return the SHA-256 digest of a manifest."""
    return hashlib.sha256(text.encode()).hexdigest()


def scan(tree: Path) -> list[Entry]:
    """Return the entries of a tree on disk, hashing every file.

    Raises:
        TreeError: a path is unreadable, or is not a directory, regular file or symlink.
    """
    listed = list(walk(tree))
    files = [path for path, info in listed if stat.S_ISREG(info.st_mode)]
    try:
        with ThreadPoolExecutor(HASH_WORKERS, "hash") as pool:
            digests = pool.map(lambda path: sha256(tree / path), files)
            hashes = dict(zip(files, digests, strict=True))
        return [_entry(tree, path, info, hashes) for path, info in listed]
    except OSError as error:
        raise TreeError(f"cannot read {error.filename or tree}: {error.strerror}") from error


def walk(tree: Path, below: str = "") -> Iterator[tuple[str, os.stat_result]]:
    """Yield (relative path, lstat result) for a tree, parents first. Raises TreeError."""
    try:
        with os.scandir(tree / below) as listing:
            infos = [(item.name, item.stat(follow_symlinks=False)) for item in listing]
    except OSError as error:
        raise TreeError(f"cannot read {error.filename or tree}: {error.strerror}") from error
    for name, info in sorted(infos):
        yield f"{below}{name}", info
        if stat.S_ISDIR(info.st_mode):
            yield from walk(tree, f"{below}{name}/")


def describe_mismatch(expected: str, found: str) -> str:
    """Describe the first path that differs between two manifests."""
    want = _by_path(expected)
    have = _by_path(found)
    for path in sorted(want.keys() | have.keys()):
        if path not in have:
            return f"{path} is missing"
        if path not in want:
            return f"{path} was added"
        if want[path] != have[path]:
            return f"{path} changed: expected {want[path]}, found {have[path]}"
    return "nothing differs"


def _by_path(text: str) -> dict[str, str]:
    """Map each path of a manifest to the rest of its line. Incomplete lines are skipped."""
    described = {}
    for line in text.splitlines():
        match line.split(" ", 4):
            case [kind, mode, size, content, path]:
                described[path] = f"{kind} {mode} {size} {content}"
    return described


def _entry(tree: Path, path: str, info: os.stat_result, hashes: dict[str, str]) -> Entry:
    mode = stat.S_IMODE(info.st_mode)
    if stat.S_ISDIR(info.st_mode):
        return Entry(path, "d", mode, 0, "")
    if stat.S_ISLNK(info.st_mode):
        return Entry(path, "l", 0o777, 0, os.readlink(tree / path))
    if stat.S_ISREG(info.st_mode):
        return Entry(path, "f", mode, info.st_size, hashes[path])
    raise TreeError(f"{tree / path} is neither a directory, a file nor a link")


def _escape(text: str) -> str:
    """Write spaces, backslashes and all bytes other than printable ASCII as hexadecimal escapes."""
    raw = text.encode("utf-8", "surrogateescape")
    return "".join(
        chr(byte) if 0x20 < byte < 0x7F and byte != 0x5C else f"\\x{byte:02x}" for byte in raw
    )
