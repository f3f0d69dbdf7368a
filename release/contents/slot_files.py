"""Read files from a root slot, with the EROFS tools of the pinned image tools tree.

The functions raise DebianError if the tools tree cannot be installed, and SandboxError if the
sandbox cannot be started.
"""

import functools
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from services.lib.errors import StrakeError
from tools.debian import lock, toolstree
from tools.image.tree.nodes import Blob, Kind, Node
from tools.sandbox import Bind, Sandbox
from tools.workspace import store_dir

_LOCK = Path(__file__).resolve().parents[2] / "os/packages/packages.lock"
_SET = "mkimage"
_CAT = """
number=0
for path; do
  dump.erofs --cat --path="/$path" /in/slot >"/out/$number" 2>/dev/null || rm -f "/out/$number"
  number=$((number + 1))
done
"""
"""A script that copies the slot's files in its arguments to /out/0, /out/1 and so on."""
_EXTRACT = "fsck.erofs --extract=/out --no-preserve /in/slot && chmod -R u+rwX,a-s /out"


def read_slot(slot: Path, paths: Sequence[str]) -> dict[str, bytes]:
    """Return the content of files by path. A file that cannot be read is empty or missing."""
    if not paths:
        return {}
    with tempfile.TemporaryDirectory() as scratch:
        _sandbox(slot, Path(scratch)).run(["sh", "-c", _CAT, "cat", *paths])
        made = ((path, Path(scratch, str(index))) for index, path in enumerate(paths))
        return {path: file.read_bytes() for path, file in made if file.exists()}


def extract_slot(slot: Path, directory: Path) -> None:
    """Extract all files into a new directory. They belong to the caller, and are all readable.

    Raises:
        ProgramFailed: the slot is damaged, or the disk is full.
    """
    directory.mkdir()
    _sandbox(slot, directory).run(["sh", "-c", _EXTRACT])


def listed_node(row: Mapping[str, Any], extracted: Path, error: type[StrakeError]) -> Node:
    """Join a row of the file list with its extracted content. Raises `error` if they differ.

    The *file list* is a release's files.json. It has the owners, modes and extended attributes,
    which the files in the directory `extracted` lack.
    """
    path = extracted / row["path"]
    kind = Kind(row["kind"])
    blob = None
    if kind is Kind.FILE:
        blob = Blob.of_file(path) if path.is_file() else None
        if blob is None or blob.sha256 != row["sha256"]:
            raise error(f"/{row['path']} in the root slot does not match the file list")
    return Node(
        row["path"],
        kind,
        int(row["mode"], 8),
        row["uid"],
        row["gid"],
        target=row.get("target", ""),
        blob=blob,
        xattrs=tuple(sorted((n, bytes.fromhex(v)) for n, v in row.get("xattrs", {}).items())),
    )


def _sandbox(slot: Path, output: Path) -> Sandbox:
    return Sandbox(image_tools(), (Bind(slot, "/in/slot"), Bind(output, "/out", writable=True)))


@functools.cache
def image_tools() -> Path:
    """Return the tools tree of the image build."""
    return toolstree.materialise(lock.load(_LOCK).subset(_SET), store_dir())
