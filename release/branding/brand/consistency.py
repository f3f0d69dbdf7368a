"""Check that the files in a brand's directory are those that its brand.toml lists."""

import os
import shlex
import stat
from pathlib import Path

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
    require_current_format(root, brand)
    return [
        *_check_packages(root, brand),
        *_check_kernel(brand),
        *_check_extensions(brand),
        *_check_containers(brand),
        *modules.inconsistencies(brand),
        *_check_architectures(brand),
        *symlinks(brand),
        *_check_default_config(brand),
    ]


def _check_packages(root: Path, brand: Brand) -> list[str]:
    if brand.packages and lock_is_stale(root, brand):
        return [f"{FILE} does not match brand.toml: ./strake brand lock {brand.directory.name}"]
    return []


def _check_kernel(brand: Brand) -> list[str]:
    listed = set(brand.kernel_fragments)
    present = set((brand.directory / _FRAGMENTS).glob(f"*{_SUFFIX}"))
    problems = []
    for path in sorted(listed - present):
        where = path.relative_to(brand.directory)
        problems.append(f"{where} is listed, but only {_FRAGMENTS}/*{_SUFFIX} files are built")
    for path in sorted(present - listed):
        where = path.relative_to(brand.directory)
        problems.append(f"{where} exists, but is not listed in kernel_fragments of brand.toml")
    return problems


def _check_extensions(brand: Brand) -> list[str]:
    listed = set(brand.extensions)
    present = {path.parent.name for path in brand.directory.glob(f"{_EXTENSIONS}/*/overlay")}
    problems = []
    for name in sorted(listed - present):
        problems.append(f"the extension {name} is listed, but has no {_EXTENSIONS}/{name}/overlay")
    for name in sorted(present - listed):
        problems.append(
            f"{_EXTENSIONS}/{name} exists, but is not listed in extensions of brand.toml"
        )
    return problems


def _check_containers(brand: Brand) -> list[str]:
    problems = []
    if (brand.directory / "Dockerfile").exists() and not (brand.directory / CONTAINERFILE).exists():
        problems.append(f"Dockerfile is not built: rename it to {CONTAINERFILE}")
    present = {
        path.parent.name
        for file_name in (CONTAINERFILE, "Dockerfile")
        for path in brand.directory.glob(f"{_IMAGES}/*/{file_name}")
    }
    # An image with a `target` is built by that Pants target, and needs no directory.
    for name in sorted({image.name for image in brand.images if not image.target} - present):
        problems.append(f"the image {name} is listed, but has no {_IMAGES}/{name}/{CONTAINERFILE}")
    for name in sorted(present - {image.name for image in brand.images}):
        problems.append(
            f"{_IMAGES}/{name} exists, but brand.toml has no [[container_image]] for it"
        )
    return problems


def _check_architectures(brand: Brand) -> list[str]:
    """Report what is built only for x86-64, and would be missing from another architecture.

    `brand.architectures` has only the architectures besides x86-64.
    """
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
    in_overlays = [
        f"{path.relative_to(brand.directory)} is a symlink, which an overlay cannot have; "
        f"replace it with this line in {_tmpfiles(brand, overlay)}: "
        f"L {shlex.quote(f'/{path.relative_to(overlay)}')} - - - - {path.readlink()}"
        for overlay in _overlays(brand)
        for path in sorted(overlay.rglob("*"))
        if path.is_symlink()
    ]
    in_extensions = [
        f"{path.relative_to(brand.directory)} is a symlink, which an extension cannot have; copy "
        "the file, or enable a unit with Upholds= in a drop-in file of multi-user.target"
        for path in sorted((brand.directory / _EXTENSIONS).rglob("*"))
        if path.is_symlink()
    ]
    return in_overlays + in_extensions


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
    new_files_are_private = umask & stat.S_IROTH
    if new_files_are_private or not _is_world_readable(brand.directory / "brand.toml"):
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
        if not _is_world_readable(path)
        and not overlay_rules.is_private(name)
        and not any(rule.adjusts(name) for rule in rules)
    ]


def _is_world_readable(path: Path) -> bool:
    return bool(path.stat().st_mode & stat.S_IROTH)


def _overlays(brand: Brand) -> list[Path]:
    others = (brand.directory / name / "overlay" for name in brand.architectures)
    return [brand.overlay, *others] if brand.overlay else list(others)


def _tmpfiles(brand: Brand, overlay: Path) -> Path:
    return overlay.relative_to(brand.directory) / f"usr/lib/tmpfiles.d/{brand.id}.conf"
