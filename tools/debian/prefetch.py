"""Before a test run, download the packages that only Debian's snapshot archive still has.

The tests themselves run with the snapshot archive turned off, and find these packages in the store.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping
from pathlib import Path

from tools.debian import fetch, mirrors, settings, source_order
from tools.debian.lock import LockedPackage
from tools.debian.store import blob_path
from tools.debian.transport import Transport


def from_snapshot(
    packages: Iterable[LockedPackage],
    store: Path,
    progress: fetch.ProgressCallback | None = None,
    env: Mapping[str, str] = os.environ,
) -> None:
    """Download the packages that neither the store nor a mirror has.

    Nothing is downloaded if the user's settings rule out the snapshot archive.

    Raises:
        DebianError: a server is unreachable, a setting is malformed, or the store is not writable.
    """
    if settings.snapshot_archive(store, env) == source_order.OFF:
        return
    choice = mirrors.choose(store, env)
    if not choice.snapshot:
        return
    transport = Transport(settings.network(store, env))
    by_hash = {package.sha256: package for package in packages}  # Locks share many packages.
    uncached = [package for sha, package in by_hash.items() if not blob_path(store, sha).exists()]
    fetch.fetch_available(
        fetch.not_on_mirrors(uncached, mirrors.choose_preferred(store, env), transport),
        lambda package: blob_path(store, package.sha256),
        lambda: (choice, transport),
        progress,
    )
