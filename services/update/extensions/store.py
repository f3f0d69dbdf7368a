"""The published extensions on this machine, in a directory for each release.

    VERSION/NAME.raw       the complete image
    VERSION/NAME.sha256    its digest, once it has been compared with the signed metadata
    VERSION/NAME.absent    a note that the release does not publish this extension
    VERSION/NAME.*.part    an interrupted download
    VERSION/selects        a note that the release loads its extensions from this store at boot
    VERSION/selection      the cache of /usr/lib/strake/select-extensions

Releases up to 359 do not know this store, and load what systemd finds in /var/lib/extensions. If
the other slot may hold such a release, a rollback must still find its extensions. So a *fallback
link*, such as /var/lib/extensions/docker.raw, leads to that release's build in the store. A newer
release creates /run/extensions/docker.raw for its own build, which takes precedence.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from services.lib import files
from services.lib.release.version import Version, VersionError, parse_version
from services.lib.runtime import locks
from services.update.extensions.host import ExtensionHost

STORE = "/var/lib/strake/extensions"
_FALLBACK = "/var/lib/extensions"
_SELECTS = "selects"


class ExtensionStore(NamedTuple):
    """The directory of downloaded extensions. Methods that change it raise OSError."""

    host: ExtensionHost

    @property
    def top(self) -> Path:
        """The directory itself."""
        return self.host.path(STORE)

    @contextmanager
    def locked(self) -> Iterator[None]:
        """Wait for exclusive access. Take this lock before opening a TUF session."""
        self.top.mkdir(parents=True, exist_ok=True)
        with locks.held(self.top):
            yield

    def file(self, version: Version, name: str, suffix: str = "raw") -> Path:
        """Return the path of an extension's image, or of another of its files."""
        return self.top / str(version) / f"{name}.{suffix}"

    def has(self, version: Version, name: str, suffix: str = "raw") -> bool:
        """Return whether an extension's image, or another of its files, exists."""
        return self.file(version, name, suffix).exists()

    def versions(self, name: str | None = None) -> list[Version]:
        """Return the releases that have a directory, oldest first.

        With `name`, return only those that have a build of that extension.
        """
        found = []
        for path in self.top.glob("*.*.*"):
            with suppress(VersionError):
                found.append(parse_version(path.name))
        return sorted(version for version in found if name is None or self.has(version, name))

    def create(self, version: Version) -> None:
        """Create a release's directory, durably and readable for everyone."""
        directory = self.top / str(version)
        if not directory.is_dir():
            directory.mkdir(parents=True)
            directory.chmod(0o755)
            files.sync_directory(self.top)

    def note(self, version: Version, name: str, suffix: str, text: str = "") -> None:
        """Write one of the small files that describe an extension."""
        self.create(version)
        files.write(self.file(version, name, suffix), text.encode(), mode=0o644)

    def note_selects(self, running: Version) -> None:
        """Record that the running release needs no fallback links."""
        self.create(running)
        (self.top / str(running) / _SELECTS).touch()

    def selects(self, version: Version) -> bool:
        """Return whether a release is known to load its extensions from this store."""
        return (self.top / str(version) / _SELECTS).exists()

    def put(self, source: Path, version: Version, name: str, *, copy: bool = False) -> None:
        """Make a file the image of an extension. Without `copy`, use a hard link if possible."""
        self.create(version)
        part = self.file(version, name, "copy.part")
        part.unlink(missing_ok=True)
        try:
            if copy or not files.link(source, part):
                shutil.copyfile(source, part)
            self.commit(part, version, name)
        finally:
            part.unlink(missing_ok=True)

    def commit(self, part: Path, version: Version, name: str) -> None:
        """Sync a complete file, and rename it to the image of an extension."""
        with part.open("rb") as file:
            os.fsync(file.fileno())
        self.file(version, name, "sha256").unlink(missing_ok=True)
        part.replace(self.file(version, name))
        files.sync_directory(part.parent)

    def owns(self, path: Path) -> bool:
        """Return whether a directory entry is a link into this store."""
        return path.is_symlink() and path.readlink().is_relative_to(self.top)

    def fallback_link(self, name: str) -> Path:
        """Return the path of an extension's fallback link."""
        return self.host.path(_FALLBACK) / f"{name}.raw"

    def link_fallback(self, name: str, version: Version) -> None:
        """Create or replace a fallback link, atomically."""
        link = self.fallback_link(name)
        link.parent.mkdir(parents=True, exist_ok=True)
        new = link.with_name(f".{name}.new")
        new.unlink(missing_ok=True)
        new.symlink_to(self.file(version, name))
        new.replace(link)
        files.sync_directory(link.parent)

    def link_fallbacks(self, names: Collection[str], running: Version, other: Version) -> None:
        """Create or remove the fallback links of the extensions `names`.

        `other` is the release in the other slot. It needs the links if it is older than the running
        release, and is not known to use this store. A file or link that the owner has put in the
        place of a fallback link is left alone.
        """
        needed = other < running and not self.selects(other)
        for name in names:
            link = self.fallback_link(name)
            if os.path.lexists(link) and not self.owns(link):
                continue
            if not (needed and self.has(other, name)):
                link.unlink(missing_ok=True)
            elif not link.is_symlink() or link.readlink() != self.file(other, name):
                self.link_fallback(name, other)

    def retain_names(self, names: Collection[str]) -> None:
        """Delete the files and fallback links of every extension that is not in `names`."""
        for link in self.host.path(_FALLBACK).glob("*.raw"):
            if self.owns(link) and link.stem not in names:
                link.unlink()
        for version in self.versions():
            for path in (self.top / str(version)).glob("*.*"):
                # The files of docker are named like docker.raw, docker.sha256 and docker.raw.part.
                if path.name.removesuffix(".part").rpartition(".")[0] not in names:
                    path.unlink()

    def retain_versions(self, versions: Collection[Version | None]) -> None:
        """Delete the files of every release that is not in `versions`, and the links to them."""
        for version in set(self.versions()) - set(versions):
            shutil.rmtree(self.top / str(version))
        for link in self.host.path(_FALLBACK).glob("*.raw"):
            if self.owns(link) and not link.exists():
                link.unlink()
