"""`./strake presubmit`: format, lint and test one change."""

import json
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import click

from cli.progress.builds import log, spinner
from release.source_tree.git import WorkTree
from services.lib.text.plural import counted
from tests.runner.junit_summary import Counts
from tests.runner.package_prefetch import prefetch_packages
from tests.runner.presubmit import PresubmitPlan, SourceChange, choose, dependent_tests, own_tests
from tests.runner.presubmit_steps import PresubmitSteps, StepResult
from tests.runner.progress import verdict
from tests.runner.specs import Specs
from tools.buildsystem.editor_venv import EditorTools
from tools.lab import mode
from tools.workspace import cache_dir, repo_root

_BASES = ("origin/main", "main")
_MOST_FILES_WITHOUT_PANTS = 60
"""With more test files, Pants' parallel batches and its cache make up for its slow start."""


@click.command()
@click.option(
    "--changed-since",
    "since",
    metavar="REV",
    help="The branch or commit that you started from.  [default: origin/main, main or HEAD]",
)
@click.option(
    "--dependents",
    is_flag=True,
    help="Also run the unit tests that depend on your change, and the labs that it can affect.",
)
@click.option("--list", "list_only", is_flag=True, help="Run nothing; print the test files.")
@click.option("--json", "as_json", is_flag=True, help="With --list, print JSON.")
def presubmit(since: str | None, dependents: bool, list_only: bool, as_json: bool) -> None:
    """Format, lint, type-check and test what you have changed. Run it before a commit.

    \b
    ./strake presubmit                         your commits and uncommitted files
    ./strake presubmit --changed-since HEAD    only the uncommitted files
    ./strake presubmit --dependents            also test what depends on them

    It runs the unit tests of the changed packages, and updates the generated pages and the image's
    inventory. It compiles no kernel and boots no machine. It names the checks that it leaves to
    `./pants test --tier=merge ::`, which a change must still pass in CI.
    """
    if as_json and not list_only:
        raise click.UsageError("--json needs --list")
    started = time.monotonic()
    root = repo_root()
    tree = WorkTree(root)
    since = since or next((base for base in _BASES if tree.resolve(base)), "HEAD")
    change = SourceChange.since(tree, since)
    log(f"{counted(len(change.paths), 'file')} changed since {since}")
    plan = _plan(root, change, since, dependents=dependents)
    if as_json:
        labs = [check.name for check in plan.labs]
        left_out = [check.name for check in plan.left_out]
        click.echo(json.dumps({"files": plan.files, "labs": labs, "left_out": left_out}, indent=2))
    elif list_only:
        for file in plan.files:
            click.echo(file)
    elif not change.paths:
        log("nothing was checked, and no test was run")
    else:
        Specs.parse(change.paths, root).require_build_files(root)
        results, counts = _run(root, change, plan, dependents=dependents)
        sys.exit(_report(results, counts, time.monotonic() - started))


def _plan(root: Path, change: SourceChange, since: str, *, dependents: bool) -> PresubmitPlan:
    """Choose the tests, and say what is left to CI."""
    tests = own_tests(root, change)
    # A lab test runs several systems on a private network. `lab` says how this host can run them:
    # in namespaces, or only as virtual machines, which this command never boots.
    lab = mode.choose() if dependents else None
    if dependents and change.paths:
        with spinner("finding the tests that depend on them"):
            tests |= dependent_tests(root, since)
    plan = choose(change.paths, tests, lab.mode if lab else None)
    labs = ", ".join(check.name for check in plan.labs)
    log(f"{counted(len(plan.unit_tests), 'unit test file')}; labs: {labs or 'none'}")
    if plan.left_out:
        log(f"Left to CI: {', '.join(check.name for check in plan.left_out)}")
    if lab and plan.left_out and lab.mode is mode.Mode.MACHINES:
        log(f"Labs are left out, because {lab.reason}.\nhint: {lab.hint}")
    if lab and plan.labs and lab.mode is mode.Mode.USER_NAMESPACES:
        log("The lab tests that need root or a virtual machine are left out.")
    return plan


def _run(
    root: Path, change: SourceChange, plan: PresubmitPlan, *, dependents: bool
) -> tuple[list[StepResult], Counts]:
    """Rewrite what is formatted or generated, and run the linters beside the tests."""
    steps = PresubmitSteps(root, change.paths, EditorTools.install(root, cache_dir()))
    results = [steps.format()]
    counts = Counts()
    with ThreadPoolExecutor(1) as pool:
        linters = (steps.lint_python, steps.lint_scripts, steps.check_types)
        running = [pool.submit(linter) for linter in linters]
        for flavor in change.outdated_inventories():
            with spinner(f"building the {flavor} flavor's root file system, for its inventory"):
                results.append(steps.generate("config", "inventory", "--flavor", flavor))
        if change.may_outdate_pages(root):
            with spinner("updating the generated pages"):
                results.append(steps.generate("docs", "generate"))
        if plan.labs:
            prefetch_packages(root)  # Tests cannot download what the mirrors have dropped.
        if plan.files:
            with_pants = dependents or len(plan.files) > _MOST_FILES_WITHOUT_PANTS
            tested, counts = steps.test(plan.files, with_pants=with_pants)
            results.append(tested)
        with spinner("waiting for the linters"):
            return [*results, *(future.result() for future in running)], counts


def _report(results: list[StepResult], counts: Counts, seconds: float) -> int:
    """Print what was rewritten, then the failures, and last the verdict. Return the exit status."""
    for result in sorted(results, key=lambda result: not result.has_passed):
        if result.output:
            log(result.output)
    failed = [result.name for result in results if not result.has_passed]
    for test in counts.failures:
        log(f"FAILED {test}")
    remarks = [f"see the output of {', '.join(failed)}"] if failed else []
    log(verdict(counts, seconds, remarks, has_passed=not failed))
    return 1 if failed else 0
