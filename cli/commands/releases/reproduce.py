"""`./strake reproduce`: check that a target or a published release is reproducible."""

import json
import re
import shutil
import sys
from dataclasses import asdict
from pathlib import Path
from typing import Any

import click

from cli.builds import image_target, product_target
from cli.commands.releases.reproduce_release import Options, reproduce_from_url, reproduce_release
from cli.options.completers import complete_targets
from cli.options.rebuilders import rebuilders_option
from cli.options.release_options import (
    REPOSITORY_DEFAULT,
    RepositoryPath,
    complete_versions,
    keys_option,
)
from cli.paths import CallerPath
from cli.progress.build_monitor import monitor_build
from cli.progress.builds import Durations
from cli.remote import stay_local
from services.lib import trust
from services.lib.cli.table import table_lines
from services.lib.release.version import parse_version
from tools import reproduce as builds
from tools.debian import lock, toolstree
from tools.workspace import cache_dir, repo_root, store_dir

_SHOWN_LINES = 60
_VERSION = re.compile(r"\d+\.\d+\.\d+")


class _RepositoryOrUrl(RepositoryPath):
    def convert(
        self, value: Any, param: click.Parameter | None, context: click.Context | None
    ) -> Any:
        return value if trust.is_url(str(value)) else super().convert(value, param, context)


def _complete_versions_and_targets(
    context: click.Context, parameter: click.Parameter, prefix: str
) -> list[str]:
    return [
        *complete_versions(context, parameter, prefix),
        *complete_targets(context, parameter, prefix),
    ]


@click.command()
@click.argument("target", required=False, shell_complete=_complete_versions_and_targets)
@click.option("--json", "as_json", is_flag=True, help="Print the comparison as JSON.")
@click.option("--keep", is_flag=True, help="Keep both builds for inspection.")
@click.option(
    "--repository",
    type=_RepositoryOrUrl(),
    metavar="LOCATION",
    envvar="STRAKE_REPOSITORY",
    help=f"The release repository: a directory, a bucket or a URL.  {REPOSITORY_DEFAULT}",
)
@keys_option
@rebuilders_option
@click.option("--key", help="For a release: sign the statement with this key, such as file:me.pem.")
@click.option("--threshold", default=1, help="For a release: number of rebuilders required.")
@click.option(
    "--status", is_flag=True, help="For a release: do not rebuild; show the reproductions so far."
)
@click.option(
    "--add",
    type=CallerPath(dir_okay=False),
    help="For a release: import this statement from another rebuilder.",
)
def reproduce(
    target: str | None,
    as_json: bool,
    keep: bool,
    repository: Path | str | None,
    keys: Path | None,
    brand: str,
    trusted: Path | None,
    key: str | None,
    threshold: int,
    status: bool,
    add: Path | None,
) -> None:
    """Check that TARGET, a build target or a release version, is reproducible.

    A target is built twice from empty caches, and every artifact is compared. The second build uses
    a different directory, umask, time zone, locale, host name, UID and home directory, and one CPU.
    For a whole image, this takes as long as two cold builds.

    A release, such as 400.0.0, is rebuilt from its commit in a clean clone with empty caches. The
    result is recorded in a signed statement, which is stored with the repository. If that is a URL,
    the statement is saved in the current directory. Use --add to import such statements.

    All builds run on this host, even with --remote.

    Exits with status 1 if any artifact differs. For a target, diffoscope shows the differences.
    """
    stay_local("reproduce trusts neither a worker nor a cache")
    target = product_target(target or image_target(brand))
    # `repository` is a string if it is a URL, and otherwise a Path or None.
    if _VERSION.fullmatch(target):
        options = Options(
            repository=None if isinstance(repository, str) else repository,
            keys=keys,
            brand=brand,
            trusted=trusted,
            key=key,
            threshold=threshold,
            status=status,
            add=add,
            as_json=as_json,
        )
        if isinstance(repository, str):
            reproduce_from_url(parse_version(target), repository, options)
        else:
            reproduce_release(parse_version(target), options)
    else:
        _reproduce_target(target, as_json=as_json, keep=keep)


def _reproduce_target(target: str, *, as_json: bool, keep: bool) -> None:
    root = repo_root()
    store = store_dir()
    work = cache_dir() / "reproduce" / target.replace("/", ".").replace(":", "-")
    shutil.rmtree(work, ignore_errors=True)
    dists = [_build(target, variation, root, work) for variation in builds.VARIATIONS]
    rows = builds.compare(*dists)
    if as_json:
        click.echo(json.dumps([{**asdict(row), "same": row.same} for row in rows], indent=2))
    else:
        _print_table(rows)
    different = [row for row in rows if not row.same]
    for row in different:
        _explain(row, dists, root, store, work)
    if different:
        click.echo(f"error: {len(different)} of {len(rows)} artifacts differ", err=True)
        click.echo(f"hint: both builds are kept in {work}", err=True)
        sys.exit(1)
    if not keep:
        shutil.rmtree(work, ignore_errors=True)


def _build(target: str, variation: builds.Variation, root: Path, work: Path) -> Path:
    """Build a target in one of the two varied environments, and return its dist directory."""
    text = f"{variation.name} build: umask {variation.umask:03o}, {variation.timezone}, "
    cpus = "one CPU" if variation.cpus == 1 else "all CPUs"
    text += f"{variation.locale}, {cpus}"
    log = work / f"{variation.name}.log"
    cache = work / variation.name / "cache"
    durations = Durations(cache_dir() / f"durations-{variation.name}.json")
    with monitor_build(text, cache, log, durations) as on_line:
        return builds.build_varied(target, variation, root, work, on_line)


def _print_table(rows: tuple[builds.Comparison, ...]) -> None:
    table: list[tuple[object, ...]] = [("artifact", "bytes", "sha256", "reproduced")]
    for row in rows:
        mark = "yes" if row.same else f"NO: {row.second or 'missing'}"
        table.append((row.path, row.size, row.first or "missing", mark))
    click.echo("\n".join(table_lines(table, min_widths=(0, 12, 64), right=(1,))))


def _explain(
    row: builds.Comparison, dists: list[Path], root: Path, store: Path, work: Path
) -> None:
    """Print the start of diffoscope's report on an artifact, unless one build lacks the file."""
    first, second = (dist / row.path for dist in dists)
    if not (first.exists() and second.exists()):
        return
    packages = lock.load(root / "os/packages/packages.lock").subset("diff")
    tree = toolstree.materialise(packages, store, lambda _: None)
    report = work / f"{row.path.replace('/', '.')}.diff.txt"
    lines = builds.explain(first, second, tree, report).splitlines()
    click.echo("\n".join(lines[:_SHOWN_LINES]))
    if len(lines) > _SHOWN_LINES:
        click.echo(f"… {len(lines) - _SHOWN_LINES} more lines in {report}")
