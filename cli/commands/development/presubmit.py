"""`./strake presubmit`: run the tests of one change."""

from __future__ import annotations

import json
import os
import sys

import click

from cli.progress.builds import log, spinner
from release.source_tree.git import WorkTree
from release.workflows.qualify.table import TIER_VARIABLE, Tier
from services.lib.text.plural import counted
from tests.runner.package_prefetch import prefetch_packages
from tests.runner.pants_tiers import run_in_turn
from tests.runner.presubmit import WITHOUT_DISK_IMAGE, choose, dependent_tests
from tools.lab import mode
from tools.workspace import repo_root

_BASES = ("origin/main", "main")


@click.command()
@click.option(
    "--changed-since",
    "since",
    metavar="REV",
    help="The branch or commit that you started from.  [default: origin/main, main or HEAD]",
)
@click.option("--list", "list_only", is_flag=True, help="Run nothing; print the test files.")
@click.option("--json", "as_json", is_flag=True, help="With --list, print JSON.")
def presubmit(since: str | None, list_only: bool, as_json: bool) -> None:
    """Run the unit tests that depend on your change, and the labs that it can affect.

    \b
    ./strake presubmit                         your commits and uncommitted files
    ./strake presubmit --changed-since HEAD    only the uncommitted files

    This compiles no kernel and boots no machine. It names the checks that it leaves to
    `./pants test --tier=merge ::`, which a change must still pass in CI.
    """
    if as_json and not list_only:
        raise click.UsageError("--json needs --list")
    root = repo_root()
    tree = WorkTree(root)
    if since is None:
        existing = [base for base in _BASES if tree.resolve(base)]
        since = existing[0] if existing else "HEAD"
    changed = tree.changed_since(since)
    log(f"{counted(len(changed), 'file')} changed since {since}")
    lab = mode.choose()
    dependents: set[str] = set()
    if changed:
        with spinner("finding the tests that depend on them"):
            dependents = dependent_tests(root, since, changed, lab.mode)
    plan = choose(changed, dependents, lab.mode)
    labs = [check.name for check in plan.labs]
    left_out = [check.name for check in plan.left_out]
    log(f"{counted(len(plan.unit_tests), 'unit test file')}; labs: {', '.join(labs) or 'none'}")
    status = 0
    if as_json:
        click.echo(json.dumps({"files": plan.files, "labs": labs, "left_out": left_out}, indent=2))
    elif list_only:
        for file in plan.files:
            click.echo(file)
    elif plan.files:
        prefetch_packages(root)
        command = [str(root / "pants"), WITHOUT_DISK_IMAGE, "test", *plan.files]
        status, _ = run_in_turn([command], {**os.environ, TIER_VARIABLE: Tier.CHANGE})
    else:
        log("no test was run")
    if left_out:
        log(f"Left to `./pants test --tier=merge ::`: {', '.join(left_out)}")
    if left_out and lab.mode is mode.Mode.MACHINES:
        log(f"Labs are left out, because {lab.reason}.\nhint: {lab.hint}")
    if labs and lab.mode is mode.Mode.USER_NAMESPACES:
        log("The lab tests that need root or a virtual machine are left out.")
    sys.exit(status)
