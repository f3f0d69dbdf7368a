"""A mirror's verified indices at one moment, and the lookups and downloads that go with them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path

from tools.debian import archive, deb822, fetch, origins
from tools.debian.archive import SuiteIndex
from tools.debian.deb import Deb
from tools.debian.errors import PackageError
from tools.debian.lock import LockedPackage
from tools.debian.mirrors import MirrorSelection
from tools.debian.resolve import Candidates
from tools.debian.source_order import DebianMirror
from tools.debian.store import blob_path
from tools.debian.transport import Transport

_OTHER_COMPONENTS = ("contrib", "non-free")
"""Where Debian keeps ZFS, NVIDIA's drivers and other software that the base does without."""


@dataclass(frozen=True)
class Catalogue:
    """The indices of a package list's suites. `commands.open_catalogue` creates one.

    Attributes:
        mirror: the mirror that the indices came from.
        downloads: the mirrors to try for files, which include `mirror`.
        apt_get: the command that runs apt-get.
        fetch_indices: fetches and verifies the same suites for an architecture.
    """

    indices: tuple[SuiteIndex, ...]
    mirror: DebianMirror
    downloads: MirrorSelection
    transport: Transport
    store: Path
    apt_get: Sequence[str]
    note: Callable[[str], None]
    progress: fetch.ProgressCallback | None
    fetch_indices: Callable[[str], tuple[SuiteIndex, ...]]
    gpgv: Sequence[str] = ("gpgv",)

    @property
    def architecture(self) -> str:
        """Debian's name for the architecture of the indices."""
        return self.indices[0].architecture

    def for_architecture(self, architecture: str) -> Catalogue:
        """Return the same mirror's catalogue for an architecture. Raises DebianError."""
        if architecture == self.architecture:
            return self
        if architecture not in self._others:
            self._others[architecture] = replace(self, indices=self.fetch_indices(architecture))
        return self._others[architecture]

    def offering(self, names: Iterable[str]) -> Catalogue:
        """Return the catalogue with all components, if this one lacks one of the packages."""
        return self if all(map(self.newest, names)) else self.with_all_components

    @cached_property
    def with_all_components(self) -> Catalogue:
        """The catalogue with contrib and non-free. Raises DebianError."""
        access = (self.mirror, self.transport, self.store)
        indices = (
            archive.with_components(index, _OTHER_COMPONENTS, *access) for index in self.indices
        )
        return replace(self, indices=tuple(indices))

    @cached_property
    def _others(self) -> dict[str, Catalogue]:
        """The catalogues of other architectures that have been fetched so far."""
        return {}

    @cached_property
    def candidates(self) -> Candidates:
        """All versions of all packages in the indices."""
        return Candidates(self.indices)

    def fetch_available(self, packages: Iterable[LockedPackage]) -> Mapping[str, str]:
        """Download files into the store. Return why a file is unavailable, by its hash."""
        return fetch.fetch_available(
            packages,
            lambda package: blob_path(self.store, package.sha256),
            lambda: (self.downloads, self.transport),
            self.progress,
        )

    def newest(self, name: str) -> deb822.Stanza | None:
        """Return the fields of a package's newest version, or None if no index lists it."""
        return next((candidate.fields for candidate in self.candidates.versions_of(name)), None)

    def controls(self, packages: Iterable[LockedPackage]) -> dict[LockedPackage, deb822.Stanza]:
        """Return the control fields of packages, from an index or else from the package itself.

        Raises:
            PackageError: a package is in no index, and its file is unavailable.
        """
        wanted = list(packages)
        available = self.available_controls(wanted)
        gone = [
            f"{package.name} {package.version}" for package in wanted if package not in available
        ]
        if gone:
            raise PackageError(
                f"neither the mirror nor the cache has {', '.join(gone)}",
                "set STRAKE_MIRROR to .packages in a release repository, or update these too",
            )
        return available

    def available_controls(
        self, packages: Iterable[LockedPackage]
    ) -> dict[LockedPackage, deb822.Stanza]:
        """Like `controls`, but omit the packages that are unavailable."""
        in_indices = {package: self._listed(package) for package in packages}
        absent = self.fetch_available(
            package for package, fields in in_indices.items() if fields is None
        )
        return {
            package: fields or Deb(blob_path(self.store, package.sha256)).control()
            for package, fields in in_indices.items()
            if package.sha256 not in absent
        }

    def assumed_controls(self, packages: Sequence[LockedPackage]) -> dict[str, deb822.Stanza]:
        """Return the control fields of packages by name, with a guess for each unavailable package.

        A locked version may be in no index, with its file gone from the mirrors. It then gets only
        the fields `package`, `version` and `source`. Its source package is assumed to be that of
        the package's newest version, or else to have the package's own name.
        """
        available = self.available_controls(packages)

        def assumed(package: LockedPackage) -> deb822.Stanza:
            newest = self.newest(package.name)
            source = origins.source(newest).name if newest else package.name
            return {"package": package.name, "version": package.version, "source": source}

        return {package.name: available.get(package) or assumed(package) for package in packages}

    def _listed(self, package: LockedPackage) -> deb822.Stanza | None:
        """Return the fields with which an index lists this very file, or None if none does."""
        listed = (candidate.fields for candidate in self.candidates.versions_of(package.name))
        return next((fields for fields in listed if fields.get("sha256") == package.sha256), None)
