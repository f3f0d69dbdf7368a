"""`./strake brand`: a vendor's own name, look, keys and contents."""

from __future__ import annotations

import json
import shlex
import sys
from collections.abc import Callable
from functools import wraps
from pathlib import Path
from typing import TypeVar, cast

import click

from cli.build import run_build
from cli.completion import brands
from cli.groups import Commands
from cli.hints import shown
from cli.places import in_users_terms, laid_out_for
from cli.progress import spinner
from cli.releases import brand_dir, now
from release.artifacts import artifact_set
from release.brand import (
    create,
    disagreements,
    find_traces,
    lock_packages,
    take_own_key,
    without_machinery,
)
from release.brand.packages import locked
from release.versions import load
from tools.brand import Brand, load_brand
from tools.debian.lock import changes
from tools.workspace import repo_root, store_dir

_Command = TypeVar("_Command", bound=Callable[..., object])


@click.group(cls=Commands)
def brand() -> None:
    """Make the system your own, without touching a file outside of os/brands/NAME.

    \b
    ./strake brand new acme                 name, logo, texts, keys, units: all to be edited
    ./strake brand lock acme                resolve its own packages
    ./strake build os/brands/acme:image     build it
    ./strake brand check acme               prove that nothing of the base brand is left
    ./strake brand secure-boot acme         sign kernel images with a key that is not in the tree
    ./strake cut alpha --brand acme
    """


@brand.command()
@click.argument("name")
@click.option("--title", default="", help="The name that people read.")
@click.option("--domain", default="", help="Where its addresses are, as acme.example.org.")
def new(name: str, title: str, domain: str) -> None:
    """Make os/brands/NAME."""
    if laid_out_for():
        raise click.UsageError("a product has one brand; another one is a new product")
    root = repo_root()
    made = create(root, name, title, domain)
    place = made.directory.relative_to(root)
    click.echo(f"{made.name} is in {place}")
    click.echo(f"edit {place}/brand.toml; {_commit(made, f'Add {made.name}')}")
    own = f"./strake keys init --generate --brand {name}"
    click.echo(f"releases are signed with test keys until it has its own: {own}")


def _of_a_brand(function: _Command) -> _Command:
    """`--brand NAME`, or NAME alone: the brand that it is about, as `chosen`."""

    @wraps(function)
    def chosen(name: str | None, brand: str | None) -> object:
        if (wanted := name or brand) is None:
            raise click.UsageError("say which brand: NAME")
        return function(chosen=load_brand(brand_dir(wanted)))

    option = click.option(
        "--brand", envvar="STRAKE_BRAND", shell_complete=brands, help="The same as NAME alone."
    )
    argument = click.argument("name", required=False, shell_complete=brands)
    return cast(_Command, argument(option(chosen)))


@brand.command("secure-boot")
@_of_a_brand
def secure_boot(chosen: Brand) -> None:
    """Sign kernel images of NAME with a key of its own.

    Makes a pair whose private half stays out of the tree, as beta and stable want it. For a key
    on a token or in a variable, name it in [keys] of brand.toml as ./strake keys does.
    """
    root = repo_root()
    path = take_own_key(chosen, now())
    certificate = load_brand(chosen.directory).keys.secure_boot_certificate.relative_to(root)
    click.echo(in_users_terms(f"the private key is in {path}: keep a copy in a safe place"))
    click.echo(in_users_terms(f"firmware has to know {certificate}"))
    click.echo(_commit(chosen, f"Take a Secure Boot key for {chosen.name}"))


@brand.command()
@_of_a_brand
def lock(chosen: Brand) -> None:
    """Resolve the packages that NAME adds to the image, into its packages.lock."""
    lock_brand(chosen)


def lock_brand(chosen: Brand, as_json: bool = False) -> None:
    """Resolve a brand's packages, and print what has changed."""
    before = locked(chosen)
    with spinner("resolve packages"):
        found = lock_packages(repo_root(), store_dir(), chosen, lambda _: None)
    changed = [str(each) for each in changes(before, found)]
    if as_json:
        click.echo(json.dumps({"packages": len(found.packages), "changes": changed}, indent=2))
        return
    for line in changed:
        click.echo(line)
    click.echo(
        f"{len(found.packages)} packages of {chosen.name} are locked, {len(changed)} changed"
    )
    if found != before:
        click.echo(_commit(chosen, f"Lock the packages of {chosen.name}"))


@brand.command()
@_of_a_brand
def check(chosen: Brand) -> None:
    """Build NAME and look for the words of [clean] in its image and artifacts.

    Exit status 1 when one is left.
    """
    root = repo_root()
    wrong = disagreements(root, chosen)
    for line in wrong:
        click.echo(line)
    built = artifact_set(root, chosen, load(root).version)
    tree = built.addresses["tree"]
    image = built.addresses["image"]
    run_build(tree, image)
    made = set(_dist(root, image).iterdir()) - {_dist(root, image) / "root.slot"}
    clean = without_machinery(chosen.clean, root)
    found = find_traces(clean, _dist(root, tree) / "root.tar", made)
    for note in found.notes():
        click.echo(note, err=True)
    for trace in found.traces:
        click.echo(str(trace))
    if found.traces or wrong:
        count = len(found.traces) + len(wrong)
        faults = "1 fault" if count == 1 else f"{count} faults"
        click.echo(f"error: {faults} in {chosen.name}", err=True)
        sys.exit(1)
    words = ", ".join(chosen.clean.words) or "nothing, for [clean] names no words"
    click.echo(f"{chosen.name} is clean of {words}")


def _commit(chosen: Brand, message: str) -> str:
    """The command with which what a brand consists of now is committed."""
    place = shown(laid_out_for() or chosen.directory)
    return f"then: git add {place} && git commit -m {shlex.quote(message)}"


def _dist(root: Path, address: str) -> Path:
    folder, _, target = address.partition(":")
    return root / "dist" / folder.replace("/", ".") / target
