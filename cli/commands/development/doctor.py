"""`./strake doctor`: check the prerequisites of the build host."""

import json
import sys

import click

from services.lib.cli.table import table_row
from tools.buildsystem.doctor import CHECKS, BuildDirs, State
from tools.workspace import cache_dir, repo_root, store_dir

_COLOURS = {
    State.GOOD: "green",
    State.SLOW: "yellow",
    State.TESTS_ONLY: "yellow",
    State.MISSING: "red",
}


@click.command()
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def doctor(as_json: bool) -> None:
    """Check that this host can build, boot and test Strake, and say how to fix what is missing.

    The checks perform real operations: they enter a sandbox and the namespaces of a lab, and reach
    the Debian mirror, the Python package index, npm's registry and conda-forge.

    Exits with status 1 if something is missing that a build needs. `tests` marks what only the
    tests need.
    """
    dirs = BuildDirs(repo_root(), cache_dir(), store_dir())
    findings = {}
    for subject, check in CHECKS.items():
        finding = check(dirs)
        findings[subject] = finding
        if as_json:
            continue
        line = table_row((finding.state, subject, finding.detail), (7, 16), gap=1)
        state, _, rest = line.partition(" ")
        click.echo(f"{click.style(state, _COLOURS[finding.state])} {rest}")
        if finding.hint:
            click.echo(f"{'':8}hint: {finding.hint}")
    if as_json:
        document = {
            subject: {"state": finding.state, "said": finding.detail, "hint": finding.hint}
            for subject, finding in findings.items()
        }
        click.echo(json.dumps(document))
    is_missing = any(finding.state is State.MISSING for finding in findings.values())
    sys.exit(1 if is_missing else 0)
