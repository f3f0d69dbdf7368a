"""The formats of OSTree's objects and of its summary, as `ostree-core.h` defines them."""

import enum
import hashlib
import stat
import zlib
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple

from release.publishing.export.ostree.gvariant import decode, encode, swapped

XATTRS = "a(ayay)"
COMMIT = "(a{sv}aya(say)sstayay)"
_DIRTREE = "(a(say)a(sayay))"
_DIRMETA = f"(uuu{XATTRS})"
_FILE_HEADER = f"(uuuus{XATTRS})"
_ARCHIVE_HEADER = f"(tuuuus{XATTRS})"
_SUMMARY = "(a(s(taya{sv}))a{sv})"
"""The GVariant signatures of the formats. Their fields are:

    XATTRS           a name and a value for each extended attribute
    COMMIT           metadata, parent, related objects, subject, body, time, root's tree and meta
    _DIRTREE         files (name, checksum), and directories (name, tree, meta)
    _DIRMETA         UID, GID, mode, xattrs
    _FILE_HEADER     UID, GID, mode, device, link target, xattrs
    _ARCHIVE_HEADER  the content's size, and then the fields of _FILE_HEADER
    _SUMMARY         refs (name, and the commit's size, checksum and metadata), and metadata
"""

MALFORMED = (ValueError, LookupError, OverflowError, zlib.error)
"""What decoding raises for damaged data."""

_MANIFEST_KEY = "release.manifest-sha256"
_PREFIX_SIZE = 8
"""A file's header is preceded by its length and four bytes of padding."""


class Kind(enum.IntEnum):
    """The object types. A name in lowercase is the suffix of the object's file."""

    FILEZ = 1
    DIRTREE = 2
    DIRMETA = 3
    COMMIT = 4


class ObjectName(NamedTuple):
    """The type and the SHA-256 of an object."""

    kind: Kind
    checksum: bytes


class Directory(NamedTuple):
    """The checksums of a directory's entries and of its attributes."""

    tree: bytes
    meta: bytes


@dataclass(frozen=True, slots=True)
class Attributes:
    """What OSTree records about a file or directory. It has no timestamps.

    Attributes:
        mode: the permissions and the file type.
        xattrs: the extended attributes, sorted by name. Each name ends with a NUL byte.
    """

    uid: int
    gid: int
    mode: int
    xattrs: tuple[tuple[bytes, bytes], ...] = ()

    @property
    def numbers(self) -> tuple[int, ...]:
        """The owner, group and mode in OSTree's byte order."""
        return tuple(swapped(number, 4) for number in (self.uid, self.gid, self.mode))


@dataclass(frozen=True, slots=True)
class File:
    """A regular file with its content, or a symbolic link with its target as `content`."""

    attributes: Attributes
    content: bytes

    def checksum(self) -> bytes:
        """Return the checksum that names the object."""
        digest = hashlib.sha256(_prefixed(encode(_FILE_HEADER, self._fields())))
        digest.update(self._data())
        return digest.digest()

    def archived(self) -> bytes:
        """Return the object as a repository in archive mode stores it."""
        fields = (swapped(len(self._data()), 8), *self._fields())
        header = _prefixed(encode(_ARCHIVE_HEADER, fields))
        if stat.S_ISLNK(self.attributes.mode):
            return header
        return header + zlib.compress(self.content, wbits=-zlib.MAX_WBITS)

    @classmethod
    def from_archived(cls, data: bytes) -> File:
        """Parse the result of `archived`. Raises one of `MALFORMED`."""
        end = _PREFIX_SIZE + int.from_bytes(data[:4], "big")
        size, *numbers, _, target, xattrs = decode(_ARCHIVE_HEADER, data[_PREFIX_SIZE:end])
        uid, gid, mode = (swapped(number, 4) for number in numbers)
        content = target.encode() if target else zlib.decompress(data[end:], -zlib.MAX_WBITS)
        if not target and swapped(size, 8) != len(content):
            raise ValueError("the size in the header is wrong")
        return cls(Attributes(uid, gid, mode, tuple(xattrs)), content)

    def _fields(self) -> tuple[object, ...]:
        target = self.content.decode() if stat.S_ISLNK(self.attributes.mode) else ""
        device = 0
        return (*self.attributes.numbers, device, target, self.attributes.xattrs)

    def _data(self) -> bytes:
        return b"" if stat.S_ISLNK(self.attributes.mode) else self.content


