"""`./strake lock` and `./strake mirror`: which packages, and where they are kept."""

from __future__ import annotations

import dataclasses
import json
import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import click
from rich.console import Console
from rich.progress import BarColumn, DownloadColumn, TextColumn, TimeRemainingColumn
from rich.progress import Progress as Bar

from cli.brand import lock_brand
from cli.completion import brand_names
from cli.groups import Commands
from cli.places import Place, laid_out_for
from cli.releases import brand_dir
from release.brand.packages import lock_is_stale, locked
from tools.brand import Brand, load_brand
from tools.debian import commands, fetch
from tools.debian.sync import sync as sync_packages
from tools.workspace import repo_root, store_dir


@click.command()
@click.argument("names", metavar="[NAME]...", nargs=-1)
@click.option("--check", is_flag=True, help="Only tell what the mirror no longer has.")
@click.option("--python", is_flag=True, help="Lock the Python packages of 3rdparty/python instead.")
@click.option("--json", "as_json", is_flag=True, help="Print what happened as JSON.")
def lock(names: tuple[str, ...], check: bool, python: bool, as_json: bool) -> None:
    """Resolve the wanted Debian packages and write the locks beside them.

    \b
    ./strake lock            newest versions of everything wanted, by apt's own solver
    ./strake lock packages   only os/packages/packages.toml, which Strake is made of and with
    ./strake lock trixie     only 3rdparty/debian/trixie.toml, which tests take programs from
    ./strake lock --check    exit 1 when the mirror lost an entry, or a wish was edited

    Indices are taken only with a signature of a key in the directory `keys` beside a file.
    docs/packages.md says which mirror they come from.

    In a product, it locks the packages that brand.toml adds; all others come with the base.
    """
    if laid_out_for() and not check:
        if names or python:
            raise click.UsageError("these locks come with the base; a product has only its own")
        lock_brand(load_brand(brand_dir(os.environ["STRAKE_BRAND"])), as_json)
    elif python:
        _lock_python()
    elif check:
        _check(names, as_json)
    else:
        _lock(names, as_json)


def _lock(names: tuple[str, ...], as_json: bool) -> None:
    packages, changes = 0, []
    for wanted in commands.wanted_paths(repo_root(), names):
        with _bar("lock") as (note, progress):
            done = commands.lock(repo_root(), store_dir(), note, progress, wanted_file=wanted)
        packages += len(done.lock.packages)
        changes += [str(change) for change in done.changes]
        if not as_json:
            for change in done.changes:
                click.echo(f"{wanted.stem}: {change}")
    if as_json:
        click.echo(json.dumps({"packages": packages, "changes": changes}, indent=2))
    else:
        click.echo(f"{packages} packages are locked, {len(changes)} changed")


def _check(names: tuple[str, ...], as_json: bool) -> None:
    with _bar("check") as (_, progress):
        found = commands.check(repo_root(), store_dir(), progress, names=names)
    edited = (each.id for each in _brands_with_packages() if lock_is_stale(repo_root(), each))
    found = dataclasses.replace(found, stale=(*found.stale, *(() if names else edited)))
    if as_json:
        gone = [f"{package.name} {package.version}" for package in found.gone]
        click.echo(
            json.dumps({"total": found.total, "gone": gone, "stale": list(found.stale)}, indent=2)
        )
    else:
        for line in found.lines():
            click.echo(line)
        click.echo(
            f"{found.total} packages checked against {found.origin}: {len(found.gone)} are gone, "
            f"{len(found.stale)} sets were edited"
        )
    sys.exit(found.exit_code)


def _brands_with_packages() -> list[Brand]:
    found = (load_brand(brand_dir(name)) for name in brand_names(repo_root()))
    return [brand for brand in found if brand.packages]


def _lock_python() -> None:
    from tools import pylock

    status = pylock.main([])
    if status:
        sys.exit(status)


@click.group(cls=Commands)
def mirror() -> None:
    """Keep all locked packages in a directory of one's own.

    A directory filled by `sync` makes builds work without a network, and keeps what Debian
    drops. Point STRAKE_MIRROR to it, or to a web server that publishes it:

    \b
    ./strake mirror sync /srv/strake
    STRAKE_MIRROR=/srv/strake ./strake build
    """


@mirror.command()
@click.argument("directory", type=Place(file_okay=False))
@click.option("--json", "as_json", is_flag=True, help="Print what happened as JSON.")
def sync(directory: Path, as_json: bool) -> None:
    """Fetch, or verify, every locked package in DIRECTORY; may be run again at any time."""
    with _bar("sync") as (_, progress):
        done = commands.sync(repo_root(), store_dir(), directory, progress)
        for brand in _brands_with_packages():
            done += sync_packages(locked(brand).packages, directory, store_dir(), progress)
    if as_json:
        click.echo(json.dumps(dataclasses.asdict(done), indent=2))
        return
    click.echo(str(done))


Note = Callable[[str], None]


@contextmanager
def _bar(title: str) -> Iterator[tuple[Note, fetch.ProgressCallback]]:
    """A bar for a terminal; elsewhere only the notes, as lines on standard error."""
    console = Console(stderr=True)
    columns = (TextColumn("{task.description}"), BarColumn(), DownloadColumn())
    with Bar(*columns, TimeRemainingColumn(), console=console, transient=True) as bar:
        task = bar.add_task(title, total=None)

        def note(text: str) -> None:
            bar.update(task, description=text)
            if not console.is_terminal:
                click.echo(text, err=True)

        def progress(state: fetch.Progress) -> None:
            if state.bytes:
                bar.update(task, completed=state.bytes_done, total=state.bytes)
            else:
                bar.update(task, completed=state.files_done, total=state.files)

        yield note, progress
