"""A copy of the image's /etc for `services.etcmerge`, since the overlayfs hides the original."""

from __future__ import annotations

import hashlib
import shlex
from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path

from tools.image.rootfs.sysusers import REGULAR_IDS
from tools.image.tree import tarball
from tools.image.tree.nodes import Kind, Node, content, file

ARCHIVE = "usr/lib/strake/etc.tar"
SUMMARY = "usr/lib/strake/etc.env"
"""Shell variables that let /usr/lib/strake/merge-etc decide quickly whether to merge."""
_ORIGIN = "tools/image/rootfs/etc_snapshot.py"


def nodes(tree: Mapping[str, Node], scratch: Path, epoch: int) -> Iterator[Node]:
    """Yield the archive and its summary. Only root can read the archive, as it has /etc/shadow."""
    files = {
        path: replace(tree[node.target], path=path) if node.kind is Kind.HARDLINK else node
        for path, node in tree.items()
        if path.startswith("etc/") and node.kind is not Kind.DIRECTORY
    }
    tarball.write(files, scratch, epoch)
    archive = scratch.read_bytes()
    yield file(ARCHIVE, archive, _ORIGIN, 0o600)
    # merge-etc compares `release` with that of its last merge, to see whether /etc has changed.
    variables = {
        "release": hashlib.sha256(archive).hexdigest(),
        "system_users": _system_accounts(content(tree, "etc/passwd")),
        "system_groups": _system_accounts(content(tree, "etc/group")),
    }
    summary = "".join(f"{name}={shlex.quote(value)}\n" for name, value in variables.items())
    yield file(SUMMARY, summary.encode(), _ORIGIN)


def _system_accounts(table: bytes) -> str:
    """Return the names of the system accounts in a passwd or group file, separated by spaces."""
    rows = (line.split(":") for line in table.decode().splitlines())
    return " ".join(row[0] for row in rows if int(row[2]) not in REGULAR_IDS)
