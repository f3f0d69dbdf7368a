"""The input root of an action: a Merkle tree of `Directory` messages."""

import os
from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from tools.remote import reapi_pb2 as pb
from tools.remote.protocol import Key, digest_of, key

Blobs = dict[Key, bytes | Path]
"""The content for each digest, in memory or in a file."""


@dataclass(frozen=True, slots=True)
class File:
    """An input file. If `content` is a path, it only has to exist when the file is uploaded."""

    digest: pb.Digest
    content: bytes | Path
    executable: bool = False

    @classmethod
    def of(cls, content: bytes | Path, *, executable: bool = False) -> File:
        """Hash some bytes or a file. A file keeps its executable bit."""
        if isinstance(content, Path):
            executable = bool(content.stat().st_mode & 0o100)
        return cls(digest_of(content), content, executable)


Entries = Mapping[str, File | None]
"""Files by relative path. None is a directory, which has to be listed only if it is empty."""


def scan(top: Path, prefix: str) -> dict[str, File | None]:
    """Return the entries of a file or directory, with `prefix` as its path. Links are followed."""
    if not top.is_dir():
        return {prefix: File.of(top)}
    entries: dict[str, File | None] = {prefix: None}
    for name in os.listdir(top):
        entries |= scan(top / name, f"{prefix}/{name}")
    return entries


def add(blobs: Blobs, data: bytes) -> pb.Digest:
    """Add `data` to `blobs` and return its digest."""
    digest = digest_of(data)
    blobs[key(digest)] = data
    return digest


def build(entries: Entries, blobs: Blobs) -> pb.Digest:
    """Return the digest of the root directory, and add all files and directories to `blobs`."""
    directory = pb.Directory()
    children: dict[str, dict[str, File | None]] = defaultdict(dict)
    for path, file in sorted(entries.items()):
        name, _, rest = path.partition("/")
        if rest:
            children[name][rest] = file
        elif file is None:
            children.setdefault(name, {})
        else:
            blobs[key(file.digest)] = file.content
            directory.files.add(name=name, digest=file.digest, is_executable=file.executable)
    for name, child in sorted(children.items()):
        directory.directories.add(name=name, digest=build(child, blobs))
    return add(blobs, directory.SerializeToString())
