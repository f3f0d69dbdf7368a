"""The machine-readable interface of Debian's snapshot archive, which keeps every published file.

    /mr/binary/NAME/VERSION/binfiles?fileinfo=1    the files of a binary package, by SHA-1
    /mr/package/NAME/VERSION/srcfiles?fileinfo=1   the same for a source package
    /file/SHA1                                     a file

The archive also has trees by date, but a lock does not know a date at which Debian had all of its
packages: a held package may have been deleted before another was added. The responses need no
trust, because a download must match its locked SHA-256.
"""

from __future__ import annotations

import sys
import threading
from urllib.parse import quote

from tools.debian import source_order
from tools.debian.errors import MirrorError
from tools.debian.lock import LockedPackage

NOTICE = "downloading from Debian's snapshot archive, which is slow"
FASTER_HINT = (
    "set STRAKE_DEBIAN_MIRROR to a nearby Debian mirror, and STRAKE_MIRROR to a copy of the"
    " packages that Debian has deleted; STRAKE_DEBIAN_SNAPSHOT=off turns the archive off"
)

_announced = threading.Lock()
"""A flag that only one thread can set: the lock is taken once, and never released."""


def announce() -> None:
    """Tell the user that the archive is in use, unless this process has done so."""
    if _announced.acquire(blocking=False):
        print(f"note: {NOTICE}\nhint: {FASTER_HINT}", file=sys.stderr)


def leave_notice_to_caller() -> None:
    """Silence `announce` in a build step. The build announces the archive once for all steps."""
    _announced.acquire(blocking=False)


def listing_url(base: str, package: LockedPackage) -> str:
    """Return the URL that lists the files of a package's version."""
    version = quote(package.version)
    if package.arch == "source":
        # The entry is one file of a source package, in a directory that has the source's name.
        source = package.pool.split("/")[-2]
        return f"{base}/mr/package/{quote(source)}/{version}/srcfiles?fileinfo=1"
    return f"{base}/mr/binary/{quote(package.name)}/{version}/binfiles?fileinfo=1"


def file_urls(base: str, package: LockedPackage, listing: bytes) -> list[str]:
    """Return the URLs of the listed files that have the package's file name and size.

    Raises:
        MirrorError: the listing is malformed.
    """
    try:
        return source_order.snapshot_urls(base, listing, package.pool, package.size)
    except ValueError as error:
        raise MirrorError(str(error), FASTER_HINT) from error