@dataclass(frozen=True, slots=True)
class Commit:
    """The commit of a release.

    Attributes:
        parent: the checksum of the channel's previous commit. It is empty in the first commit.
        manifest: the SHA-256 of the release's manifest, followed by the architecture unless that
            is x86-64. It is empty in commits of other programs.
    """

    ref: str
    parent: bytes
    version: str
    manifest: str
    subject: str
    body: str
    timestamp: int
    root: Directory

    def fields(self) -> tuple[object, ...]:
        """Return the value of type `COMMIT`."""
        metadata = [
            ("ostree.ref-binding", ("as", [self.ref])),
            (_MANIFEST_KEY, ("s", self.manifest)),
            ("version", ("s", self.version)),
        ]
        time = swapped(self.timestamp, 8)
        return (metadata, self.parent, [], self.subject, self.body, time, *self.root)

    def encode(self) -> bytes:
        """Return the object."""
        return encode(COMMIT, self.fields())

    def checksum(self) -> bytes:
        """Return the commit ID."""
        return hashlib.sha256(self.encode()).digest()

    def content_checksum(self) -> bytes:
        """Return the `ContentChecksum` of `ostree log`, which depends only on the files."""
        return hashlib.sha256(self.root.tree + self.root.meta).digest()

    @classmethod
    def decode(cls, ref: str, data: bytes) -> Commit:
        """Parse an object that `encode` made."""
        pairs, parent, _, subject, body, time, tree, meta = decode(COMMIT, data)
        metadata = {key: value for key, (_, value) in pairs}
        version = metadata.get("version", "")
        manifest = metadata.get(_MANIFEST_KEY, "")
        root = Directory(tree, meta)
        return cls(ref, parent, version, manifest, subject, body, swapped(time, 8), root)


def dirmeta(attributes: Attributes) -> bytes:
    """Return the object that holds a directory's attributes."""
    return encode(_DIRMETA, (*attributes.numbers, attributes.xattrs))


def dirtree(files: Mapping[str, bytes], directories: Mapping[str, Directory]) -> bytes:
    """Return the object that lists a directory's entries."""
    subdirectories = [(name, *directory) for name, directory in sorted(directories.items())]
    return encode(_DIRTREE, (sorted(files.items()), subdirectories))


def parse_dirtree(data: bytes) -> tuple[list[bytes], list[Directory]]:
    """Return the checksums of a directory's files, and its subdirectories."""
    files, subdirectories = decode(_DIRTREE, data)
    return [checksum for _, checksum in files], [
        Directory(tree, meta) for _, tree, meta in subdirectories
    ]


def summary(heads: Mapping[str, Commit], deltas: Mapping[str, bytes]) -> bytes:
    """Return the `summary` file. `deltas` maps each delta's name to its superblock's SHA-256."""
    refs = [
        (ref, (len(commit.encode()), commit.checksum(), _ref_metadata(commit)))
        for ref, commit in sorted(heads.items())
    ]
    listed = [(name, ("ay", checksum)) for name, checksum in sorted(deltas.items())]
    modified = max((commit.timestamp for commit in heads.values()), default=0)
    metadata = [
        ("ostree.static-deltas", ("a{sv}", listed)),
        ("ostree.summary.last-modified", ("t", swapped(modified, 8))),
        ("ostree.summary.mode", ("s", "archive-z2")),
        ("ostree.summary.tombstone-commits", ("b", False)),
    ]
    return encode(_SUMMARY, (refs, metadata))


def _ref_metadata(commit: Commit) -> list[tuple[str, Any]]:
    return [
        ("ostree.commit.timestamp", ("t", swapped(commit.timestamp, 8))),
        ("ostree.commit.version", ("s", commit.version)),
    ]


def _prefixed(header: bytes) -> bytes:
    return len(header).to_bytes(4, "big").ljust(_PREFIX_SIZE, b"\0") + header
