"""The format-independent model of a software bill of materials (SBOM)."""

from __future__ import annotations

import enum
from collections.abc import Mapping
from dataclasses import dataclass, field

OWN_PURL = "pkg:deb/vendor/"
"""The start of the purl of a brand's .deb file, or of a package from its own archive."""


class Role(enum.Enum):
    """The role of a component in the release."""

    DISTRIBUTION = "distribution"
    """The distribution that the packages come from. Scanners look up vulnerabilities by it."""
    PACKAGE = "package"
    """A Debian package whose files are in the image."""
    STATIC = "static"
    """A source package whose code is linked or copied into a package (Debian's Built-Using)."""
    WHEEL = "wheel"
    """A Python package whose files, or whose runtime library, are in the image."""
    KERNEL = "kernel"
    """The image's kernel, compiled from Debian's source package."""
    OWN = "own"
    """Files from this repository, of either the base or the brand."""
    IMAGE = "image"
    """A container image that the release carries, or that a Containerfile was built on."""
    TOOL = "tool"
    """A Python package that was used to build, test or cut the release, and is not part of it."""


@dataclass(frozen=True, slots=True, order=True)
class File:
    """A file in the image. `path` has no leading slash."""

    path: str
    sha256: str
    sha1: str


@dataclass(frozen=True, slots=True)
class Component:
    """A package or other component of a release.

    Attributes:
        purl: the package URL by which scanners identify it, or empty.
        licence: an SPDX expression, or empty if the licence is unknown.
        hashes: the SHA-256 digests of the download. There are several if the lock lists wheels for
            several platforms.
        depends: the names of the components that this one depends on.
        source: the source package and its version, by which distributions track vulnerabilities.
        links: the name and version of each source package whose code this one contains.
        copyright: the copyright statements, one on each line.
    """

    name: str
    version: str
    role: Role
    purl: str = ""
    licence: str = ""
    supplier: str = ""
    homepage: str = ""
    summary: str = ""
    hashes: tuple[str, ...] = ()
    files: tuple[File, ...] = ()
    depends: tuple[str, ...] = ()
    source: tuple[str, str] | None = None
    links: tuple[tuple[str, str], ...] = ()
    copyright: str = ""

    @property
    def is_python(self) -> bool:
        """Whether this is a package from a Python lock, whose `hashes` are those of its wheels."""
        return self.role in (Role.WHEEL, Role.TOOL)


@dataclass(frozen=True, slots=True)
class Bom:
    """The SBOM of a release.

    `created` is a Unix timestamp. `texts` maps each LicenseRef in use to its licence text.
    """

    id: str
    name: str
    version: str
    vendor: str
    home: str
    created: int
    components: tuple[Component, ...]
    texts: Mapping[str, str] = field(default_factory=dict)

    def named(self) -> Mapping[str, Component]:
        """Return the components that can be dependencies, by name."""
        return {c.name: c for c in self.components if c.role not in (Role.TOOL, Role.STATIC)}

    def linked(self) -> Mapping[tuple[str, str], Component]:
        """Return the components that `links` can name, by source package and version.

        If the kernel and a statically linked component have the same source, the latter is
        returned.
        """
        return {
            c.source: c
            for role in (Role.KERNEL, Role.STATIC)
            for c in self.components
            if c.role is role and c.source
        }
