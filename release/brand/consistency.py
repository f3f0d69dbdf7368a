"""Consistency checks between a brand's brand.toml, BUILD file, lock file and overlay."""

from __future__ import annotations

import json
import re
from pathlib import Path

from release.brand.packages import CONTAINERFILE, FILE, lock_is_stale
from release.modules import targets as modules
from tools.brand import Brand

_FRAGMENTS = "kernel.d"
_EXTENSIONS = "extensions"
_IMAGES = "images"
_SUFFIX = ".config"


def find_inconsistencies(root: Path, brand: Brand) -> list[str]:
    """Return one message for each item that the build would silently omit or add.

    Raises:
        LockError: the brand's lock file or the package list under `root` cannot be read.
    """
    try:
        text = (brand.directory / "BUILD").read_text("utf-8", "replace")
    except FileNotFoundError:
        return ["BUILD is missing, so the brand has no build targets"]
    return [
        *_check_packages(root, brand, built="packages=True" in text),
        *_check_kernel(brand, built="kernel=True" in text),
        *_check_extensions(brand, text),
        *_check_containers(brand, text),
        *_check_listed(brand, text, "flavors", brand.flavors),
        *_check_listed(brand, text, "architectures", brand.architectures),
        *modules.inconsistencies(brand, text),
        *_check_architectures(brand),
        *_check_symlinks(brand),
    ]


def _check_packages(root: Path, brand: Brand, *, built: bool) -> list[str]:
    if brand.packages and not built:
        return [
            "brand.toml has packages, but BUILD does not set packages=True: "
            f"./strake brand lock {brand.directory.name}"
        ]
    if built and lock_is_stale(root, brand):
        return [f"{FILE} does not match brand.toml: ./strake brand lock {brand.directory.name}"]
    return []


def _check_kernel(brand: Brand, *, built: bool) -> list[str]:
    """Report kernel config fragments that are listed but not built, or built but not listed."""
    listed = set(brand.kernel_fragments)
    present = set((brand.directory / _FRAGMENTS).glob(f"*{_SUFFIX}"))
    problems = []
    if listed and not built:
        problems.append("brand.toml has kernel_fragments, but BUILD does not set kernel=True")
    if built and not listed:
        problems.append("BUILD sets kernel=True, but brand.toml has no kernel_fragments")
    for path in sorted(listed - present):
        where = path.relative_to(brand.directory)
        problems.append(f"{where} is listed, but only {_FRAGMENTS}/*{_SUFFIX} files are built")
    for path in sorted(present - listed):
        where = path.relative_to(brand.directory)
        problems.append(f"{where} exists, but is not listed in kernel_fragments of brand.toml")
    return problems


def _check_extensions(brand: Brand, build_file: str) -> list[str]:
    """Report system extensions on which brand.toml, BUILD and the directory disagree."""
    argument = re.search(r"^[^#\n]*\bextensions\s*=\s*[\[(]([^\])]*)", build_file, re.MULTILINE)
    built = set(re.findall(r"[\w-]+", argument[1])) if argument else set()
    listed = set(brand.extensions)
    present = {path.parent.name for path in brand.directory.glob(f"{_EXTENSIONS}/*/overlay")}
    problems = []
    if built != listed:
        wanted = json.dumps(brand.extensions)
        problems.append(f"brand.toml and BUILD list different extensions: set extensions={wanted}")
    for name in sorted(listed - present):
        problems.append(f"the extension {name} is listed, but has no {_EXTENSIONS}/{name}/overlay")
    for name in sorted(present - listed):
        problems.append(
            f"{_EXTENSIONS}/{name} exists, but is not listed in extensions of brand.toml"
        )
    return problems


def _check_containers(brand: Brand, build_file: str) -> list[str]:
    """Report a Containerfile or an image on which brand.toml, BUILD and the directory disagree."""
    code = re.sub(r"#.*", "", build_file)
    remedy = f"./strake brand lock {brand.directory.name}"
    problems = []
    exists = (brand.directory / CONTAINERFILE).exists()
    if exists and "containerfile=True" not in code:
        problems.append(
            f"{CONTAINERFILE} exists, but BUILD does not set containerfile=True: {remedy}"
        )
    if not exists and "containerfile=True" in code:
        problems.append(f"BUILD sets containerfile=True, but there is no {CONTAINERFILE}: {remedy}")
    if not exists and (brand.directory / "Dockerfile").exists():
        problems.append(f"Dockerfile is not built: rename it to {CONTAINERFILE}")
    argument = re.search(r"\bimages\s*=\s*[\[(]([^\])]*)", code)
    built = re.findall(r"[\w/.:-]+", argument[1]) if argument else []
    listed = {each.name for each in brand.images}
    if {each.rpartition(":")[2] for each in built} != listed:
        problems.append(f"brand.toml and BUILD list different container images: {remedy}")
    files = (brand.directory.glob(f"{_IMAGES}/*/{name}") for name in (CONTAINERFILE, "Dockerfile"))
    present = {path.parent.name for found in files for path in found}
    own_targets = {each.rpartition(":")[2] for each in built if ":" in each}
    for name in sorted(listed - present - own_targets):
        problems.append(f"the image {name} is listed, but has no {_IMAGES}/{name}/{CONTAINERFILE}")
    for name in sorted(present - listed):
        problems.append(
            f"{_IMAGES}/{name} exists, but brand.toml has no [[container_image]] for it"
        )
    return problems


def _check_listed(brand: Brand, build_file: str, key: str, listed: tuple[str, ...]) -> list[str]:
    argument = re.search(rf"\b{key}\s*=\s*[\[(]([^\])]*)", re.sub(r"#.*", "", build_file))
    built = set(re.findall(r"\w+", argument[1] if argument else ""))
    # The targets of the default brand are not in its directory.
    if built == set(listed) or "brand_image(" not in build_file:
        return []
    remedy = f"./strake brand lock {brand.directory.name}"
    return [f"brand.toml and BUILD list different {key}: {remedy}"]


def _check_architectures(brand: Brand) -> list[str]:
    """Report what is built only for x86-64, and would be missing from another architecture."""
    only_x86 = [CONTAINERFILE] if (brand.directory / CONTAINERFILE).exists() else []
    only_x86 += [f"the container image {each.name}" for each in brand.images]
    return [
        f"{what} is built only for x86-64: remove it, or remove {name} from architectures"
        for name in brand.architectures
        for what in only_x86
    ]


def _check_symlinks(brand: Brand) -> list[str]:
    """Report symlinks in the overlay: the build copies their targets and drops dangling links."""
    paths = list(brand.directory.glob(f"{_EXTENSIONS}/**/*"))
    paths += brand.overlay.rglob("*") if brand.overlay else ()
    found = sorted(path.relative_to(brand.directory) for path in paths if path.is_symlink())
    return [
        f"{path} is a symlink, which overlays do not support; "
        "mask a unit with an empty file, and enable a unit with a preset"
        for path in found
    ]
