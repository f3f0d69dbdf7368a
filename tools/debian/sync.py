"""Create or update a local content-addressed mirror of the locked packages.

A build needs only this directory, or a web server that serves it (`STRAKE_MIRROR`). It works
offline, and keeps packages that Debian has since removed. Nothing is deleted, so one directory
serves every release that was ever synced to it. The *store* is the local cache of downloads.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from services.lib.text.sizes import megabytes
from tools.debian import fetch, mirrors, settings
from tools.debian import store as stores
from tools.debian.errors import StoreError
from tools.debian.lock import LockedPackage
from tools.debian.transport import Transport


@dataclass(frozen=True, slots=True)
class SyncResult:
    """The result of a sync.

    The counts are numbers of packages, and `bytes` is their total size. `mended` names the packages
    whose corrupt files were replaced. The field names are the keys of `mirror sync --json`.
    """

    total: int
    kept: int
    copied: int
    fetched: int
    mended: tuple[str, ...]
    bytes: int

    def __add__(self, other: SyncResult) -> SyncResult:
        return SyncResult(
            self.total + other.total,
            self.kept + other.kept,
            self.copied + other.copied,
            self.fetched + other.fetched,
            self.mended + other.mended,
            self.bytes + other.bytes,
        )

    def __str__(self) -> str:
        mended = f", {len(self.mended)} corrupt files replaced" if self.mended else ""
        return (
            f"{self.total} packages, {megabytes(self.bytes, '.0f')}: {self.kept} already present,"
            f" {self.copied} copied, {self.fetched} fetched{mended}"
        )


def sync(
    packages: Iterable[LockedPackage],
    directory: Path,
    store: Path,
    progress: fetch.ProgressCallback | None = None,
    *,
    choice: mirrors.MirrorSelection | None = None,
    env: Mapping[str, str] = os.environ,
) -> SyncResult:
    """Copy or download packages into `directory`, verifying the files that it already has.

    Raises:
        MirrorError: no mirror is configured or reachable.
        PackageError: a package is not on the mirror, or does not match the lock.
        StoreError: the directory cannot be written.
    """
    ordered = sorted(packages, key=lambda package: package.name)
    with stores.as_store_error(directory / "sha256"):
        (directory / "sha256").mkdir(parents=True, exist_ok=True)
    targets = {item.name: directory / stores.content_path(item.sha256) for item in ordered}
    with ThreadPoolExecutor(fetch.WORKERS, "verify") as pool:
        valid = list(pool.map(lambda item: stores.has_package(targets[item.name], item), ordered))
    missing = [item for item, good in zip(ordered, valid, strict=True) if not good]
    damaged = [item for item in missing if targets[item.name].exists()]
    for package in damaged:
        with stores.as_store_error(targets[package.name]):
            targets[package.name].unlink()
    left = [item for item in missing if not _copy(item, store, targets[item.name])]
    if left:
        chosen = choice or mirrors.choose(store, env)
        transport = Transport(settings.network(store, env))
        fetch.fetch_all(left, targets, chosen, transport, progress)
    return SyncResult(
        total=len(ordered),
        kept=len(ordered) - len(missing),
        copied=len(missing) - len(left),
        fetched=len(left),
        mended=tuple(package.name for package in damaged),
        bytes=sum(package.size for package in ordered),
    )


def _copy(package: LockedPackage, store: Path, target: Path) -> bool:
    """Copy a package from the store. Return False if the store has no valid copy."""
    source = stores.blob_path(store, package.sha256)
    if not stores.has_package(source, package):
        return False
    with stores.partial(target, package.sha256) as file:
        try:
            with stores.as_store_error(target), source.open("rb") as content:
                file.truncate(0)
                while data := content.read(stores.CHUNK):
                    file.write(data)
        except StoreError:
            stores.discard(file)
            raise
        stores.publish(file, target)
    return True
