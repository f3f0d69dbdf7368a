"""Keep a brand's directories in line with its `[[kernel_module]]` tables."""

import shutil
from collections.abc import Iterator
from pathlib import Path

from release.contents.drivers import lock
from release.source_tree.git import GitError, WorkTree
from tools import module_settings
from tools.brand import Brand
from tools.modules import sources

_PLACEHOLDER = ".gitkeep"


def update_extensions(brand: Brand) -> None:
    """Give each extension that only a `[[kernel_module]]` table names an empty overlay.

    Remove such an overlay when brand.toml no longer names its extension. `brand.extensions`
    includes the extensions of those tables.
    """
    for name in module_settings.extensions(brand.kernel_modules):
        overlay = brand.directory / "extensions" / name / "overlay"
        if not overlay.exists():
            overlay.mkdir(parents=True)
            (overlay / _PLACEHOLDER).touch()
    for placeholder in sorted(brand.directory.glob(f"extensions/*/overlay/{_PLACEHOLDER}")):
        folder = placeholder.parents[1]
        is_empty = {*folder.rglob("*")} == {placeholder.parent, placeholder}
        if is_empty and folder.name not in brand.extensions:
            shutil.rmtree(folder)


def inconsistencies(brand: Brand) -> Iterator[str]:
    """Yield a message for each module that the build would omit, or could not find."""
    if lock.is_needed(brand) and lock.is_stale(brand):
        yield f"{lock.FILE} does not match brand.toml: ./strake brand lock {brand.directory.name}"
    listed = {driver.path: driver.name for driver in brand.kernel_modules if driver.path}
    for path, name in listed.items():
        if not (brand.directory / path).exists():
            yield f"the kernel module {name} is listed, but there is no {path}"
        else:
            yield from _outside_of_git(brand.directory, path)
    # A brand without modules may use this directory for something else, such as its Containerfile.
    patterns = ["*.deb", "*/dkms.conf", "*/Kbuild"]
    if brand.kernel_modules:
        patterns.append("*/Makefile")
    folder = brand.directory / module_settings.DIRECTORY
    present = (
        path.relative_to(folder).parts[0] for pattern in patterns for path in folder.glob(pattern)
    )
    for path in sorted({module_settings.DIRECTORY / name for name in present} - listed.keys()):
        yield f"{path} exists, but brand.toml has no [[{module_settings.TABLE}]] for it"


def _outside_of_git(brand_dir: Path, driver: Path) -> Iterator[str]:
    """Report sources that the build reads but a commit lacks, so nobody else could build them."""
    try:
        in_git = {brand_dir / name for name in WorkTree(brand_dir).files()}
    except GitError:
        return  # There are no commits to compare with.
    is_committed = brand_dir / "brand.toml" in in_git
    if not is_committed or (brand_dir / driver).resolve() != brand_dir.resolve() / driver:
        return  # The brand is in no commit, or a symlink leads out of its directory.
    paths = sorted([brand_dir / driver, *(brand_dir / driver).rglob("*")])
    folders = [path for path in paths if path.is_dir() and not path.is_symlink()]
    # git lists a directory, in place of its files, only if it is a repository of its own.
    if nested := [path.relative_to(brand_dir) for path in folders if path in in_git]:
        yield (
            f"{nested[0]} is a git repository of its own, so a release would lack its sources: "
            "run git rm --cached on it, remove its .git, and add its files"
        )
    else:
        yield from _ignored_inputs(brand_dir, [path for path in paths if path not in in_git])


def _ignored_inputs(brand_dir: Path, outside_of_git: list[Path]) -> Iterator[str]:
    ignored = [
        path.relative_to(brand_dir)
        for path in outside_of_git
        if path.is_file() and _is_input(path.relative_to(brand_dir), brand_dir)
    ]
    if ignored:
        more = f" and {len(ignored) - 1} more" if len(ignored) > 1 else ""
        yield (
            f"git ignores {ignored[0]}{more}, which the build reads: "
            "run git add --force on each such file, or remove it"
        )


def _is_input(path: Path, brand_dir: Path) -> bool:
    """Return False for hidden files, and for what a build by hand or an editor leaves behind."""
    return not (
        any(part.startswith(".") or part == "__pycache__" for part in path.parts)
        or any(map(path.match, (*sources.LEFTOVERS, "Module.symvers")))
        or (brand_dir / path).with_name(f".{path.name}.cmd").exists()  # Kbuild made it.
    )
