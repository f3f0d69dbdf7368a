"""Whether a brand's targets build what its brand.toml and its overlay ask for."""

from __future__ import annotations

from pathlib import Path

from release.brand.packages import FILE, lock_is_stale
from tools.brand import Brand

_FRAGMENTS = "kernel.d"
_SUFFIX = ".config"


def disagreements(root: Path, brand: Brand) -> list[str]:
    """What the build would leave out, or add, without a word, one line each.

    Raises:
        LockError: its packages, or those of the tree at `root`, cannot be read.
    """
    try:
        text = (brand.directory / "BUILD").read_text("utf-8", "replace")
    except FileNotFoundError:
        return ["BUILD is missing, without which nothing of the brand is built"]
    return [
        *_packages(root, brand, built="packages=True" in text),
        *_kernel(brand, built="kernel=True" in text),
        *_links(brand),
    ]


def _packages(root: Path, brand: Brand, *, built: bool) -> list[str]:
    if brand.packages and not built:
        return [
            "brand.toml has packages, and BUILD does not say packages=True: "
            f"./strake brand lock {brand.directory.name}"
        ]
    if built and lock_is_stale(root, brand):
        return [
            f"{FILE} is not what brand.toml asks for: ./strake brand lock {brand.directory.name}"
        ]
    return []


def _kernel(brand: Brand, *, built: bool) -> list[str]:
    """Fragments that are named and not compiled in, or the other way round."""
    named = set(brand.kernel_fragments)
    there = set((brand.directory / _FRAGMENTS).glob(f"*{_SUFFIX}"))
    found = []
    if named and not built:
        found.append("brand.toml has kernel_fragments, and BUILD does not say kernel=True")
    if built and not named:
        found.append("BUILD says kernel=True, and brand.toml has no kernel_fragments")
    for path in sorted(named - there):
        where = path.relative_to(brand.directory)
        found.append(f"{where} is named, and only {_FRAGMENTS}/*{_SUFFIX} are compiled in")
    for path in sorted(there - named):
        where = path.relative_to(brand.directory)
        found.append(f"{where} is there, and brand.toml does not name it in kernel_fragments")
    return found


def _links(brand: Brand) -> list[str]:
    """Of links the build graph takes the content; those that lead nowhere it leaves out."""
    paths = brand.overlay.rglob("*") if brand.overlay else ()
    found = sorted(path.relative_to(brand.directory) for path in paths if path.is_symlink())
    return [
        f"{path} is a link, and an overlay has none; an empty unit masks, presets enable units"
        for path in found
    ]
