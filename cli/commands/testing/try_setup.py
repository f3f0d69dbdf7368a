"""Run a scenario from the command line, with the progress of builds and with its exit status.

A scenario's *subject* is where its images come from: a published release under qualification, or
else a build of the work tree.
"""

import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import click

from cli.builds import run_build
from cli.machines import vm_programs
from cli.options.release_options import brand_dir
from release.contents.artifacts import DEFAULT_BRAND, brand_target
from services.lib.errors import StrakeError
from tests.harness.scenario.context import Context, exit_status
from tests.harness.scenario.errors import ExitStatus
from tests.harness.under_test import TREE, PrebuiltSubject, WorkTreeSubject, current
from tools.brand import load_brand
from tools.buildsystem.pants import BuildResult
from tools.lab import ContainerBackend
from tools.workspace import repo_root

_PREFIXES = {
    ExitStatus.CANNOT_RUN: "error: this host cannot run the scenario:",
    ExitStatus.NOT_APPLICABLE: "not applicable:",
}


@contextmanager
def scenario(
    built: Mapping[str, Path | None] | None = None, brand: str = DEFAULT_BRAND
) -> Iterator[Context]:
    """Yield the context of a scenario. Exit with 77 or 78 if it cannot run or does not apply.

    Args:
        built: for each target, the directory of an earlier build that the user has given, as with
            `--image`. A target whose value is None comes from the subject as usual.
        brand: the brand to build, if the subject is the work tree.
    """
    subject = current(partial(_build, brand))
    if given := {target: directory for target, directory in (built or {}).items() if directory}:
        subject = PrebuiltSubject(given, subject)
    try:
        with Context.opened(subject, click.echo, vm_programs) as context:
            yield context
    except StrakeError as error:
        status = exit_status(error)
        if status is ExitStatus.FAILED:
            raise
        click.echo(error.render().replace("error:", _PREFIXES[status], 1), err=True)
        sys.exit(status)


def containers() -> ContainerBackend:
    """Return a backend that runs this tree's root file system in namespaces."""
    return ContainerBackend(WorkTreeSubject(run_build).file(TREE, "root.tar"))


def _build(brand: str, target: str) -> BuildResult:
    if brand != DEFAULT_BRAND:
        target = brand_target(repo_root(), load_brand(brand_dir(brand)), target)
    return run_build(target)
