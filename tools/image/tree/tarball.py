"""Reproducible tar archives of a tree, with an index for incremental rebuilds.

Members are sorted by path, and hard links point to the first path of their group. Every mtime is
the build's epoch, and owners are numeric.

The JSON index lists every node with the byte range of its member. A later archive can copy
unchanged members byte for byte instead of encoding them again.
"""

from __future__ import annotations

import json
import os
import tarfile
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, BinaryIO

from tools.image.tree.nodes import Blob, Kind, Node

_BLOCK = 512
_RECORD = 10240
_XATTR = "SCHILY.xattr."
_TYPES = {
    Kind.DIRECTORY: tarfile.DIRTYPE,
    Kind.FILE: tarfile.REGTYPE,
    Kind.SYMLINK: tarfile.SYMTYPE,
    Kind.HARDLINK: tarfile.LNKTYPE,
}


@dataclass(frozen=True, slots=True)
class IndexEntry:
    """A node and the byte range of its member in the archive, including header and padding."""

    node: Node
    start: int
    end: int


@dataclass(frozen=True, slots=True)
class Archive:
    """A tar archive on disk, with the index entries of its members by path."""

    path: Path
    members: Mapping[str, IndexEntry]

    def tree(self) -> dict[str, Node]:
        """Return all nodes by path."""
        return {path: entry.node for path, entry in self.members.items()}


def write(tree: Mapping[str, Node], path: Path, epoch: int, base: Archive | None = None) -> Archive:
    """Write `tree` to `path`. Members that are unchanged from `base` are copied from it."""
    return write_in_order(ordered(tree), path, epoch, base)


def write_in_order(
    nodes: Iterable[Node], path: Path, epoch: int, base: Archive | None = None
) -> Archive:
    """Like `write`, for nodes that `ordered` has returned."""
    members: dict[str, IndexEntry] = {}
    with path.open("wb") as out, _RangeCopier(base) as copier:
        at = 0
        for node in nodes:
            previous = base.members.get(node.path) if base else None
            if previous is not None and previous.node == node:
                copier.queue(previous.start, previous.end, out)
                end = at + previous.end - previous.start
            else:
                copier.flush(out)
                end = at + _write_member(out, node, epoch)
            members[node.path] = IndexEntry(_with_archive_blob(node, path, end), at, end)
            at = end
        copier.flush(out)
        # An archive ends with two blocks of zeros, and is padded to whole records.
        end_marker_bytes = 2 * _BLOCK
        padding = -(at + end_marker_bytes) % _RECORD
        out.write(bytes(end_marker_bytes + padding))
    return Archive(path, members)


def ordered(tree: Mapping[str, Node]) -> list[Node]:
    """Return the nodes sorted by path. In each group of hard links, the first holds the content."""
    groups: dict[str, list[str]] = {}
    for node in tree.values():
        if node.kind is Kind.HARDLINK:
            groups.setdefault(node.target, [node.target]).append(node.path)
    relinked: dict[str, Node] = {}
    for original, paths in groups.items():
        first = min(paths)
        for path in paths:
            if path == first:
                relinked[path] = replace(tree[original], path=path)
            else:
                relinked[path] = replace(
                    tree[original],
                    path=path,
                    kind=Kind.HARDLINK,
                    target=first,
                    blob=None,
                    xattrs=(),
                )
    # Compare by path components, so that a directory is directly followed by its contents.
    return sorted(
        (relinked.get(path, node) for path, node in tree.items()),
        key=lambda node: node.path.split("/"),
    )


def _with_archive_blob(node: Node, archive: Path, end: int) -> Node:
    """Return the node with a blob that reads from its member, which ends at the offset `end`."""
    if node.blob is None:
        return node
    padding = -node.blob.size % _BLOCK
    offset = end - padding - node.blob.size
    return replace(node, blob=Blob(node.blob.size, node.blob.sha256, path=archive, offset=offset))


