"""Run `./pants test`, limited to a tier if it is asked for whole directories.

    python3 -m tests.runner.pants_tiers PYTHON RUN_PANTS [--tier=merge] ARGUMENT...

tests/checks.toml lists the *checks*, which are the tests that are more than unit tests. A check's
*tier* says when it runs: on each change, before a merge, or before a release.

The default is the change tier, which compiles no kernel. `STRAKE_TIER` then tells the costliest
tests to run at a smaller size. The merge tier includes the change tier, and runs each test once, at
full size.

A *lab* is one or more Strake systems that a test boots, in namespaces if the host allows it, and
otherwise in virtual machines. In the change tier, those machines boot the metal flavor, which has
Debian's kernel. This program chooses the mode, and passes it on in `STRAKE_LAB`. BUILD files then
build a disk image only if the labs need one, and Pants never reuses a result of the other mode.

`./pants` starts this program before any Python package is installed, so it can import none.
"""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
import textwrap
from collections.abc import Mapping, Sequence
from dataclasses import replace
from itertools import takewhile
from pathlib import Path

from release.workflows.qualify import table
from release.workflows.qualify.table import SOURCE_TIERS, TIER_VARIABLE, Check, Tier
from services.lib.errors import StrakeError
from tests.runner import unit_programs
from tests.runner.package_prefetch import keep_default_mirror, prefetch_packages
from tests.runner.presubmit import WITHOUT_DISK_IMAGE
from tests.runner.specs import Specs
from tools.lab import mode
from tools.lab.cgroups import can_create_cgroups
from tools.lab.mode import Choice, Mode
from tools.vm.accel import Host, kvm_host_problem

_EMULATION_FACTOR = 8
"""How much longer a lab takes in emulated machines than in namespaces."""
_SMALL_HOST_CPUS = 2
_KERNEL_CPU_MINUTES = 60
_LAB_TREE = "os/rootfs:tree"


def without_tier(arguments: Sequence[str]) -> tuple[list[str], Tier]:
    """Take `--tier` out of the arguments for Pants. Raises StrakeError for an unknown tier."""
    own = list(takewhile(lambda word: word != "--", arguments))
    kept, name, words = [], str(Tier.CHANGE), iter(own)
    for word in words:
        if word == "--tier":
            name = next(words, "")
        elif word.startswith("--tier="):
            name = word.partition("=")[2]
        else:
            kept.append(word)
    if name not in SOURCE_TIERS:
        raise StrakeError(
            f"--tier takes {' or '.join(SOURCE_TIERS)}, not {name!r}",
            "for the later tiers, run",
            command="./strake qualify --channel beta",
        )
    return [*kept, *arguments[len(own) :]], Tier(name)


def is_limited(arguments: Sequence[str]) -> bool:
    """Return whether the run is limited to a tier.

    It is if the arguments name directories or have `--changed-since`, unless they select a tag.
    """
    own = list(takewhile(lambda word: word != "--", arguments))
    # A tag is chosen by --tag=slow or --tag=+slow, but not by --tag=-slow.
    if re.search(r"(^| )--(filter-)?tag[= ]\W*(?<!-)\w", " ".join(own)):
        return False
    specs = Specs.parse(own)
    return bool(specs.trees or specs.directories)


def within(checks: Sequence[Check], specs: Specs) -> list[Check]:
    """Return the checks that a tier applies to, each with its files in the chosen directories.

    A file that the user has named is omitted, so that it runs whatever its tier. A check that is a
    command has no files, and is returned only if the whole tree is chosen.
    """
    found = []
    for check in checks:
        tests = tuple(f for f in check.tests if specs.contains(f) and not specs.names(f))
        if tests or ("." in specs.trees and not check.tests):
            found.append(replace(check, tests=tests))
    return found


def left_out(checks: Sequence[Check], lab: Mode, tier: Tier = Tier.CHANGE) -> list[Check]:
    """Return the checks that a tier does not run on this host."""
    return [
        check
        for check in checks
        if check.tier not in (Tier.CHANGE, tier)
        or (lab is Mode.MACHINES and "namespaces" in check.needs)
    ]


def exclusion(checks: Sequence[Check]) -> str:
    """Return the option of Pants that leaves out the test files of these checks."""
    return f"--filter-address-regex=-{_addresses(checks)}"


