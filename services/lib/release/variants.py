"""The variants of a release: its bootable systems, each one flavor for one architecture.

    variant    architecture  flavor   target       kind        file
    default    x86-64        default  `uki`        `uki`       `ID_VERSION.efi`
    metal      x86-64        metal    `metal-uki`  `metal-uki` `ID_VERSION-metal.efi`
    arm64      arm64         metal    `arm64-uki`  `uki-arm64` `ID_VERSION-arm64.efi`

The table shows how each variant names its UKI: as a build target, as a *kind* of artifact in a
release, and as a file. A target's *role* says what it builds, such as `uki` or `tree`.

In a kind and in a file's stem, an architecture comes last. Programs that know only x86-64 would
take a kind `arm64-slot` for a flavor of x86-64, and they find files by the ends of their names.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from services.lib.release import architectures, flavors
from services.lib.release.architectures import Architecture


class Variant(NamedTuple):
    """One flavor for one architecture."""

    architecture: Architecture
    flavor: str

    def __str__(self) -> str:
        return self.name

    @property
    def is_x86(self) -> bool:
        """Whether it is for the default architecture, the only one with several flavors."""
        return self.architecture == architectures.DEFAULT

    @property
    def name(self) -> str:
        """The flavor on x86-64, and otherwise the architecture."""
        return self.flavor if self.is_x86 else self.architecture.name

    @property
    def label(self) -> str:
        """Its name for people, which is `lean` for the variant `default`."""
        return flavors.label(self.name)

    @property
    def title(self) -> str:
        """The words for it in a message, such as `metal flavor` or `arm64 architecture`."""
        return f"{self.label} {'flavor' if self.is_x86 else 'architecture'}"

    @property
    def image_role(self) -> str:
        """The role of the build target of its disk image."""
        return "image" if self == LEAN else self.name

    def as_json(self) -> dict[str, str]:
        """Return the fields that name it in the output of a command."""
        return {"flavor": self.flavor, "architecture": self.architecture.name}

    def role(self, role: str) -> str:
        """Return its name for the role of a build target, such as `arm64-tree`."""
        return flavors.qualified(role, self.name)

    def kind(self, kind: str) -> str:
        """Return its name for a kind of artifact, such as `metal-slot` or `slot-arm64`."""
        return flavors.qualified(kind, self.flavor) if self.is_x86 else f"{kind}-{self.name}"

    def suffixed(self, stem: str) -> str:
        """Return its form of the stem of a file name, such as `324.0.0-arm64` for a version."""
        return flavors.suffixed(stem, self.name)

    def file_name(self, name: str, version: str) -> str:
        """Return its architecture's name for an x86-64 file of a release, or the end of that name.

        On arm64, `os_1.0.0-metal.root` is `os_1.0.0-arm64.root`, and `-toolbox.tar` is
        `-toolbox-arm64.tar`.
        """
        if self.is_x86:
            return name
        head, found, tail = name.rpartition(version)
        stem, dot, extension = tail.partition(".")
        stem = stem.removesuffix(f"-{self.flavor}").removesuffix(f"-{self.name}")
        return f"{head}{found}{self.suffixed(stem)}{dot}{extension}"

    @property
    def base(self) -> Variant:
        """The variant that has what the flavors of its architecture share, such as extensions."""
        return LEAN if self.is_x86 else self


LEAN = Variant(architectures.X86_64, flavors.LEAN)
METAL = Variant(architectures.X86_64, flavors.METAL)
ARM64 = Variant(architectures.ARM64, flavors.METAL)
ALL = (LEAN, METAL, ARM64)


def of(architecture: Architecture, flavor: str = flavors.LEAN) -> Variant:
    """Return a flavor's variant on x86-64, or the only variant of another architecture."""
    is_x86 = architecture == architectures.DEFAULT
    return Variant(architecture, flavor if is_x86 else flavors.METAL)


def named(name: str) -> Variant:
    """Return the variant with this `Variant.name`."""
    return next((each for each in ALL if each.name == name), Variant(architectures.DEFAULT, name))


def listed(x86_flavors: Iterable[str], more_architectures: Iterable[str]) -> tuple[Variant, ...]:
    """Return the variants of these flavors for x86-64, and those of further architectures."""
    return (
        *(of(architectures.DEFAULT, flavor) for flavor in x86_flavors),
        *(of(architectures.named(name)) for name in more_architectures),
    )


def architecture_of_kind(kind: str) -> Architecture:
    """Return the architecture of an artifact. One that all of them share counts as x86-64."""
    others = (each for each in architectures.ALL if kind.endswith(f"-{each.name}"))
    return next(others, architectures.DEFAULT)


def plain_kind(kind: str) -> str:
    """Return the kind of an artifact without its architecture, such as `slot` for `slot-arm64`."""
    return kind.removesuffix(f"-{architecture_of_kind(kind)}")


def running(root: Path = Path("/")) -> Variant:
    """Return the variant of this machine."""
    return of(architectures.running(), flavors.running(root))
