"""SELinux labels for the members of a tar archive, as pax headers that mkfs.erofs reads."""

from __future__ import annotations

import tarfile
from pathlib import Path

from tools.selinux import labels

XATTR = "security.selinux"


def xattr(file_type: str) -> tuple[str, bytes]:
    """Return the extended attribute that holds a label. The kernel ends the value with a NUL."""
    return XATTR, labels.context(file_type).encode() + b"\0"


def label(source: Path, target: Path) -> None:
    """Copy the archive of a root file system, and label it by the table that it contains.

    Raises:
        StrakeError: the table is invalid.
    """
    with (
        tarfile.open(source) as plain,
        tarfile.open(target, "w", format=tarfile.PAX_FORMAT) as labelled,
    ):
        table = plain.extractfile(labels.TABLE)
        assert table is not None
        rules = labels.parse(table.read().decode())
        for member in plain:
            # A hard link shares the attributes of the member that holds its content.
            if not member.islnk():
                name, value = xattr(labels.type_of(rules, member.name))
                member.pax_headers = {**member.pax_headers, f"SCHILY.xattr.{name}": value.decode()}
            labelled.addfile(member, plain.extractfile(member) if member.isreg() else None)
