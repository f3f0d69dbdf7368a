"""Find out which of a brand's kernel modules a cut has to sign."""

import json
from collections.abc import Callable, Sequence
from pathlib import Path

from release.contents.artifacts import BRANDS, ArtifactSpec
from release.errors import ReleaseError
from tools.brand import Brand
from tools.image import module_bundle

Build = Callable[[Sequence[str]], None]


def unsigned(root: Path, brand: Brand, build: Build) -> dict[str, bytes]:
    """Build the modules. Return the SHA-256 digest of each that lacks a signature, by its path.

    Raises:
        BuildError: a module does not build.
    """
    if not brand.kernel_modules:
        return {}
    # This build output is not published, so it has no name and no kind.
    facts = ArtifactSpec(
        f"{BRANDS / brand.directory.name}:{module_bundle.INPUT}", module_bundle.FACTS, "", ""
    )
    build((facts.address,))
    listed = json.loads(facts.path(root).read_bytes())["unsigned"]
    return {path: bytes.fromhex(digest) for path, digest in listed.items()}


def require_signed(root: Path, brand: Brand, build: Build) -> None:
    """Build the modules with their new signatures. Raises ReleaseError if one does not fit."""
    for path in unsigned(root, brand, build):
        raise ReleaseError(
            f"/{path} has changed since it was signed, so its build is not reproducible",
            "remove random or host-specific data from the module's build",
        )
