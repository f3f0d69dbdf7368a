"""Lets a check create the example brand in a copy of a vendor's tree, which may already have it."""

import shutil
from pathlib import Path

from release.contents.artifacts import BRANDS, DEFAULT_BRAND


def remove_vendor_brands(copy: Path) -> None:
    """Remove all brands but the default one from a copy of the source tree."""
    for brand in (copy / BRANDS).iterdir():
        if brand.is_symlink():
            brand.unlink()
        elif brand.is_dir() and brand.name != DEFAULT_BRAND:
            shutil.rmtree(brand)
