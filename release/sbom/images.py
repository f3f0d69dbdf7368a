"""SBOM components for a brand's Containerfile, its carried images, and their pinned bases.

tree.json gives each file of the root file system an *origin*: `LAYER_ORIGIN` if the Containerfile
added it, or `IMAGE_ORIGIN` and a name if it belongs to a carried image. For each such origin, the
root file system `archive` has a JSON file of facts. They include its digest and its *bases*, the
images that it was built on, as REPOSITORY@DIGEST.
"""

from __future__ import annotations

import json
import tarfile
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any
from urllib.parse import quote

from release.sbom.model import Component, File, Role
from tools.brand import Brand
from tools.image.rootfs.additions import FACTS, IMAGE_ORIGIN, IMAGES, LAYER_FACTS, LAYER_ORIGIN


def origins(tree: Iterable[Mapping[str, Any]]) -> set[str]:
    """Return the origins in tree.json that are a Containerfile or a carried image."""
    return {row["origin"] for row in tree if row["origin"].startswith((LAYER_ORIGIN, IMAGE_ORIGIN))}


def components(
    brand: Brand, found: Iterable[str], archive: Path, files: Mapping[str, tuple[File, ...]]
) -> Iterator[Component]:
    """Yield a component for each of the origins `found`, and for each of their bases."""
    bases: set[str] = set()
    for origin in sorted(found):
        is_layer = origin == LAYER_ORIGIN
        path = LAYER_FACTS if is_layer else f"{IMAGES}/{origin.removeprefix(IMAGE_ORIGIN)}/{FACTS}"
        with tarfile.open(archive) as tar:
            stream = tar.extractfile(path)
            assert stream is not None
            facts = json.load(stream)
        bases.update(facts["bases"])
        if is_layer:
            own = Component(f"{brand.id}-containerfile", facts["digest"], Role.OWN)
            own = replace(own, supplier=brand.vendor, hashes=_hashes(facts["digest"]))
        else:
            own = carried_image(facts, brand.vendor)
        yield replace(own, files=files.get(origin, ()), depends=tuple(facts["bases"]))
    for base in sorted(bases):
        repository, _, digest = base.partition("@")
        yield Component(base, digest, Role.IMAGE, _purl(repository, digest), hashes=_hashes(digest))


def carried_image(facts: Mapping[str, Any], vendor: str) -> Component:
    """Return the component of a carried image, from its image.json."""
    tag = facts["tag"]
    digest = facts["digest"]
    purl = _purl(tag.rpartition(":")[0], digest)
    return Component(tag, digest, Role.IMAGE, purl, supplier=vendor, hashes=_hashes(digest))


def _hashes(digest: str) -> tuple[str]:
    return (digest.removeprefix("sha256:"),)


def _purl(repository: str, digest: str) -> str:
    name = repository.rpartition("/")[2]
    return f"pkg:oci/{name}@{quote(digest, safe='')}?repository_url={quote(repository, safe='')}"
