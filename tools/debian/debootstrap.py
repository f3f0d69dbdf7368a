"""The URLs of Debian's public mirrors, as Debian's own bootstrap tool has them.

No file of this project names a mirror. The locked `debootstrap` package does: its program has the
default mirror, and its script for a discontinued release has the archive of old releases.

The package itself is downloaded from a mirror that the host has configured, or else from Debian's
snapshot archive. After that, the package stays in the local cache of Debian packages.
"""

from __future__ import annotations

from pathlib import Path

from tools.debian import lock, source_order
from tools.debian.deb import Deb
from tools.debian.errors import DebError

LOCK = Path(__file__).resolve().parents[2] / "3rdparty/debian/debootstrap.lock"


def package() -> lock.LockedPackage:
    """Return the locked package. Raises LockError."""
    (locked,) = lock.load(LOCK).packages
    return locked


def mirrors(deb: Path) -> list[source_order.DebianMirror]:
    """Return the default mirror and the archive of old releases. Raises DebError."""
    try:
        with Deb(deb).data() as tar:
            return source_order.public_mirrors(tar)
    except ValueError as error:
        raise DebError(str(error)) from error
