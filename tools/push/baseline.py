"""What is known of a built image: its sources and its files. The cache has them by root hash."""

import json
import os
import shutil
import tempfile
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from services.lib.files import remove_tree
from tools.image.rootfs import excerpt
from tools.image.tree.nodes import Node
from tools.push.sources import Digests

_SOURCES = "sources.json"
_TREE = "tree.json"
_KEPT = 20


@dataclass(frozen=True, slots=True)
class Baseline:
    """What a push compares the work tree with: one built image, and the sources that it came from.

    Attributes:
        sources: the digest of each source file at the time of the build.
        rows: the row of tree.json for each path of the image: its origin, owner, mode and hash.
        excerpt: the image's units, presets and /etc, and a few other files, with their contents.
        covered: the paths at which an overlay has replaced the file of a package.
        installed: the regular files of the brand's packages.
        read: the files and directories from which the build derives other files. Copying such a
            file to the machine is not enough, so a change to it needs a new image.
    """

    sources: Digests
    rows: Mapping[str, Mapping[str, Any]]
    excerpt: Mapping[str, Node]
    covered: frozenset[str] = frozenset()
    installed: frozenset[str] = frozenset()
    read: frozenset[str] = frozenset()


def record(cache: Path, root_hash: str, sources: Digests, layer: Path) -> None:
    """Store the baseline of an image, and delete those that were used longest ago.

    Args:
        layer: the outputs of the image's `tree_step`.
    """
    cache.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=cache, prefix=".") as scratch:
        draft = Path(scratch, root_hash)
        draft.mkdir()
        for name in (_TREE, *excerpt.FILES):
            shutil.copyfile(layer / name, draft / name)
        (draft / _SOURCES).write_text(json.dumps(sources))
        shutil.rmtree(cache / root_hash, ignore_errors=True)
        draft.rename(cache / root_hash)
    for old in sorted(cache.glob("[!.]*"), key=os.path.getmtime)[:-_KEPT]:
        remove_tree(old)


def load(cache: Path, root_hash: str) -> Baseline | None:
    """Return the baseline of an image, or None if the cache has no usable one."""
    directory = cache / root_hash
    try:
        sources = json.loads((directory / _SOURCES).read_bytes())
        rows = {row["path"]: row for row in json.loads((directory / _TREE).read_bytes())}
        found = Baseline(sources, rows, *excerpt.load(directory))
        os.utime(directory)  # `record` deletes the baselines with the oldest times.
    except OSError, ValueError, TypeError:
        return None
    return found
