"""OSTree's static deltas, as `ostree-repo-static-delta-private.h` defines them.

A delta holds the objects that a commit adds to its parent. Small objects are compressed together in
parts. Large files are only listed, as fallbacks, and the client fetches their ordinary objects.
"""

import base64
import hashlib
import lzma
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from release.publishing.export.ostree.gvariant import decode, encode, swapped
from release.publishing.export.ostree.objects import COMMIT, XATTRS, Commit, File, Kind, ObjectName
from release.publishing.export.ostree.store import Store
from services.lib import files

PART_SIZE = 16 << 20
FALLBACK_SIZE = 4 << 20

_SUPERBLOCK = f"(a{{sv}}tayay{COMMIT}aya(uayttay)a(yaytt))"
"""The delta's table of contents.

Its fields are metadata, the time, the two commits' checksums, the new commit, deltas that must be
applied first (none here), the parts and the fallbacks.
"""
_PART = f"(a(uuu)a{XATTRS}ayay)"
_PART_VERSION = 0
_XZ = b"x"
"""The first byte of a part, which names its compression."""
_OPEN_SPLICE_AND_CLOSE = b"S"
"""The opcode that makes a whole object from a range of the part's contents."""

_Object = tuple[ObjectName, File | bytes]


def name(commit: Commit) -> str:
    """Return the name under which the summary lists the delta to a commit."""
    return f"{commit.parent.hex()}-{commit.checksum().hex()}"


def ensure(store: Store, parent: Commit, commit: Commit, report: Callable[[str], None]) -> bytes:
    """Write the delta to a commit unless it is intact. Return the SHA-256 of its superblock."""
    source = _base64(commit.parent)
    target = _base64(commit.checksum())
    directory = f"deltas/{source[:2]}/{source[2:]}-{target}"
    superblock = store.directory / directory / "superblock"
    if not _is_intact(store, superblock):
        report(f"writing the static delta to {commit.version} in {commit.ref}")
        added = sorted(set(store.reachable(commit.root)) - set(store.reachable(parent.root)))
        _write(store, directory, commit, added)
    return hashlib.sha256(superblock.read_bytes()).digest()


def _is_intact(store: Store, superblock: Path) -> bool:
    """Return whether the summary lists a delta as it is, and its parts have their checksums."""
    try:
        data = superblock.read_bytes()
        # The summary has each superblock's digest as raw bytes, so it need not be parsed.
        if hashlib.sha256(data).digest() not in (store.directory / "summary").read_bytes():
            return False
        *_, parts, _fallbacks = decode(_SUPERBLOCK, data)
        return all(
            files.sha256(superblock.with_name(str(number))) == checksum.hex()
            for number, (_, checksum, *_) in enumerate(parts)
        )
    except FileNotFoundError:
        return False


def _write(store: Store, directory: str, commit: Commit, added: Sequence[ObjectName]) -> None:
    small: list[_Object] = []
    fallbacks = []
    for object_name in added:
        value: File | bytes
        value = (
            store.read_file(object_name)
            if object_name.kind is Kind.FILEZ
            else store.read_metadata(object_name)
        )
        if isinstance(value, File) and len(value.content) > FALLBACK_SIZE:
            fallbacks.append(
                (*object_name, store.path(object_name).stat().st_size, len(value.content))
            )
        else:
            small.append((object_name, value))
    parts = []
    for number, group in enumerate(_groups(small)):
        part = _XZ + lzma.compress(_payload(group))
        store.write(f"{directory}/{number}", part)
        names = b"".join(
            bytes([object_name.kind]) + object_name.checksum for object_name, _ in group
        )
        size = sum(len(_content(value)) for _, value in group)
        parts.append((_PART_VERSION, hashlib.sha256(part).digest(), len(part), size, names))
    metadata = [("ostree.endianness", ("y", ord("l")))]
    head = (metadata, swapped(commit.timestamp, 8), commit.parent, commit.checksum())
    superblock = encode(_SUPERBLOCK, (*head, commit.fields(), b"", parts, fallbacks))
    store.write(f"{directory}/superblock", superblock)


def _groups(objects: Sequence[_Object]) -> Iterator[list[_Object]]:
    """Split objects into parts of at most `PART_SIZE` bytes."""
    group: list[_Object] = []
    size = 0
    for object_name, value in objects:
        length = len(_content(value))
        if group and size + length > PART_SIZE:
            yield group
            group = []
            size = 0
        group.append((object_name, value))
        size += length
    if group:
        yield group


def _payload(group: Sequence[_Object]) -> bytes:
    """Return a part: tables of modes and of xattrs, all contents, and an operation for each object.

    An operation has the object's length and its offset in the contents. For a file, these follow
    its indices in the two tables.
    """
    modes: dict[object, int] = {}
    xattrs: dict[object, int] = {}
    data = bytearray()
    operations = bytearray()
    for _, value in group:
        operands = [len(_content(value)), len(data)]
        if isinstance(value, File):
            mode_index = modes.setdefault(value.attributes.numbers, len(modes))
            xattrs_index = xattrs.setdefault(value.attributes.xattrs, len(xattrs))
            operands = [mode_index, xattrs_index, *operands]
        operations += _OPEN_SPLICE_AND_CLOSE + b"".join(map(_varint, operands))
        data += _content(value)
    return encode(_PART, (list(modes), list(xattrs), data, operations))


def _content(value: File | bytes) -> bytes:
    return value.content if isinstance(value, File) else value


def _varint(number: int) -> bytes:
    return (
        bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + _varint(number >> 7)
    )


def _base64(checksum: bytes) -> str:
    return base64.b64encode(checksum, b"+_").decode().rstrip("=")
