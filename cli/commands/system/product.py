"""`./strake product new` and `./strake base`: create a product and manage its base version.

A product is a brand in its own git repository. Its strake.toml pins the base, which is the version
of Strake that it is built from. Commands run in a cached tree assembled from both.
"""

import os
import subprocess
from collections.abc import Sequence
from pathlib import Path

import click

from cli.groups import SubcommandGroup
from cli.hints import shell_path, suggest
from cli.options.completers import complete_brands
from cli.options.images import image_choice, image_options
from cli.paths import ASSEMBLED_FOR_ENV, CallerPath, calling_product, resolve_from_caller
from cli.progress.builds import log
from release.branding.brand import holds
from release.branding.brand.hold_check import HoldCheck
from release.branding.product import (
    Base,
    BaseCache,
    MergedTree,
    ProductError,
    Settings,
    create_product,
    load,
    set_base,
    upgrade_notes,
)
from release.branding.product.settings import FILE
from release.contents.artifacts import BRANDS
from release.source_tree.git import WorkTree
from release.workflows.hotfix.start import require_supported_base
from services.lib.release.version import parse_version
from services.lib.text.controls import printable
from tools.brand import load_brand
from tools.workspace import cache_dir, repo_root

_RUN_DIRECTLY = ("", "product", "base", "completion", "doctor", "clean")
"""Commands that run directly, because they do not need the product's pinned base.

"" stands for a call without a known command, such as `./strake --help`.
"""

_PACKAGE_SUFFIXES = (".whl", ".tar.gz")
_PUSH_TAGS_NOTE = (
    "the base is stored under a git tag; to share this repository, also run git push --tags"
)


@click.command()
@click.argument("directory", type=CallerPath(), metavar="[NAME]", required=False)
@click.option("--title", default="", help="Display name, such as 'Acme OS'.")
@click.option("--domain", default="", help="Domain for its URLs, such as acme.example.org.")
@click.option(
    "--from",
    "brand",
    metavar="BRAND",
    shell_complete=complete_brands,
    help="Create the product from this brand of a clone, given by name or directory.",
)
@click.option(
    "--sources",
    metavar="URL",
    help="Git URL of the base.  [default: where Strake was cloned or installed from]",
)
@image_options
def new(
    directory: Path | None,
    title: str,
    domain: str,
    brand: str | None,
    sources: str | None,
    listed_flavors: tuple[str, ...],
    formats: tuple[str, ...],
) -> None:
    """Create a product: a new git repository that contains only your own files.

    \b
    ./strake product new ../acme --title "Acme OS"
    ./strake product new --from os/brands/acme        creates acme next to the clone

    The product's strake.toml pins its base, which is the version of Strake that runs this command.
    Use `./strake base update` to move to a newer base.
    """
    moved = _brand_directory(brand) if brand else None
    if moved and (title or domain):
        raise click.UsageError("--from takes the title and domain from the brand's brand.toml")
    if moved and (listed_flavors or formats):
        raise click.UsageError("--from takes the flavors and formats from the brand's brand.toml")
    images = image_choice(listed_flavors, formats)
    target = (directory or _default_directory(moved)).resolve()
    bases = BaseCache.in_cache(cache_dir())
    first, url = _first_base(bases, sources)
    created = create_product(
        target, bases, first, url, title=title, domain=domain, brand=moved, images=images
    )
    click.echo(
        f"created {created.name} in {shell_path(target)} on base {first.version}; from there, run"
    )
    click.echo("  ./strake boot        to build it and log in to it in a virtual machine")
    click.echo("  ./strake cut alpha   to release it")
    if created.has_own_kernel:
        click.echo("its lean flavor compiles a kernel, which takes about an hour of CPU time")
    if not url:
        click.echo(_PUSH_TAGS_NOTE)
    if moved:
        click.echo(f"the copy in the clone is no longer needed: git rm -r {shell_path(moved)}")


@click.group(cls=SubcommandGroup, commands=[new])
def product() -> None:
    """Create a product: a brand in a git repository of its own, which pins a version of Strake.

    To keep your brand in a clone of Strake, use `./strake brand new`.
    """


def _default_directory(moved: Path | None) -> Path:
    """Return the directory acme next to CLONE for `--from CLONE/os/brands/acme`."""
    if moved is None or moved.parent.parts[-2:] != BRANDS.parts:
        raise click.UsageError("missing the product's NAME")
    clone = moved.parents[2]
    return clone.parent / moved.name


