"""The files of an image's /etc, read from the archive that the image build creates."""

from __future__ import annotations

import enum
import tarfile
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from services.lib.errors import StrakeError


class SnapshotError(StrakeError):
    """The archive is missing or damaged."""


class Kind(enum.Enum):
    FILE = "file"
    SYMLINK = "symlink"
    OTHER = "other"


@dataclass(frozen=True, slots=True)
class EtcFile:
    """A file or symlink. The content of a symlink is its target, and its mode is not used."""

    content: bytes
    kind: Kind = Kind.FILE
    mode: int = 0o644
    uid: int = 0
    gid: int = 0

    @classmethod
    def symlink(cls, target: str) -> EtcFile:
        return cls(encode(target), Kind.SYMLINK)

    @property
    def text(self) -> str:
        return self.content.decode("utf-8", "surrogateescape")


Snapshot = Mapping[str, EtcFile]
"""Entries by absolute path. Directories are not listed."""


def encode(text: str) -> bytes:
    """Invert `EtcFile.text`."""
    return text.encode("utf-8", "surrogateescape")


def same_content(one: EtcFile | None, other: EtcFile | None) -> bool:
    """Return whether two entries are equal apart from mode and owner, or are both missing."""
    if one is None or other is None:
        return one is None and other is None
    return (one.kind, one.content) == (other.kind, other.content)


def load(path: Path) -> Snapshot:
    """Read an archive. Raises SnapshotError."""
    entries = {}
    try:
        with tarfile.open(path, "r:") as archive:
            for member in archive:
                if member.issym():
                    entries[f"/{member.name}"] = EtcFile.symlink(member.linkname)
                elif stream := archive.extractfile(member):
                    entries[f"/{member.name}"] = EtcFile(
                        stream.read(), Kind.FILE, member.mode, member.uid, member.gid
                    )
    except (OSError, tarfile.TarError) as error:
        raise SnapshotError(f"cannot read {path}: {error}") from error
    if not entries:
        raise SnapshotError(f"{path} is empty")
    return entries