def _addresses(checks: Sequence[Check]) -> str:
    return "^(" + "|".join(re.escape(file) for check in checks for file in check.tests) + ")"


def parts(
    checks: Sequence[Check], lab: Mode, cpus: int, *, kvm: bool, tier: Tier = Tier.CHANGE
) -> list[str]:
    """Split a tier into one or two runs of Pants, and return the filter option for each.

    An emulated machine needs up to twice the CPU time on a core that it shares, and Pants starts
    tests in no fixed order. So on a small host without KVM, the tests that boot a machine get a
    second run, after the rest.
    """
    others = left_out(checks, lab, tier)
    machines = [check for check in checks if check not in others and "vm" in check.needs]
    if kvm or cpus > _SMALL_HOST_CPUS:
        return [exclusion(others)]
    return [exclusion([*others, *machines]), f"--filter-address-regex=+{_addresses(machines)}"]


def runs_labs(checks: Sequence[Check], arguments: Sequence[str]) -> bool:
    """Return whether these arguments of Pants are sure to run a lab.

    They are not if an option may select other tests, as `--tag=-e2e` does. The option with which
    `./strake presubmit` leaves out disk images keeps the labs.
    """
    own = takewhile(lambda word: word != "--", arguments)
    options = {word for word in own if word.startswith("-")}
    if options - {"--force", WITHOUT_DISK_IMAGE}:
        return False
    specs = Specs.parse(arguments)
    labs = (check for check in checks if check.tier is Tier.CHANGE and "lab" in check.needs)
    return any(specs.contains(file) or specs.names(file) for lab in labs for file in lab.tests)


def announcement(checks: Sequence[Check], tier: Tier, cpus: int) -> str:
    """Return what a run of these checks builds, or an empty string if they need no image."""
    needs = {need for check in checks if check.tier is Tier.CHANGE for need in check.needs}
    builds = []
    if needs & {"lab", "namespaces"}:
        builds.append("the root file system, for the labs")
    if "vm" in needs:
        builds.append("the disk image of `./strake boot`")
    if tier is Tier.MERGE and any(check.tier is Tier.MERGE for check in checks):
        minutes = round(_KERNEL_CPU_MINUTES / cpus)
        builds.append(f"the lean flavor, whose kernel takes about {minutes} minutes to compile")
    elif builds:
        builds.append("no kernel")
    if not builds:
        return ""
    return "\n  - ".join([f"The {tier} tier builds, unless the cache has them:", *builds])


def warning(checks: Sequence[Check], lab: Choice) -> str:
    """Return what to say before a run whose labs are slow, or an empty string."""
    if lab.mode is not Mode.MACHINES:
        return ""
    labs = (check for check in checks if check.tier is Tier.CHANGE and "lab" in check.needs)
    minutes = sum(check.cpu_minutes for check in labs) * _EMULATION_FACTOR
    if not minutes:
        return ""
    return (
        f"warning: labs run in virtual machines, because {lab.reason}. "
        f"Without KVM, that adds about {minutes} minutes.\nhint: {lab.hint}\n"
        "docs/contribute/tests.md lists all that labs need without root."
    )


def summary(checks: Sequence[Check], tier: Tier = Tier.CHANGE) -> str:
    """Return what to say after a run of a tier that left out these checks."""
    lines = []
    for other in Tier:
        names = [check.name for check in checks if check.tier is other]
        if other in (Tier.CHANGE, tier):
            what = "NOT RUN, because this host does not allow namespaces"
        elif other is Tier.MERGE:
            what = "Left to `./pants test --tier=merge ::`"
            names.append("the full size of the costliest tests")
        else:
            what = f"Left to `./strake qualify --channel {other}`"
        if names:
            line = f"{what}: {', '.join(names)}"
            lines.append(textwrap.fill(line, 100, subsequent_indent="  ", break_on_hyphens=False))
    return "\n".join(lines)


def _daemons() -> list[str]:
    """Return the PIDs of this tree's running Pants daemons."""
    pids = (file.read_text().strip() for file in Path(".pids").glob("*/pantsd/pid"))
    return [pid for pid in pids if Path("/proc", pid, "cgroup").exists()]


def _is_in_foreground() -> bool:
    try:
        with open("/dev/tty", "rb", buffering=0) as terminal:
            return os.tcgetpgrp(terminal.fileno()) == os.getpgrp()
    except OSError:
        return False