def _brand_directory(given: str) -> Path:
    """Return the directory of a brand, given its path or its name in a clone."""
    here = resolve_from_caller(Path())
    candidates = (here / BRANDS / given, here / given, repo_root() / BRANDS / given)
    return next(
        (candidate for candidate in candidates if (candidate / "brand.toml").exists()), here / given
    ).resolve()


def _first_base(bases: BaseCache, sources: str | None) -> tuple[Base, str]:
    """Return the base for a new product, and the git URL from which to fetch later bases.

    `sources` is the value of --sources. The first of these cases applies:

    - This is a clone. The base is its HEAD. The URL is `sources`, else the clone's origin if HEAD
      has been pushed there, else the clone's path.
    - `sources` is given. The base is the HEAD of that repository.
    - pip has installed Strake from git. The base is the commit that pip installed.
    - Strake was installed from a package file, which is then the base. The URL is "".
    """
    root = repo_root()
    if sources and resolve_from_caller(Path(sources)).exists():
        sources = str(resolve_from_caller(Path(sources)).resolve())
    if (root / ".git").exists():
        head = bases.from_git(str(root), "HEAD")
        return head, sources or WorkTree(root).origin_if_pushed() or str(root)
    if sources:
        return bases.from_git(sources, "HEAD"), sources
    if installed := os.environ.get("STRAKE_SOURCES"):
        return bases.from_git(installed, os.environ["STRAKE_COMMIT"]), installed
    return bases.from_package(root), ""


@click.group(cls=SubcommandGroup)
def base() -> None:
    """Show or update the base: the version of Strake that a product is built from.

    \b
    ./strake base show
    ./strake base update              update to the newest release
    ./strake base update 400.0.1
    ./strake base update strake-400.0.1-py3-none-any.whl
    """


@base.command()
def show() -> None:
    """Show the base version of this product."""
    _, settings = _product()
    pinned = settings.base
    click.echo(f"{settings.name} is based on {pinned.version}, commit {pinned.commit[:12]}")
    click.echo(f"from {settings.sources or 'a package'}")


@base.command()
@click.argument("requested", metavar="[BASE]", default="")
def update(requested: str) -> None:
    """Update the base to the newest release, or to BASE.

    BASE is a version, branch or tag of the git repository set as `sources` in strake.toml, or the
    path of a wheel or source distribution. If `sources` is not set, the newest release is the
    installed version.

    The change to strake.toml is committed separately, and the upgrade notes between the two bases
    are printed. The product's extra packages are then resolved, and its kernel options are checked,
    against the new base.
    """
    root, settings = _product()
    bases = BaseCache.in_cache(cache_dir())
    product = WorkTree(root)
    is_from_package = requested.endswith(_PACKAGE_SUFFIXES) or not settings.sources
    selected = (
        _from_package(bases, requested)
        if is_from_package
        else bases.from_git(settings.sources, requested)
    )
    newer = parse_version(selected.version) > parse_version(settings.base.version)
    # A rebuilt package may have other contents under the same version, so it is an update too.
    rebuilt = is_from_package and selected.version == settings.base.version
    # Without BASE, never move to an older version. With BASE, any other base is accepted.
    is_wanted = bool(requested) or newer or rebuilt
    if selected == settings.base or not is_wanted:
        where = (
            "installed; install a newer strake first"
            if is_from_package
            else f"in {settings.sources}"
        )
        state = "already the base" if requested else f"the newest release {where}"
        click.echo(f"{settings.base.version} is {state}")
        # This is how the user checks again, after fixing what an earlier update has reported.
        _check_against_base(root, settings.name, settings.base)
        return
    _require_holds_kept(bases, root, settings, selected)
    if is_from_package:
        # No git URL supplies this base, so the product's own repository keeps it, under a tag.
        bases.store_in(selected, product)
    set_base(root, selected)
    product.commit(f"Update the base to {selected.version}", Path(FILE))
    click.echo(f"updated the base {_from_to(settings.base, selected)} and committed {FILE}")
    if is_from_package:
        click.echo(_PUSH_TAGS_NOTE)
    _print_upgrade_notes(bases, root, settings, selected)
    _check_against_base(root, settings.name, selected)
    suggest("see what changes", command="./strake diff")


def _require_holds_kept(bases: BaseCache, root: Path, settings: Settings, selected: Base) -> None:
    """Refuse a base that would change a package that the product's holds.toml keeps at its version.

    A hotfix branch that lacks a hold of the main branch is refused too.
    """
    hold_check = HoldCheck(root, log, product=root, brand=settings.name)
    hold_check.require_current()
    if holds.load([root]):
        _fetch_current_base(bases, root, settings)
        hold_check.require_base(bases.git, settings.base.commit, selected.commit)


