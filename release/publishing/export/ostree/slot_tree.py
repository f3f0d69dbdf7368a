"""Turn a root slot into OSTree objects.

The content comes from the slot. Owners, modes and extended attributes come from the release's file
list, because an ordinary user cannot extract them.
"""

import hashlib
import os
import stat
from collections import defaultdict
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from release.contents.slot_files import extract_slot
from release.publishing.export.ostree import objects
from release.publishing.export.ostree.objects import Attributes, Directory, File, Kind
from release.publishing.export.ostree.store import OstreeError, Store
from services.lib.files import remove_tree

Row = Mapping[str, Any]
"""An entry of the file list, as `tools.image.tree.tarball.manifest` writes it."""

_TYPES = {"dir": stat.S_IFDIR, "file": stat.S_IFREG, "link": stat.S_IFLNK}


def add_slot(store: Store, slot: Path, file_list: Sequence[Row]) -> Directory:
    """Stage the objects of a root slot, and return its root directory.

    Raises:
        OstreeError: the slot does not match the file list, or holds what OSTree cannot store.
    """
    rows = {row["path"]: row for row in file_list}
    # OSTree has no hard links, so each one gets the entry of its target.
    rows |= {path: rows[row["target"]] for path, row in rows.items() if row["kind"] == "hard"}
    for path, row in rows.items():
        if row["kind"] not in _TYPES:
            raise OstreeError(f"OSTree cannot store /{path}, which is of kind {row['kind']}")
    extracted = store.scratch / "tree"
    extract_slot(slot, extracted)
    files = {path: row for path, row in rows.items() if row["kind"] != "dir"}
    distinct = {_identity(row): row for row in files.values()}
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        added = pool.map(lambda row: store.add_file(_file(extracted, row)), distinct.values())
        checksums = dict(zip(distinct, added, strict=True))
    remove_tree(extracted)
    return _add_directories(
        store,
        {path: _attributes(row) for path, row in rows.items() if row["kind"] == "dir"},
        {path: checksums[_identity(row)] for path, row in files.items()},
    )


def _add_directories(
    store: Store, directories: Mapping[str, Attributes], files: Mapping[str, bytes]
) -> Directory:
    files_in: dict[str, dict[str, bytes]] = defaultdict(dict)
    directories_in: dict[str, dict[str, Directory]] = defaultdict(dict)
    for path, checksum in files.items():
        parent, _, name = path.rpartition("/")
        files_in[parent][name] = checksum
    for path in sorted(directories, reverse=True):  # children before their parents
        tree = store.add_metadata(
            Kind.DIRTREE, objects.dirtree(files_in[path], directories_in[path])
        )
        meta = store.add_metadata(Kind.DIRMETA, objects.dirmeta(directories[path]))
        if not path:
            return Directory(tree, meta)
        parent, _, name = path.rpartition("/")
        directories_in[parent][name] = Directory(tree, meta)
    raise OstreeError("the release's file list has no root directory")


def _identity(row: Row) -> tuple[Attributes, str]:
    """Return what makes two entries the same object."""
    return _attributes(row), row.get("sha256") or row["target"]


def _attributes(row: Row) -> Attributes:
    xattrs = sorted(
        (name.encode() + b"\0", bytes.fromhex(value))
        for name, value in row.get("xattrs", {}).items()
    )
    mode = _TYPES[row["kind"]] | int(row["mode"], 8)
    return Attributes(row["uid"], row["gid"], mode, tuple(xattrs))


def _file(extracted: Path, row: Row) -> File:
    if row["kind"] == "link":
        return File(_attributes(row), row["target"].encode())
    path = extracted / row["path"]
    content = path.read_bytes() if path.is_file() else None
    if content is None or hashlib.sha256(content).hexdigest() != row["sha256"]:
        raise OstreeError(f"/{row['path']} in the root slot does not match the release's file list")
    return File(_attributes(row), content)
