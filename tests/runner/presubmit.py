"""Choose the tests of one change: the unit tests that depend on it, and the labs of its areas.

Neither needs the kernel, root, or any file that a clone lacks.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from pathlib import Path

from release.workflows.qualify import table
from release.workflows.qualify.table import SOURCE_TIERS, TIER_VARIABLE, Check, Tier
from services.lib.proc import run
from tools.lab import mode
from tools.lab.mode import Mode

WITHOUT_DISK_IMAGE = "--tag=-disk-image"
"""The option of Pants that leaves out the labs that need a virtual machine on this host."""


@dataclass(frozen=True, slots=True)
class PresubmitPlan:
    """The tests to run, and the other checks of CI that the change can affect."""

    unit_tests: tuple[str, ...]
    labs: tuple[Check, ...]
    left_out: tuple[Check, ...]

    @property
    def files(self) -> tuple[str, ...]:
        """All test files to run."""
        return (*self.unit_tests, *(file for lab in self.labs for file in lab.tests))


def choose(changed: Sequence[str], dependents: Collection[str], lab: Mode) -> PresubmitPlan:
    """Return the plan for the changed files, given the test files that depend on them."""
    checks = table.load()
    listed = {file for check in checks for file in check.tests}
    affected = table.affected((check for check in checks if check.tier in SOURCE_TIERS), changed)
    labs = tuple(check for check in affected if {"lab", "namespaces"} & set(check.needs))
    if lab is Mode.MACHINES:
        labs = ()
    left_out = tuple(check for check in affected if check not in labs)
    return PresubmitPlan(tuple(sorted(set(dependents) - listed)), labs, left_out)


def dependent_tests(root: Path, since: str, changed: Sequence[str], lab: Mode) -> set[str]:
    """Ask Pants for the test files that depend on the changes. Raises ProgramError.

    Pants knows neither a new test without a BUILD file, nor who imported a deleted module. So
    changed tests are added, and those beside a deleted file.
    """
    options = ("--changed-dependents=transitive", "--filter-target-type=python_test")
    argv = [str(root / "pants"), f"--changed-since={since}", *options, "list"]
    # BUILD files read the variables, so with other values the test run would parse them again.
    variables = {mode.VARIABLE: lab, TIER_VARIABLE: Tier.CHANGE}
    addresses = run(argv, env=variables, base=os.environ, cwd=root).text.splitlines()
    found = {address.partition(":")[0] for address in addresses}
    for path in changed:
        if not (root / path).exists():
            neighbours = (root / path).parent.glob("*_test.py")
            found.update(str(file.relative_to(root)) for file in neighbours)
        elif path.endswith("_test.py"):
            found.add(path)
    return found