def _from_to(old: Base, new: Base) -> str:
    if old.version == new.version:
        return f"from {old.version} ({old.commit[:12]}) to {new.version} ({new.commit[:12]})"
    return f"from {old.version} to {new.version}"


def _fetch_current_base(bases: BaseCache, root: Path, settings: Settings) -> None:
    """Put the base that the product had before the update into the cache. Raises ProductError."""
    if not bases.git.has_commit(settings.base.commit):
        # A base that came from a package is stored in the product's own repository.
        bases.from_git(settings.sources or str(root), settings.base.commit)


def _print_upgrade_notes(bases: BaseCache, root: Path, settings: Settings, selected: Base) -> None:
    """Print the upgrade notes from the base in `settings` to `selected`. A downgrade has none."""
    if parse_version(selected.version) < parse_version(settings.base.version):
        return
    try:
        _fetch_current_base(bases, root, settings)
    except ProductError as error:
        log(f"warning: read CHANGELOG.md of the new base, because {error.message}")
        return
    for page in upgrade_notes.between(bases.git, settings.base.commit, selected.commit):
        click.echo("\n".join(("", *map(printable, page.splitlines()), "")))


def _from_package(bases: BaseCache, requested: str) -> Base:
    """Return a base that does not come from git.

    `requested` is the path of a wheel or a source distribution. It may also be a version or "",
    which both select the Strake that is installed.

    Raises:
        ProductError: the requested version is not the installed one.
    """
    if requested.endswith(_PACKAGE_SUFFIXES):
        return bases.from_package(resolve_from_caller(Path(requested)))
    installed = bases.from_package(repo_root())
    if requested not in ("", installed.version):
        raise ProductError(
            f"{installed.version} is installed, and {FILE} has no sources for {requested}",
            'pass the path of its wheel instead, or add sources = "GIT URL"',
        )
    return installed


def _check_against_base(root: Path, name: str, base: Base) -> None:
    """Check a product's extra packages, kernel options and kernel modules against its base.

    Raises:
        ProductError: a check failed. The check has already printed the details.
    """
    brand = load_brand(root)
    checks = [["brand", "lock", name]] if brand.packages or brand.kernel_modules else []
    if brand.kernel_fragments:
        checks.append(["build", f"{BRANDS}/{name}:config"])
    if brand.kernel_modules:
        checks.append(["build", f"{BRANDS}/{name}:modules"])
    statuses = [run_in_assembled_tree(root, args) for args in checks]
    if any(statuses):
        raise ProductError(
            f"{brand.name} is not compatible with base {base.version} yet",
            "git revert the update, or fix the errors above and check again",
            command="./strake base update",
        )


def needs_assembled_tree(command: str) -> bool:
    """Return whether a command must run in the product's assembled tree."""
    return command not in _RUN_DIRECTLY


def run_in_assembled_tree(root: Path, args: Sequence[str]) -> int:
    """Run a command of the product's base in the assembled tree, and return its exit status.

    Raises:
        ProductError, GitError: the tree cannot be assembled, or changes cannot be copied back.
    """
    layout = MergedTree.of(root, cache_dir())
    layout.sync(repo_root())
    if layout.product.branch().startswith("hotfix/"):
        # A hotfix branch may pin a base so old that its commands would ignore the published rules.
        require_supported_base(layout.merged, "HEAD")
    environment = {**os.environ, "STRAKE_BRAND": layout.settings.name, ASSEMBLED_FOR_ENV: str(root)}
    program = [str(layout.merged.root / "strake"), *args]
    where = os.environ.get("STRAKE_CALLER_DIR", ".")
    try:
        with subprocess.Popen(program, env=environment, cwd=where) as child:
            return _wait(child)
    finally:
        layout.sync_back()  # Copy what the command changed, such as a lock, into the product.


def _wait(child: subprocess.Popen[bytes]) -> int:
    while True:
        try:
            return child.wait()
        except KeyboardInterrupt:
            continue  # the child also received SIGINT and reports it
        except BaseException:
            child.terminate()
            child.wait()
            raise


def _product() -> tuple[Path, Settings]:
    root = calling_product()
    if root is None:
        raise ProductError(
            "there is no strake.toml here, or in a directory above",
            "create a product",
            command="./strake product new acme",
        )
    return root, load(root)
