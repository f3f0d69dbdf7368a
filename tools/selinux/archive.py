"""SELinux labels as extended attributes, which mkfs.erofs reads from a tar archive."""

from __future__ import annotations

from tools.selinux import labels

XATTR = "security.selinux"


def xattr(file_type: str) -> tuple[str, bytes]:
    """Return the extended attribute that holds a label. The kernel ends the value with a NUL."""
    return XATTR, labels.context(file_type).encode() + b"\0"
