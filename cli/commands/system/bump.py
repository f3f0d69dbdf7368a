"""`./strake bump`: update the Debian packages, build and check the result, and commit it.

A *product* is a brand in a repository of its own, which builds on a pinned version of Strake.
"""

import dataclasses
import hashlib
import json
import os
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

import click

from cli import remote
from cli.commands import schedule
from cli.hints import propagate_options, suggest
from cli.options.checkout import open_checkout
from cli.options.feeds import FeedFlags, open_feeds
from cli.options.image_variant import brand_option
from cli.options.release_options import brand_dir, repository_dir, repository_option
from cli.paths import assembled_product
from cli.progress.builds import Durations, Progress, log
from cli.progress.download_bar import download_bar
from release.assurance.audit import assess
from release.assurance.audit import settings as audit_settings
from release.assurance.audit.model import AuditError
from release.contents.artifacts import DEFAULT_BRAND, FORMATS_FILE, ArtifactSet, artifact_set
from release.source_tree import versions
from release.workflows.bump import run as bumps
from release.workflows.bump.errors import BumpError
from release.workflows.bump.report import Report
from release.workflows.cut.boot import boot_problems
from release.workflows.hotfix.checkout import Checkout
from services.lib.proc import run
from services.lib.release import flavors
from services.lib.text.plural import counted
from tools.brand import Brand
from tools.buildsystem import pants
from tools.debian import commands, lock
from tools.formats import table
from tools.workspace import cache_dir, repo_root, store_dir

_BASE_TREE = "os/rootfs:tree"


@click.command()
@click.argument("more", metavar="", nargs=-1)
@click.option(
    "--only",
    metavar="NAME...",
    multiple=True,
    help="Update only these source or binary packages, or `kernel`, and what they need.",
)
@click.option("--dry-run", is_flag=True, help="Print the report; do not build or commit.")
@click.option(
    "--daily",
    "scheduler",
    type=click.Choice(list(schedule.TEMPLATES)),
    help="Do not update; print a systemd timer, cron line or CI job that updates daily.",
)
@brand_option
@repository_option
@click.option("--json", "as_json", is_flag=True, help="Print the report as JSON.")
@propagate_options
def bump(
    more: tuple[str, ...],
    only: tuple[str, ...],
    dry_run: bool,
    scheduler: str | None,
    brand: str,
    repository: Path | None,
    as_json: bool,
) -> None:
    """Update the Debian packages, build and boot the result, and commit it with a report.

    The report lists the new versions, the CVEs that they fix, new dependencies and changed
    maintainer scripts. All work happens in a temporary clone, so your tree is unchanged if anything
    fails. Packages that Debian has deleted come from the repository's archive. Those in a brand's
    holds.toml keep their versions.

    \b
    ./strake bump                        update everything
    ./strake bump --dry-run              only show what would change
    ./strake bump --only openssl curl    keep all other packages as they are
    ./strake bump --only kernel          the kernel of both flavors
    ./strake bump --daily systemd | sh   install a timer

    In a product, this updates only the packages that brand.toml adds.
    """
    # Click reads `--only openssl curl` as the option `--only openssl` and the argument `curl`. So
    # the names after the first arrive in `more`.
    if more and not only:
        raise click.UsageError(f"to update only some packages, write --only {' '.join(more)}")
    names = tuple(dict.fromkeys(n.strip() for word in (*only, *more) for n in word.split(",")))
    root = repo_root()
    directory = brand_dir(brand)
    if scheduler is not None:
        task = _daily_task(names, brand, repository, dry_run=dry_run, as_json=as_json)
        click.echo(schedule.TEMPLATES[scheduler](task), nl=False)
        return
    request = bumps.Request(
        root=root,
        brand=brand,
        repository=repository_dir(repository, brand),
        store=store_dir(),
        scratch=cache_dir() / "bump" / hashlib.sha256(os.fsencode(root)).hexdigest()[:8],
        only=names,
        # A product takes Strake's own packages from its pinned base, and cannot update them.
        frozen_base=assembled_product() is not None,
        dry_run=dry_run,
        product=assembled_product(),
    )
    with ExitStack() as downloading:
        note, progress = downloading.enter_context(download_bar("bump"))

        def show(report: Report) -> None:
            downloading.close()  # End the progress bar before the report is printed.
            click.echo(report.text(diffs=True), err=as_json)
            if report.compiles_kernel:
                log("note: the kernel's source or build tools change, so it must be compiled again")

        effects = bumps.SideEffects(
            catalogue=lambda tree: commands.open_catalogue(tree, request.store, note, progress),
            check=_check,
            log=log,
            complete=lambda report: _with_known_fixes(report, root, directory),
            show=show,
        )
        result = bumps.bump(request, effects)
    print_result(result, names, open_checkout(root, brand), as_json=as_json)


