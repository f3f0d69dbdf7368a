"""What the host's file systems can do."""

from __future__ import annotations

from services.lib import proc

_WITHOUT_ID_MAPPING = frozenset({"overlayfs", "nfs", "cifs", "smb2", "fuse", "fuseblk", "v9fs"})


def can_map_ids(path: str) -> bool:
    """Return whether a path can be the source of an ID-mapped mount."""
    kind = proc.run(["stat", "--file-system", "--format=%T", path]).text.strip()
    return kind not in _WITHOUT_ID_MAPPING
