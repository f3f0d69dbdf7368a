"""The URLs of Debian's public mirrors, as Debian's own bootstrap tool has them.

No file of this project names a mirror. The locked `debootstrap` package does: its program has the
default mirror, and its script for a discontinued release has the archive of old releases.

The package itself is downloaded from a mirror that the host has configured, or else from Debian's
snapshot archive. After that, the package stays in the local cache of Debian packages.
build-support/debian_downloads.py reads the URLs from the package in the same way as this module.
"""

from __future__ import annotations

import re
from pathlib import Path

from tools.debian import lock
from tools.debian.deb import Deb
from tools.debian.errors import DebError

LOCK = Path(__file__).resolve().parents[2] / "3rdparty/debian/debootstrap.lock"

_URL_PATTERNS = {
    "./usr/sbin/debootstrap": r'^DEF_MIRROR="(\S+)"',
    "./usr/share/debootstrap/scripts/etch": r"^default_mirror (\S+)",
}
"""The files that name a mirror, in the order in which the mirrors are tried."""


def package() -> lock.LockedPackage:
    """Return the locked package. Raises LockError."""
    (locked,) = lock.load(LOCK).packages
    return locked


def mirror_urls(deb: Path) -> list[str]:
    """Return the URLs of the default mirror and of the archive of old releases.

    Raises:
        DebError: the package is malformed, or no longer has the URLs where they used to be.
    """
    found = {}
    with Deb(deb).data() as tar:
        for member in tar:
            if member.name in _URL_PATTERNS and (file := tar.extractfile(member)):
                text = file.read().decode()
                if match := re.search(_URL_PATTERNS[member.name], text, re.MULTILINE):
                    found[member.name] = match[1]
    if missing := _URL_PATTERNS.keys() - found.keys():
        raise DebError(f"debootstrap names no mirror in {min(missing)}")
    return [found[name] for name in _URL_PATTERNS]
