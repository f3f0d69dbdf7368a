"""Determine how many bytes a machine downloads to update from one release to another."""

import hashlib
from collections.abc import Iterator
from pathlib import Path

from release.publishing.diff.load import ReleaseContents
from release.publishing.diff.model import DownloadSize
from release.repository.bucket import local_file
from services.lib.trust.fetch import open_file

_BLOCK = 4096
_READ_SIZE = 256 * _BLOCK


def download_size(before: ReleaseContents, after: ReleaseContents) -> DownloadSize | None:
    """Return the size of the published delta, or an estimate if there is no delta.

    Without a delta, a machine downloads the whole UKI and those blocks of the new root slot that
    the old slot lacks. Return None if a root slot is not available.
    """
    old = before.payload
    new = after.payload
    if old is None or new is None:
        return None
    if old.version in after.deltas:
        return DownloadSize(after.deltas[old.version], published=True)
    try:
        known = set(_blocks(old.slot))
        missing = sum(digest not in known for digest in _blocks(new.slot))
        return DownloadSize(missing * _BLOCK + new.uki.stat().st_size, published=False)
    except OSError:
        return None  # A release directory may contain only the JSON artifacts.


def _blocks(slot: Path) -> Iterator[bytes]:
    with open_file(local_file(slot)) as file:
        while data := file.read(_READ_SIZE):
            for start in range(0, len(data), _BLOCK):
                yield hashlib.sha256(data[start : start + _BLOCK]).digest()
