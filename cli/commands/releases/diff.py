"""`./strake diff`: show the changes between two releases."""

import json
import os
from dataclasses import replace
from pathlib import Path

import click

from cli.builds import run_build
from cli.options.architectures import ARCHITECTURE
from cli.options.release_options import (
    brand_dir,
    complete_versions,
    keys_option,
    open_repository,
    repository_option,
)
from cli.paths import CallerPath, resolve_from_caller
from release.contents.artifacts import artifact_set
from release.publishing import diff as differences
from release.publishing import theme
from release.repository import Repository
from release.source_tree.versions import load
from services.lib.errors import StrakeError
from services.lib.release import architectures, variants
from services.lib.release.variants import Variant
from services.lib.release.version import parse_version
from tools.brand import load_brand
from tools.workspace import repo_root


@click.command()
@click.argument("before", required=False, shell_complete=complete_versions)
@click.argument("after", required=False, shell_complete=complete_versions)
@click.option(
    "--arch",
    type=ARCHITECTURE,
    default=architectures.DEFAULT.name,
    show_default=True,
    help="The architecture to compare.",
)
@repository_option
@keys_option
@click.option("--json", "as_json", is_flag=True, help="Print the diff as JSON.")
@click.option(
    "--html",
    "page",
    type=CallerPath(dir_okay=False),
    help="Write the diff to this HTML file.",
)
@click.option("--all", "everything", is_flag=True, help="Do not truncate long lists of changes.")
def diff(
    before: str | None,
    after: str | None,
    arch: str,
    repository: Path | None,
    keys: Path | None,
    brand: str,
    as_json: bool,
    page: Path | None,
    everything: bool,
) -> None:
    """Show the changes between releases BEFORE and AFTER.

    Each is a version, or a directory that contains a release manifest. Without AFTER, the working
    tree is built and compared. BEFORE defaults to the newest release.

    The diff covers the download size of the update, security fixes listed in changelogs, packages,
    kernel options, hardening, enabled units, library symbols, files (with line diffs of small text
    files) and sizes. On x86-64, it covers the brand's first flavor and its kernel modules.

    \b
    ./strake diff                      show what the next release would change
    ./strake diff 400.0.0 401.0.0
    ./strake diff 400.0.0 401.0.0 --html changes.html
    """
    repo = None
    variant = variants.of(architectures.named(arch))
    # The repository is needed to look up a version, and to find the newest release.
    names_version = any(text and not _is_directory(text) for text in (before, after))
    if names_version or not before:
        repo = open_repository(repository, keys, brand)
    old = _contents(before, repo, variant)
    if after:
        new = _contents(after, repo, variant)
    else:
        new = _unreleased(brand, variant)
        # Only some artifacts were built. The others must not look as if they had been removed.
        old = replace(old, sizes={kind: old.sizes[kind] for kind in old.sizes if kind in new.sizes})
    changes = differences.compare(old, new, differences.download_size(old, new))
    try:
        changes = differences.with_line_diffs(changes, old, new, differences.read_slot)
    except StrakeError as error:
        click.echo(f"note: line diffs of text files are not available: {error.message}", err=True)
    if page is not None:
        page.write_text(differences.render_page(changes, theme.load(brand_dir(brand))), "utf-8")
        click.echo(f"written to {page}", err=True)
    if as_json:
        click.echo(json.dumps(changes.as_json(), indent=1))
    elif page is None:
        limit = None if everything else differences.DEFAULT_LIMIT
        click.echo(differences.render(changes, limit))


def _contents(
    text: str | None, repository: Repository | None, variant: Variant
) -> differences.ReleaseContents:
    """Read the release that `text` names: a directory, a version, or if None, the newest one."""
    if text and _is_directory(text):
        return differences.from_directory(resolve_from_caller(Path(text)), variant)
    assert repository is not None
    return differences.find(repository, parse_version(text) if text else None, variant)


def _unreleased(name: str, variant: Variant) -> differences.ReleaseContents:
    """Build the artifacts of the working tree that a diff needs."""
    root = repo_root()
    brand = load_brand(brand_dir(name))
    variant = variants.of(variant.architecture, brand.variants[0].flavor)
    if variant not in brand.variants:
        raise click.UsageError(f"{brand.name} has no build for {variant}: leave out --arch")
    version = load(root).version
    built = artifact_set(root, brand, version)
    artifacts = [built.by_kind(kind) for kind in differences.kinds(variant)]
    # The brand's own kernel modules are described by further SBOMs, and exist only on x86-64.
    has_drivers = variant.is_x86 and bool(brand.kernel_modules)
    sboms = [spec for spec in built.specs if has_drivers and spec.kind in differences.DRIVER_KINDS]
    run_build(*dict.fromkeys(spec.address for spec in (*artifacts, *sboms)))
    files = {spec.kind: spec.path(root) for spec in artifacts}
    title = f"{brand.name}, not yet released"
    paths = [spec.path(root) for spec in sboms]
    return differences.from_build(title, version, files, variant, paths)


def _is_directory(text: str) -> bool:
    """Return whether an argument is a path, and not a version. With a slash, it need not exist."""
    return os.sep in text or resolve_from_caller(Path(text)).is_dir()
