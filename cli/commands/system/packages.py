"""`./strake lock` and `./strake mirror`: lock package versions and mirror the packages.

The *base list* is os/packages/packages.toml, which all brands share. A *hold* in a brand's
holds.toml keeps a package at its locked version.
"""

__lazy_modules__ = ["tools"]

import dataclasses
import json
import os
import sys
from collections.abc import Iterable
from contextlib import nullcontext
from functools import partial
from pathlib import Path

import click

from cli.commands.system.brand import lock_brand
from cli.groups import SubcommandGroup
from cli.hints import suggest
from cli.options.completers import brand_names
from cli.options.release_options import brand_dir
from cli.paths import CallerPath, assembled_product
from cli.progress.builds import log
from cli.progress.download_bar import download_bar
from release.branding.brand import holds
from release.branding.brand.hold_check import HoldCheck
from release.branding.brand.packages import debian_architectures, has_stale_lock, load_brand_lock
from release.contents.drivers import lock as module_lock
from tools import pylock
from tools.brand import Brand, load_brand
from tools.debian import changeover, commands, local_files, source_lock
from tools.debian.lock import NATIVE, LockedPackage
from tools.debian.lock import load as load_lock
from tools.debian.sync import sync as sync_packages
from tools.workspace import repo_root, store_dir


@click.command()
@click.argument("names", metavar="[NAME]...", nargs=-1)
@click.option(
    "--check",
    is_flag=True,
    help="Only check that the locks are current and the mirror has every package.",
)
@click.option(
    "--keep-versions",
    is_flag=True,
    help="Only add and remove the packages of edited lists. All others keep their versions.",
)
@click.option(
    "--debian",
    "codename",
    metavar="CODENAME",
    help="Change the image over to this release of Debian, with the versions locked for it.",
)
@click.option("--python", is_flag=True, help="Lock the Python packages of 3rdparty/python instead.")
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
def lock(
    *,
    names: tuple[str, ...],
    check: bool,
    keep_versions: bool,
    codename: str | None,
    python: bool,
    as_json: bool,
) -> None:
    """Resolve the Debian package lists and write their lock files.

    \b
    ./strake lock --keep-versions   after you add a package to a list, or remove one
    ./strake lock                   lock the newest versions for all lists, using apt's solver
    ./strake lock packages          only os/packages/packages.toml (the image and its build tools)
    ./strake lock trixie            only 3rdparty/debian/trixie.toml (programs for tests)
    ./strake lock --debian forky    build on Debian testing; see docs/release/next-debian.md
    ./strake lock --check           exit 1 if the mirror dropped a package or a list was edited

    Beside packages.lock, it also writes sources.lock and notices.json, for the source packages.
    The same three files for arm64 are in os/packages/arm64.
    To update, build, check and commit in one step, use ./strake bump.

    A package index must be signed by a key in the `keys` directory next to the list.
    docs/release/packages.md explains how the mirror is chosen.

    In a product, this locks only the packages that brand.toml adds. The base locks the rest.
    """
    if keep_versions and (check or python):
        raise click.UsageError("--keep-versions excludes --check and --python")
    if codename and (names or check or python):
        raise click.UsageError("--debian excludes NAME, --check and --python")
    if assembled_product() and not check:
        if names or python or codename:
            raise click.UsageError(
                "these locks belong to the base; a product locks only its own packages"
            )
        brand = load_brand(brand_dir(os.environ["STRAKE_BRAND"]))
        lock_brand(brand, as_json=as_json, keep_versions=keep_versions)
    elif codename:
        _change_over(codename, as_json)
    elif python:
        _lock_python()
    elif check:
        _check(names, as_json)
    else:
        _lock(names, as_json, keep_versions)


def _change_over(codename: str, as_json: bool) -> None:
    path = commands.package_list_path(repo_root())
    with changeover.changed_to(path, codename):
        _lock((path.stem,), as_json, keep_versions=True)
    click.echo(f"the image is now built from Debian {codename}", err=True)
    for brand in _brands():
        if brand.packages or module_lock.is_needed(brand):
            command = f"./strake brand lock {brand.directory.name}"
            suggest(f"hint: lock the packages of {brand.name} for it", command=command, err=True)


def _lock(names: tuple[str, ...], as_json: bool, keep_versions: bool) -> None:
    root = repo_root()
    lists = commands.package_list_paths(root, names)
    if not names:
        # A snapshot list pins the archive of a past day, so its lock changes only with the list.
        lists = tuple(
            path for path in lists if not (commands.is_snapshot(path) and commands.is_locked(path))
        )
    has_base = commands.package_list_path(root) in lists
    # If the base's new lock would break a hold, `relocking` restores the old one and fails.
    with HoldCheck(root, log).relocking() if has_base else nullcontext():
        packages, changes = _write_locks(root, lists, keep_versions)
    if as_json:
        texts = [text for _, text in changes]
        click.echo(json.dumps({"packages": packages, "changes": texts}, indent=2))
        return
    for name, text in changes:
        click.echo(f"{name}: {text}")
    click.echo(f"{packages} packages are locked, {len(changes)} changed")


