"""Run `./pants test`: choose its tests, show its progress, and end with its verdict.

    python3 -m tests.runner.pants_run PYTHON RUN_PANTS [--tier=merge] ARGUMENT...

This program also chooses how labs run, and passes that on in `STRAKE_LAB`. BUILD files then build a
disk image only if the labs need one, and Pants never reuses a result of the other mode.

`./pants` starts this program without the locked Python packages, so it can import none.
"""

import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from release.workflows.qualify import table
from release.workflows.qualify.table import Tier
from services.lib.errors import StrakeError
from tests.runner import junit_summary, tiers, unit_programs
from tests.runner.package_prefetch import (
    keep_default_mirror,
    prefetch_change_tier,
    prefetch_packages,
)
from tests.runner.progress import EVENT, ProgressDisplay, Tally
from tests.runner.specs import Specs
from tests.runner.tiers import Selection
from tools.buildsystem import head_start
from tools.lab import mode
from tools.lab.cgroups import can_create_cgroups
from tools.lab.mode import Mode
from tools.vm.accel import Host, kvm_host_problem

_LAB_TREE = "os/rootfs:tree"
_HELP = frozenset({"-h", "--help", "--help-advanced", "help", "help-advanced", "help-all"})
_INTERACTIVE = frozenset({"--debug", "--test-debug", "--debug-adapter", "--test-debug-adapter"})
_WITHOUT_VERDICT = _INTERACTIVE | {"--loop"}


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


@contextmanager
def forwarding_signals(process: subprocess.Popen[str]) -> Iterator[None]:
    """Pass on the signals that would end this program, so that it outlasts its child."""

    def forward(number: int, frame: object) -> None:
        # A terminal sends Ctrl-C to both processes, and Pants takes a second one as "kill".
        if number != signal.SIGINT or not _is_in_foreground():
            process.send_signal(number)

    numbers = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
    before = {number: signal.signal(number, forward) for number in numbers}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def run_in_turn(
    commands: Sequence[Sequence[str]], environment: Mapping[str, str], display: ProgressDisplay
) -> int:
    """Run commands until one fails, and return its exit status, or 0."""
    for command in commands:
        process = subprocess.Popen(
            command, env=environment, stderr=subprocess.PIPE, encoding="utf-8", errors="replace"
        )
        with forwarding_signals(process), process:
            assert process.stderr
            for line in process.stderr:
                display.read(line)
        if process.returncode:
            return process.returncode if process.returncode > 0 else 128 - process.returncode
    return 0


def _prefetch(specs: Specs, tier: Tier | None) -> None:
    """Download what the tests cannot."""
    keep_default_mirror()
    if "." in specs.trees:
        prefetch = prefetch_change_tier if tier is Tier.CHANGE else prefetch_packages
        prefetch(Path())
    if tier is Tier.MERGE:
        # The first test to need a program would unpack it, at the cost of its own CPU budget.
        with suppress(StrakeError):  # That test reports the cause.
            head_start.main(unit_programs.SHARED_SETS)


def _lab_settings(selection: Selection, arguments: Sequence[str], lab: Mode) -> dict[str, str]:
    """Return the environment variables for a run that may have labs."""
    settings = {mode.VARIABLE: str(lab)}
    if lab is Mode.USER_NAMESPACES and not all(map(can_create_cgroups, _daemons())):
        settings["PANTS_PANTSD"] = "false"  # The tests would run in the daemon's cgroup.
    has_labs = selection.needs("lab", "namespaces") and tiers.is_unfiltered(arguments)
    if has_labs and lab is not Mode.MACHINES:
        # Labs mostly wait, so they should run beside the unit tests, and not after them.
        settings["PANTS_PYTEST_VENV_BUILD_FIRST"] = _LAB_TREE
    if selection.tier is None and not Specs.parse(arguments).named:
        settings["STRAKE_LAB_FLAVOR"] = "metal"  # A directory's tests compile no kernel.
    return settings


def _run(
    pants: Sequence[str], arguments: Sequence[str], env: Mapping[str, str], selection: Selection
) -> tuple[int, Tally]:
    """Run Pants with a progress display. Return its exit status, and the results."""
    parts = [tiers.exclusion([*selection.left_out, *selection.unsupported])]
    # Only a run of the whole tree is split, because another filter could leave a part empty.
    if set(arguments) <= {"test", "--force", "::"}:
        parts = tiers.parts(selection, _cpus(), kvm=not kvm_host_problem(Host()))
    last = selection.needs("vm") if len(parts) > 1 else []
    tally = Tally([file for check in last for file in check.tests])
    display = ProgressDisplay(tally, sys.stderr)
    env = {**env, "PANTS_DYNAMIC_UI": "false", "PANTS_PYTEST_BATCHES_EVENTS": EVENT}
    shutil.rmtree(junit_summary.REPORTS, ignore_errors=True)
    with display.ticking():
        return run_in_turn([[*pants, *part, *arguments] for part in parts], env, display), tally


def _cpus() -> int:
    return len(os.sched_getaffinity(0))


def main(argv: Sequence[str]) -> int:
    """Run Pants and return its exit status."""
    started = time.monotonic()
    pants = argv[:2]  # PYTHON and RUN_PANTS
    arguments, asked = tiers.without_tier(argv[2:])
    words = set(tiers.own_words(arguments))
    if "test" not in words or words & _HELP:
        os.execv(pants[0], [*pants, *arguments])
    specs = Specs.parse(arguments)
    specs.require_build_files()
    selection = tiers.select(table.load(), specs, arguments, asked)
    _prefetch(specs, selection.tier)
    environment = {
        **os.environ,
        "PANTS_PYTEST_VENV_PROGRAMS": str(unit_programs.tree(Path())),
        "PANTS_PYTEST_VENV_TIER": selection.tier or "",
    }
    notes = tiers.announcement(selection, _cpus()) if tiers.is_unfiltered(arguments) else []
    # A new lab may not be in the table yet.
    if selection.checks or any(path.startswith("tests/") for path in specs.named):
        lab = mode.choose()
        selection = selection.on_host(lab.mode)
        environment |= _lab_settings(selection, arguments, lab.mode)
        notes += tiers.warning(selection, lab)
    for note in notes:
        print(note, file=sys.stderr)
    if words & _WITHOUT_VERDICT:
        os.execve(pants[0], [*pants, *tiers.exclusion(selection.left_out), *arguments], environment)
    with head_start.unpacking(unit_programs.SHARED_SETS if "." in specs.trees else ()):
        status, tally = _run(pants, arguments, environment, selection)
    ending = tally.ending(status, time.monotonic() - started, tiers.remark(selection))
    print("", *ending, sep="\n", file=sys.stderr)
    return tally.status(status)


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1:]))
    except StrakeError as error:
        sys.exit(error.render())
