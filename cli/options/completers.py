"""Shell completion callbacks for brands, checks and build targets."""

__lazy_modules__ = [
    "cli.progress.builds",
    "release.contents.artifacts",
    "release.source_tree.versions",
    "release.workflows.qualify",
    "tools.brand",
]

import json
from collections.abc import Iterable
from pathlib import Path

import click

from cli.progress.builds import target_address
from release.contents.artifacts import artifact_set
from release.source_tree.versions import load
from release.workflows.qualify import table
from tools.brand import load_brand
from tools.workspace import cache_dir, repo_root


def brand_names(root: Path) -> list[str]:
    """Return the names of the brands in a source tree."""
    return sorted(path.parent.name for path in (root / "os/brands").glob("*/brand.toml"))


def complete_brands(context: click.Context, parameter: click.Parameter, prefix: str) -> list[str]:
    """Complete a brand name."""
    return _with_prefix(prefix, brand_names(repo_root()))


def complete_checks(context: click.Context, parameter: click.Parameter, prefix: str) -> list[str]:
    """Complete the last name in a comma-separated list of qualification checks."""
    before, comma, _ = prefix.rpartition(",")
    return _with_prefix(prefix, (f"{before}{comma}{check.name}" for check in table.load()))


def complete_targets(context: click.Context, parameter: click.Parameter, prefix: str) -> list[str]:
    """Complete a target: a release artifact, or any target that was built on this host."""
    root = repo_root()
    targets: set[str] = set()
    for name in brand_names(root):
        brand = load_brand(root / "os/brands" / name)
        targets.update(artifact_set(root, brand, load(root).version).targets)
    # The progress display keeps the duration of every step that has run, by the step's name.
    try:
        durations = json.loads((cache_dir() / "durations.json").read_text())
    except OSError, ValueError:
        durations = {}
    # A key with a space, such as "RUN: seconds", is the total of a whole run and names no step.
    built = {target_address(step) for step in durations if " " not in step}
    return _with_prefix(prefix, sorted(targets | built))


def _with_prefix(prefix: str, names: Iterable[str]) -> list[str]:
    return [name for name in names if name.startswith(prefix)]
