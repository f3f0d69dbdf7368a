"""Consistency checks between a brand's brand.toml, BUILD file, lock file and overlay.

Pants does not read brand.toml, so a brand's BUILD file repeats some settings as arguments of the
macro `brand_image()`. For example, `packages = ["htop"]` in brand.toml needs `packages=True` in
BUILD, or the image would silently lack htop. Below, `built` is what BUILD says, `listed` is what
brand.toml says, and `present` is what the brand's directory has.
"""

from __future__ import annotations

import ast
import json
import os
import shlex
import stat
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from release.branding.brand.packages import (
    CONTAINERFILE,
    FILE,
    lock_is_stale,
    require_current_format,
)
from release.contents.drivers import targets as modules
from services.config import addresses, ctl
from services.config.desired import Context, Level, Remote
from services.config.read import read
from services.lib.errors import StrakeError
from tools.brand import Brand
from tools.image.rootfs import overlay_rules

_FRAGMENTS = "kernel.d"
_EXTENSIONS = "extensions"
_IMAGES = "images"
_SUFFIX = ".config"


def find_inconsistencies(root: Path, brand: Brand) -> list[str]:
    """Return one message for each item that the build would silently omit or add.

    Raises:
        LockError: the brand's lock file or the package list under `root` cannot be read.
        BrandError: the brand was locked by an earlier base.
    """
    require_current_format(brand)
    try:
        call = _macro_arguments((brand.directory / "BUILD").read_text("utf-8-sig", "replace"))
    except FileNotFoundError:
        return ["BUILD is missing, so the brand has no build targets"]
    except SyntaxError as error:
        return [f"BUILD, line {error.lineno}: {error.msg}"]
    arguments = call or {}
    return [
        *_check_packages(root, brand, built=bool(arguments.get("packages"))),
        *_check_removed(brand, call),
        *_check_kernel(brand, built=bool(arguments.get("kernel"))),
        *_check_extensions(brand, arguments),
        *_check_containers(brand, arguments),
        # The default brand has no call of `brand_image`: its targets are defined elsewhere.
        *(() if call is None else _check_variants(brand, call)),
        *_check_metal_only(brand, call),
        *modules.inconsistencies(brand, arguments),
        *_check_architectures(brand),
        *symlinks(brand),
        *_check_default_config(brand),
    ]


def _macro_arguments(build_file: str) -> dict[str, Any] | None:
    """Return the keyword arguments of the call of `brand_image`, or None if there is no call.

    `debs` is left out, because no check compares it and so it need not be a literal. Raises
    SyntaxError.
    """
    for node in ast.walk(ast.parse(build_file)):
        if isinstance(node, ast.Call) and ast.unparse(node.func) == "brand_image":
            return {
                keyword.arg or "": _value(keyword)
                for keyword in node.keywords
                if keyword.arg != "debs"
            }
    return None


def _value(keyword: ast.keyword) -> object:
    try:
        return ast.literal_eval(keyword.value)
    except ValueError:
        message = f"cannot compare {ast.unparse(keyword)} with brand.toml: write the value out"
        raise SyntaxError(message, ("BUILD", keyword.lineno, None, None)) from None


def _names(arguments: Mapping[str, Any], key: str) -> set[str]:
    value = arguments.get(key)
    return set(map(str, value)) if isinstance(value, list | tuple) else set()


def _check_packages(root: Path, brand: Brand, *, built: bool) -> list[str]:
    if brand.packages and not built:
        return [
            "brand.toml has packages, but BUILD does not set packages=True: "
            f"./strake brand lock {brand.directory.name}"
        ]
    if built and lock_is_stale(root, brand):
        return [f"{FILE} does not match brand.toml: ./strake brand lock {brand.directory.name}"]
    return []


def _check_removed(brand: Brand, call: Mapping[str, Any] | None) -> list[str]:
    if _names(call or {}, "without") == set(brand.removed.parts):
        return []
    remedy = f"./strake brand lock {brand.directory.name}"
    return [f"brand.toml and BUILD remove different parts: {remedy}"]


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


def _check_extensions(brand: Brand, arguments: Mapping[str, Any]) -> list[str]:
    """Report system extensions on which brand.toml, BUILD and the directory disagree."""
    built, listed = _names(arguments, "extensions"), set(brand.extensions)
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


def _check_containers(brand: Brand, arguments: Mapping[str, Any]) -> list[str]:
    """Report a Containerfile or an image on which brand.toml, BUILD and the directory disagree."""
    remedy = f"./strake brand lock {brand.directory.name}"
    problems = []
    exists = (brand.directory / CONTAINERFILE).exists()
    if exists and not arguments.get("containerfile"):
        problems.append(
            f"{CONTAINERFILE} exists, but BUILD does not set containerfile=True: {remedy}"
        )
    if not exists and arguments.get("containerfile"):
        problems.append(f"BUILD sets containerfile=True, but there is no {CONTAINERFILE}: {remedy}")
    if not exists and (brand.directory / "Dockerfile").exists():
        problems.append(f"Dockerfile is not built: rename it to {CONTAINERFILE}")
    # BUILD gives an image as a plain name, "agent", which is built from images/agent, or as the
    # address of a target that the vendor has defined, "path:agent", which needs no such directory.
    built, listed = _names(arguments, "images"), {image.name for image in brand.images}
    if {address.rpartition(":")[2] for address in built} != listed:
        problems.append(f"brand.toml and BUILD list different container images: {remedy}")
    files = (brand.directory.glob(f"{_IMAGES}/*/{name}") for name in (CONTAINERFILE, "Dockerfile"))
    present = {path.parent.name for found in files for path in found}
    own_targets = {address.rpartition(":")[2] for address in built if ":" in address}
    for name in sorted(listed - present - own_targets):
        problems.append(f"the image {name} is listed, but has no {_IMAGES}/{name}/{CONTAINERFILE}")
    for name in sorted(present - listed):
        problems.append(
            f"{_IMAGES}/{name} exists, but brand.toml has no [[container_image]] for it"
        )
    return problems