def run_in_turn(
    commands: Sequence[Sequence[str]], environment: Mapping[str, str]
) -> tuple[int, int]:
    """Run commands until one fails. Return its exit status, or 0, and how many did not start."""
    for started, command in enumerate(commands, 1):
        if status := _run(command, environment):
            return status, len(commands) - started
    return 0, 0


def _run(command: Sequence[str], environment: Mapping[str, str]) -> int:
    with subprocess.Popen(command, env=environment) as process:

        def forward(number: int, frame: object) -> None:
            # A terminal sends Ctrl-C to both processes, and Pants takes a second one as "kill".
            if number != signal.SIGINT or not _is_in_foreground():
                process.send_signal(number)

        numbers = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
        before = {number: signal.signal(number, forward) for number in numbers}
    # Leaving the `with` block has waited for the process to end.
    for number, handler in before.items():
        signal.signal(number, handler)
    return process.returncode if process.returncode >= 0 else 128 - process.returncode


def _require_build_files(specs: Specs) -> None:
    if unseen := specs.without_build_file():
        raise StrakeError(
            f"Pants would not run {', '.join(unseen)}: the directory has no BUILD file",
            'create one with the lines python_sources() and python_tests(name="tests")',
        )


def _pants_environment(arguments: Sequence[str], tier: Tier, lab: Mode) -> dict[str, str]:
    environment = {**os.environ, mode.VARIABLE: lab}
    if lab is Mode.USER_NAMESPACES and not all(map(can_create_cgroups, _daemons())):
        environment["PANTS_PANTSD"] = "false"  # The tests would run in the daemon's cgroup.
    environment["PANTS_PYTEST_VENV_PROGRAMS"] = str(unit_programs.tree(Path()))
    if lab is not Mode.MACHINES and runs_labs(table.load(), arguments):
        # Labs mostly wait, so they should run beside the unit tests, and not after them.
        environment["PANTS_PYTEST_VENV_BUILD_FIRST"] = _LAB_TREE
    if tier is Tier.MERGE:
        environment.pop(TIER_VARIABLE, None)
    elif is_limited(arguments):
        environment[TIER_VARIABLE] = tier
    return environment


def _run_tier(
    pants: Sequence[str],
    arguments: Sequence[str],
    environment: Mapping[str, str],
    tier: Tier,
    lab: Choice,
) -> int:
    """Run only the tests of a tier, say what was left out, and return the exit status."""
    checks, cpus = within(table.load(), Specs.parse(arguments)), len(os.sched_getaffinity(0))
    for text in filter(None, (announcement(checks, tier, cpus), warning(checks, lab))):
        print(text, file=sys.stderr)
    omitted = left_out(checks, lab.mode, tier)
    # Only a run of the whole tree is split, because another filter could leave a part empty.
    if set(arguments) <= {"test", "--force", "::"}:
        kvm = not kvm_host_problem(Host())
        filters = parts(checks, lab.mode, cpus, kvm=kvm, tier=tier)
        commands = [[*pants, option, *arguments] for option in filters]
    elif any(check.tests for check in omitted):
        commands = [[*pants, exclusion(omitted), *arguments]]
    else:
        commands = [[*pants, *arguments]]
    status, not_started = run_in_turn(commands, environment)
    print(f"\nThis was the {tier} tier.\n{summary(omitted, tier)}".rstrip(), file=sys.stderr)
    if not_started:
        print("NOT RUN, because they come last: the tests that boot a machine", file=sys.stderr)
    return status


def main(argv: Sequence[str]) -> int:
    """Run Pants and return its exit status."""
    lab = mode.choose()
    pants = argv[:2]  # PYTHON and RUN_PANTS
    arguments, tier = without_tier(argv[2:])
    specs = Specs.parse(arguments)
    _require_build_files(specs)
    if "." in specs.trees:
        prefetch_packages(Path())
    keep_default_mirror()
    environment = _pants_environment(arguments, tier, lab.mode)
    if not is_limited(arguments):
        os.execve(pants[0], [*pants, *arguments], environment)
    return _run_tier(pants, arguments, environment, tier, lab)


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1:]))
    except StrakeError as error:
        sys.exit(error.render())