def _write_locks(
    root: Path, lists: tuple[Path, ...], keep_versions: bool
) -> tuple[int, list[tuple[str, str]]]:
    """Return the number of locked packages, and each change with the name of its list."""
    packages = 0
    changes = []
    warnings = []
    all_holds = holds.load(map(brand_dir, brand_names(root)))
    for hold in all_holds:
        click.echo(f"note: {hold}", err=True)
    to_lock = [(path, arch) for path in lists for arch in commands.architectures_of(path)]
    for path, arch in to_lock:
        # A list that was not edited needs no new lock, so its packages are only counted.
        if keep_versions and commands.is_locked(path, arch):
            packages += len(load_lock(commands.lock_file_of(path, arch)).packages)
            continue
        # The holds of all brands apply to the base's list, and to no other list.
        is_base_list = path == commands.package_list_path(root)
        old_lock_file = commands.lock_file_of(path, arch)
        held = partial(holds.kept, all_holds, ())  # With no locked packages, this keeps none.
        if all_holds and is_base_list and old_lock_file.exists():
            held = _held_in(old_lock_file, all_holds, root, arch)
        with download_bar("lock") as (note, progress):
            done = commands.lock(
                root,
                store_dir(),
                note,
                progress,
                package_list=path,
                architecture=arch,
                keep_versions=keep_versions,
                held=held,
            )
            if is_base_list:
                directory = commands.lock_path(root, arch).parent
                gaps = source_lock.update(directory, done.lock.packages, done.catalogue)
                warnings += gaps.lines()
        packages += len(done.lock.packages)
        on_arch = "" if arch == NATIVE else f" on {arch}"
        changes += [(path.stem, f"{change}{on_arch}") for change in done.changes]
    for line in dict.fromkeys(warnings):
        click.echo(f"warning: {line}", err=True)
    return packages, changes


def _held_in(
    old_lock_file: Path, all_holds: Iterable[holds.PackageHold], root: Path, arch: str
) -> partial[list[LockedPackage]]:
    """Return the function by which the resolver gets the packages that must keep their versions."""
    held = partial(holds.kept, all_holds, load_lock(old_lock_file).packages)
    if arch == NATIVE:
        return held
    # A hold may name a package that exists only on x86-64. On arm64, it then holds the packages
    # from the same Debian source, so `held` needs the x86-64 lock (`native`) too. `is_used` is
    # false if no brand is built for this architecture. In that case, a held package is updated
    # after all once the mirror has deleted its version.
    is_used = any(arch in debian_architectures(brand) for brand in _brands())
    return partial(held, native=load_lock(commands.lock_path(root)).packages, is_used=is_used)


def _check(names: tuple[str, ...], as_json: bool) -> None:
    with download_bar("check") as (_, progress):
        result = commands.check(repo_root(), store_dir(), progress, names=names)
    has_edited_list = bool(result.stale)
    # The brands' own locks are checked too, unless the user has named particular lists.
    stale_brands = (brand.id for brand in _brands() if has_stale_lock(repo_root(), brand))
    if not names:
        result = dataclasses.replace(result, stale=(*result.stale, *stale_brands))
    if as_json:
        gone = [f"{package.name} {package.version}" for package in result.missing]
        click.echo(
            json.dumps({"total": result.total, "gone": gone, "stale": list(result.stale)}, indent=2)
        )
    else:
        for line in result.lines():
            click.echo(line)
        click.echo(
            f"{result.total} packages checked against {result.origin}: "
            f"{len(result.missing)} are missing, {len(result.stale)} sets were edited"
        )
        if has_edited_list:
            suggest("hint: lock the edits", command="./strake lock --keep-versions", err=True)
    sys.exit(result.exit_code)


def _brands() -> list[Brand]:
    return [load_brand(brand_dir(name)) for name in brand_names(repo_root())]


def _lock_python() -> None:
    status = pylock.main([])
    if status:
        sys.exit(status)


@click.group(cls=SubcommandGroup)
def mirror() -> None:
    """Maintain a local mirror of the locked packages.

    A mirror filled by `sync` lets you build offline, and preserves versions that Debian removes.
    Set STRAKE_MIRROR to the directory, or to the URL of a web server that serves it:

    \b
    ./strake mirror sync /srv/strake
    STRAKE_MIRROR=/srv/strake ./strake build
    """


@mirror.command()
@click.argument("directory", type=CallerPath(file_okay=False))
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
def sync(directory: Path, as_json: bool) -> None:
    """Download every locked package into DIRECTORY, and verify the packages already there.

    It is safe to run this again at any time.
    """
    with download_bar("sync") as (_, progress):
        done = commands.sync(repo_root(), store_dir(), directory, progress)
        for brand in _brands():
            for architecture in debian_architectures(brand) if brand.packages else ():
                own = load_brand_lock(brand, architecture)
                # Some are .deb files in the brand's directory, which cannot be downloaded.
                local_files.add_to_store(own.packages, brand.directory, store_dir())
                done += sync_packages(own.packages, directory, store_dir(), progress)
            if for_modules := module_lock.load(brand).packages:
                done += sync_packages(for_modules, directory, store_dir(), progress)
    if as_json:
        click.echo(json.dumps(dataclasses.asdict(done), indent=2))
        return
    click.echo(str(done))