def _check_variants(brand: Brand, arguments: Mapping[str, Any]) -> list[str]:
    return [
        f"brand.toml and BUILD list different {key}: ./strake brand lock {brand.directory.name}"
        for key, listed in (("flavors", brand.flavors), ("architectures", brand.architectures))
        if _names(arguments, key) != set(listed)
    ]


def _check_metal_only(brand: Brand, call: Mapping[str, Any] | None) -> list[str]:
    if brand.metal_only == bool((call or {}).get("metal_only")):
        return []
    if call is None:
        return ["metal_only needs a BUILD file with brand_image(): create a brand of your own"]
    remedy = f"./strake brand lock {brand.directory.name}"
    return [f"only one of brand.toml and BUILD sets metal_only: {remedy}"]


def _check_architectures(brand: Brand) -> list[str]:
    """Report what is built only for x86-64, and would be missing from another architecture."""
    only_x86 = [CONTAINERFILE] if (brand.directory / CONTAINERFILE).exists() else []
    only_x86 += [f"the container image {image.name}" for image in brand.images]
    return [
        f"{what} is built only for x86-64: remove it, or remove {name} from architectures"
        for name in brand.architectures
        for what in only_x86
    ]


def _check_default_config(brand: Brand) -> list[str]:
    """Report the errors for which a machine would reject the default config."""
    if brand.default_config is None:
        return []

    def no_download(remote: Remote) -> bytes:
        """Stand in for a config at a URL, which only a machine fetches, with an empty one."""
        return b'{"ignition": {"version": "3.0.0"}}'

    context = Context(addresses=addresses.UNSUBSTITUTED)
    name = brand.default_config.relative_to(brand.directory)
    try:
        findings = read(ctl.read_file(brand.default_config), context, no_download).findings
    except StrakeError as error:
        return [f"{name}: {error.message}"]
    return [f"{name}: {finding}" for finding in findings if finding.level is Level.ERROR]


def symlinks(brand: Brand) -> list[str]:
    """Report the symlinks in overlays, which Pants does not carry, each with its replacement."""
    found = [
        f"{path.relative_to(brand.directory)} is a symlink, which an overlay cannot have; "
        f"replace it with this line in {_tmpfiles(brand, overlay)}: "
        f"L {shlex.quote(f'/{path.relative_to(overlay)}')} - - - - {path.readlink()}"
        for overlay in _overlays(brand)
        for path in sorted(overlay.rglob("*"))
        if path.is_symlink()
    ]
    return found + [
        f"{path.relative_to(brand.directory)} is a symlink, which an extension cannot have; copy "
        "the file, or enable a unit with Upholds= in a drop-in file of multi-user.target"
        for path in sorted((brand.directory / _EXTENSIONS).rglob("*"))
        if path.is_symlink()
    ]


def exposed_files(brand: Brand) -> list[str]:
    """Report overlay files that are private in the checkout, but world-readable on a machine.

    git and the build do not keep a mode such as 0600, so a vendor's `chmod 600` on an overlay file
    has no effect on the image. A file is not reported if a tmpfiles.d line of the overlay sets its
    mode or owner, or if the build makes its path private anyway, as it does for a crontab.

    If the umask makes all new files private, or brand.toml itself is private, then a private mode
    was probably not chosen on purpose. Nothing is reported in that case.
    """
    umask = os.umask(0o077)  # The umask can be read only by setting it.
    os.umask(umask)
    if umask & stat.S_IROTH or not (brand.directory / "brand.toml").stat().st_mode & stat.S_IROTH:
        return []
    # Each file, with its overlay and its path in the image. Editors' temporary files are skipped.
    files = [
        (overlay, path, path.relative_to(overlay).as_posix())
        for overlay in _overlays(brand)
        for path in sorted(overlay.rglob("*"))
        if path.is_file() and not path.name.startswith(".#") and path.suffix != ".swp"
    ]
    rules = [
        rule
        for _, path, name in files
        if overlay_rules.FILES.fullmatch(name)
        for rule in overlay_rules.parse(path.read_text("utf-8", "replace"))
    ]
    return [
        f"git does not keep the mode of {path.relative_to(brand.directory)}; to keep the file "
        f"private, add this line to {_tmpfiles(brand, overlay)}, or else run chmod a+r on it: "
        f"z {shlex.quote(f'/{name}')} {stat.S_IMODE(path.stat().st_mode):04o} root root"
        for overlay, path, name in files
        if not path.stat().st_mode & stat.S_IROTH
        and not overlay_rules.is_private(name)
        and not any(rule.adjusts(name) for rule in rules)
    ]


def _overlays(brand: Brand) -> list[Path]:
    others = (brand.directory / name / "overlay" for name in brand.architectures)
    return [*filter(None, [brand.overlay]), *others]


def _tmpfiles(brand: Brand, overlay: Path) -> Path:
    return overlay.relative_to(brand.directory) / f"usr/lib/tmpfiles.d/{brand.id}.conf"
