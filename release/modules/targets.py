"""Keep a brand's BUILD file and directories in line with its `[[kernel_module]]` tables."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from release.modules import lock
from tools.brand import Brand
from tools.modules import settings


def arguments(brand: Brand) -> list[str]:
    """Return the arguments that `brand_image` needs for the brand's modules."""
    return [f"{name}=True" for name, is_needed in _flags(brand).items() if is_needed]


def create_extensions(brand: Brand) -> None:
    """Give each extension that only a `[[kernel_module]]` table names an empty overlay."""
    for name in settings.extensions(brand.kernel_modules):
        overlay = brand.directory / "extensions" / name / "overlay"
        if not overlay.exists():
            overlay.mkdir(parents=True)
            (overlay / ".gitkeep").touch()


def inconsistencies(brand: Brand, given: Mapping[str, object]) -> Iterator[str]:
    """Yield a message for each module that the build would omit, or could not find.

    `given` holds the arguments of `brand_image` in the brand's BUILD file.
    """
    remedy = f"./strake brand lock {brand.directory.name}"
    if any(bool(given.get(name)) != is_needed for name, is_needed in _flags(brand).items()):
        yield f"brand.toml and BUILD disagree about kernel modules: {remedy}"
    elif lock.is_needed(brand) and lock.is_stale(brand):
        yield f"{lock.FILE} does not match brand.toml: {remedy}"
    listed = {driver.path: driver.name for driver in brand.kernel_modules if driver.path}
    for path, name in listed.items():
        if not (brand.directory / path).exists():
            yield f"the kernel module {name} is listed, but there is no {path}"
    # A brand without modules may use this directory for something else, such as its Containerfile.
    patterns = (
        "*.deb",
        "*/dkms.conf",
        "*/Kbuild",
        *(["*/Makefile"] if brand.kernel_modules else []),
    )
    folder = brand.directory / settings.DIRECTORY
    found = (path.relative_to(folder).parts[0] for each in patterns for path in folder.glob(each))
    for path in sorted({settings.DIRECTORY / name for name in found} - listed.keys()):
        yield f"{path} exists, but brand.toml has no [[{settings.TABLE}]] for it"


def _flags(brand: Brand) -> dict[str, bool]:
    return {"modules": bool(brand.kernel_modules), "module_packages": lock.is_needed(brand)}