def header(node: Node, epoch: int) -> bytes:
    """Return the header blocks of a node's member."""
    info = tarfile.TarInfo(node.path or ".")
    info.type = _TYPES[node.kind]
    info.mode = node.mode
    info.uid = node.uid
    info.gid = node.gid
    info.mtime = epoch
    info.linkname = node.target
    info.size = node.blob.size if node.blob else 0
    info.pax_headers = {
        f"{_XATTR}{name}": value.decode("utf-8", "surrogateescape") for name, value in node.xattrs
    }
    return info.tobuf(tarfile.PAX_FORMAT, "utf-8", "surrogateescape")


def _write_member(out: BinaryIO, node: Node, epoch: int) -> int:
    blocks = header(node, epoch)
    out.write(blocks)
    if node.blob is None:
        return len(blocks)
    padding = -node.blob.size % _BLOCK
    out.write(node.blob.read())
    out.write(bytes(padding))
    return len(blocks) + node.blob.size + padding


class _RangeCopier:
    """A copier of byte ranges from an archive, which coalesces them to save system calls."""

    def __init__(self, base: Archive | None) -> None:
        self._file: BinaryIO | None = base.path.open("rb") if base else None
        self._start = self._end = 0

    def __enter__(self) -> _RangeCopier:
        return self

    def __exit__(self, *_: object) -> None:
        if self._file is not None:
            self._file.close()

    def queue(self, start: int, end: int, out: BinaryIO) -> None:
        """Queue a range for copying. Adjacent ranges are coalesced."""
        if start != self._end:
            self.flush(out)
            self._start = start
        self._end = end

    def flush(self, out: BinaryIO) -> None:
        """Copy the queued range."""
        if self._file is None or self._start == self._end:
            return
        out.flush()
        position = self._start
        left = self._end - self._start
        while left:
            copied = os.sendfile(out.fileno(), self._file.fileno(), position, left)
            position += copied
            left -= copied
        out.seek(0, os.SEEK_END)
        self._start = self._end = 0


def dump_index(archive: Archive) -> str:
    """Serialize the index as JSON, with one line per path, sorted by path."""
    lines = [
        json.dumps(_row(entry), separators=(",", ":"), sort_keys=True, ensure_ascii=True)
        for entry in archive.members.values()
    ]
    return "[\n" + ",\n".join(lines) + "\n]\n"


def load_index(index: Path, archive: Path) -> Archive:
    """Load an index that `dump_index` wrote."""
    rows = json.loads(index.read_text("utf-8"))
    return Archive(archive, {row["path"]: _parse_row(row, archive) for row in rows})


def _row(entry: IndexEntry) -> dict[str, Any]:
    node = entry.node
    row: dict[str, Any] = {
        "path": node.path,
        "kind": node.kind.value,
        "mode": f"{node.mode:04o}",
        "uid": node.uid,
        "gid": node.gid,
        "origin": node.origin,
        "at": [entry.start, entry.end],
    }
    if node.target:
        row["target"] = node.target
    if node.blob is not None:
        row |= {"size": node.blob.size, "sha256": node.blob.sha256}
    if any(node.owner):
        row["owner"] = list(node.owner)
    if node.xattrs:
        row["xattrs"] = {name: value.hex() for name, value in node.xattrs}
    return row


def _parse_row(row: Mapping[str, Any], archive: Path) -> IndexEntry:
    start, end = row["at"]
    blob = Blob(row["size"], row["sha256"]) if "sha256" in row else None
    node = Node(
        path=row["path"],
        kind=Kind(row["kind"]),
        mode=int(row["mode"], 8),
        uid=row["uid"],
        gid=row["gid"],
        origin=row["origin"],
        target=row.get("target", ""),
        blob=blob,
        owner=tuple(row.get("owner", ("", ""))),
        xattrs=tuple((n, bytes.fromhex(v)) for n, v in sorted(row.get("xattrs", {}).items())),
    )
    return IndexEntry(_with_archive_blob(node, archive, end), start, end)


def manifest(nodes: Iterable[Node]) -> str:
    """Serialize nodes like `dump_index`, but without byte ranges, for users and later steps."""
    rows = []
    for node in nodes:
        row = _row(IndexEntry(node, 0, 0))
        del row["at"]
        rows.append(json.dumps(row, separators=(",", ":"), sort_keys=True, ensure_ascii=True))
    return "[\n" + ",\n".join(rows) + "\n]\n"
