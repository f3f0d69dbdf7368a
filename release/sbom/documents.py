"""Put an SBOM together, and write it in both formats."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from pathlib import Path

from release.sbom import cyclonedx, spdx
from release.sbom.model import Bom, Component
from services.lib.release import architectures
from services.lib.release.architectures import Architecture
from services.lib.release.version import Version
from tools.brand import Brand

OWN_LICENCE = "Apache-2.0"
"""The licence of this repository, as in its LICENSE file."""


def bom(
    brand: Brand,
    version: Version,
    epoch: int,
    components: Iterable[Component],
    texts: Mapping[str, str],
) -> Bom:
    """Return the SBOM of a brand's release."""
    name = brand.pretty_name(version)
    home = brand.urls.home
    return Bom(brand.id, name, str(version), brand.vendor, home, epoch, tuple(components), texts)


def of_architecture(document: Bom, architecture: Architecture) -> Bom:
    """Return an SBOM under the name of its architecture. That for x86-64 has the release's name."""
    if architecture == architectures.DEFAULT:
        return document
    return of_part(document, architecture.name, architecture.name)


def of_part(whole: Bom, name: str, title: str) -> Bom:
    """Return an SBOM under the name of one part of the release, such as an extension."""
    return replace(whole, id=f"{whole.id}-{name}", name=f"{whole.name}, {title}")


def write(document: Bom, directory: Path, stem: str) -> None:
    """Write STEM.spdx.json and STEM.cdx.json."""
    (directory / f"{stem}.spdx.json").write_text(spdx.render(document), "utf-8")
    (directory / f"{stem}.cdx.json").write_text(cyclonedx.render(document), "utf-8")