def print_result(
    result: bumps.Result, names: Sequence[str], checkout: Checkout, *, as_json: bool
) -> None:
    """Print the outcome. In a product, the commit is the one in the product's repository."""
    channel = checkout.hotfix_channel() or "alpha"
    if result.commit and checkout.product:
        result = dataclasses.replace(result, commit=checkout.product.product_commit(result.commit))
    if as_json:
        report = dataclasses.asdict(result.report)
        facts = {"commit": result.commit or None, "compiles_kernel": result.report.compiles_kernel}
        click.echo(json.dumps(facts | report, indent=2))
    if result.commit:
        log(f"committed: {result.report.subject()}")
        suggest("release it", command=f"./strake cut {channel}", err=True)
    elif result.report.changes:
        log(f"{counted(len(result.report.changes), 'package')} would change; nothing was committed")
    elif result.report.kept_back:
        log("holds keep back every update that the mirror has")
    else:
        log(f"the mirror has no update for {', '.join(names) or 'any package'}")


def _check(root: Path, brand: Brand) -> None:
    """Build what a release of the brand needs from packages, and boot each of its flavors.

    Then record the image's inventory again: the list of its files, units and users, which `./strake
    config check` reads. `root` is the temporary clone with the updated locks.
    """
    built = artifact_set(root, brand, versions.load(root).version)
    # Formats such as qcow2 only wrap the disk image, so they are not built.
    formats = {image_format.name for image_format in table.load(root / FORMATS_FILE)}
    wrappers = {variant.role(format_name) for format_name in formats for variant in brand.variants}
    targets = [target for target in built.targets if target.partition(":")[2] not in wrappers]
    if assembled_product() is None:
        targets = list(dict.fromkeys([*targets, _BASE_TREE]))
    inventories = _inventories(root, brand, built)
    _build(root, targets)
    _require_healthy_boots(root, brand, built)
    log("update the inventory of the image")
    for options, root_tar in inventories.items():
        argv = (str(root / "strake"), "config", "inventory", *options, "--root-tar", str(root_tar))
        run(argv, base=os.environ, cwd=root)


def _inventories(root: Path, brand: Brand, built: ArtifactSet) -> dict[tuple[str, ...], Path]:
    """Return the options of each run of `./strake config inventory`, and the root.tar it reads."""
    name = brand.directory.name
    inventories: dict[tuple[str, ...], Path] = {}
    # In Strake's own repository, unlike in a product, the bump also updates the packages that all
    # brands share. So the default brand's inventory is recorded, whichever brand was asked for.
    if assembled_product() is None:
        inventories["--brand", DEFAULT_BRAND] = root / "dist/os.rootfs/tree/root.tar"
    if name == DEFAULT_BRAND and flavors.METAL in brand.flavors:
        metal = ("--brand", name, "--flavor", flavors.METAL)
        inventories[metal] = built.output("metal-tree", "root.tar", root)
    if (brand.directory / "inventory.json").exists():
        inventories["--brand", name] = built.output("tree", "root.tar", root)
    return inventories


def _require_healthy_boots(root: Path, brand: Brand, built: ArtifactSet) -> None:
    for variant in brand.variants:
        log(f"boot the {variant.title}")
        if problems := boot_problems(built.output(variant.image_role, "disk.raw.zst", root).parent):
            lines = "".join(f"\n  {problem}" for problem in problems)
            raise BumpError(f"the updated {variant.title} does not boot to a healthy state:{lines}")


def _build(root: Path, targets: Sequence[str]) -> None:
    log(f"build {counted(len(targets), 'target')}")
    endpoint = remote.configured()
    # Pants' daemon would keep running after the temporary clone is deleted.
    options = ("--no-pantsd", *(remote.pants_options(endpoint) if endpoint else ()))
    durations = Durations(cache_dir() / f"durations{'-remote' if endpoint else ''}.json")
    with Progress(durations, targets=targets) as progress:
        pants.package(targets, root, store_dir(), progress.report, options=options)


def _with_known_fixes(report: Report, root: Path, brand: Path) -> Report:
    """Add more fixed CVEs to a report, which so far has those that the changelogs name.

    They come from the vulnerability feeds that `./strake audit` has cached. Nothing is downloaded.
    Without usable feeds, the report stays as it is.
    """
    if not any(change.sources for change in report.changes):
        return report
    locked = {
        package.name: package.version for package in lock.load(commands.lock_path(root)).packages
    }
    # The version of base-files starts with the number of the Debian release, as in 13.8.
    debian_release = locked.get("base-files", "").partition(".")[0]
    try:
        feeds = open_feeds(FeedFlags(offline=True), audit_settings.load(brand))
        # `change` is a source package's name, its old version and its new version.
        return report.with_fixes(
            lambda *change: assess.fixed_between(feeds, debian_release, *change)
        )
    except AuditError as error:
        log(f"note: only changelogs name the fixed CVEs, because {error.message}")
        return report


def _daily_task(
    names: Sequence[str], brand: str, repository: Path | None, *, dry_run: bool, as_json: bool
) -> schedule.Task:
    """Return this `bump` invocation with absolute paths, so that it can run anywhere."""
    argv = [str((assembled_product() or repo_root()) / "strake"), "bump", "--brand", brand]
    if repository:
        argv += ["--repository", str(repository.resolve())]
    if dry_run:
        argv.append("--dry-run")
    if as_json:
        argv.append("--json")
    argv += [word for name in names for word in ("--only", name)]
    return schedule.Task(argv, f"bump-{brand}", f"Update the Debian packages of {brand}", hour=5)
