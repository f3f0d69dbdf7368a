"""Time a newcomer's first boot, and a rebuild after a changed unit file, beside mkosi.

Each tool starts with empty caches, installs itself, downloads its packages, builds a disk image and
boots it to the login prompt in the same QEMU. Only our time includes unpacking that QEMU. Only
mkosi runs the packages' maintainer scripts.
"""

import os
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from services.lib.files import remove_tree
from services.lib.proc import run
from tests.bench import builds, mkosi
from tests.harness.measurements import Row, median_row, ratio_row
from tools.vm import Image, Options, Programs, launched
from tools.vm.prompt import wait_login

FIRST_BOOT_TARGET_MIN = 4.0
REBUILD_TARGET_S = 20.0

Log = Callable[[str], None]


@dataclass(frozen=True, slots=True)
class BuildTimes:
    """One tool's times, in seconds."""

    first_boot: float
    rebuilds: tuple[float, ...]


def measure(root: Path, work: Path, programs: Programs, rounds: int, log: Log) -> list[Row]:
    """Measure both tools in `work`, which is removed afterwards. Raises StrakeError."""
    if work.exists():
        remove_tree(work)
    work.mkdir(parents=True)
    try:
        peer = _mkosi(root, work, programs, rounds, log)  # First, because it may fail at once.
        return rows(_ours(root, work, rounds, log), peer)
    finally:
        remove_tree(work)


def rows(ours: BuildTimes, peer: BuildTimes) -> list[Row]:
    """Return the table of the two tools' times."""
    return [
        Row("first boot", ours.first_boot / 60, "min", target=FIRST_BOOT_TARGET_MIN),
        Row("first boot, mkosi", peer.first_boot / 60, "min"),
        median_row("rebuild", ours.rebuilds, "s", target=REBUILD_TARGET_S),
        median_row("rebuild, mkosi", peer.rebuilds, "s"),
        ratio_row("rebuild, beside mkosi", ours.rebuilds, peer.rebuilds, 1.0),
    ]


def _ours(root: Path, work: Path, rounds: int, log: Log) -> BuildTimes:
    env = {**os.environ, "XDG_CACHE_HOME": str(work / "cache")}
    logins = []

    def on_line(line: str) -> None:
        log(line)
        if line.startswith("login prompt after"):
            logins.append(time.monotonic())

    with builds.copied(root, work) as tree:
        command = str(tree / "strake")
        started = time.monotonic()
        run([command, "boot", "--flavor", "metal", "--check"], env=env, cwd=tree, on_line=on_line)

        def build() -> None:
            run([command, "build", "os/image:metal"], env=env, cwd=tree, on_line=log)

        build()  # `boot` has built the image without etcd's compiled modules.
        unit = builds.first_source(tree / builds.UNITS, "*.service")
        return BuildTimes(logins[0] - started, _rebuilds(unit, build, rounds))


def _mkosi(root: Path, work: Path, programs: Programs, rounds: int, log: Log) -> BuildTimes:
    project = mkosi.MkosiProject(root, work / "mkosi")
    project.create()
    started = time.monotonic()
    project.build(log)
    with launched(Image.load(project.output), Options(), programs, base=work / "vm") as machine:
        wait_login(machine)
        first_boot = time.monotonic() - started
    log(f"mkosi: login prompt after {first_boot:.1f} s")
    unit = project.directory / mkosi.UNIT
    return BuildTimes(first_boot, _rebuilds(unit, lambda: project.build(log), rounds))


def _rebuilds(unit: Path, build: Callable[[], None], rounds: int) -> tuple[float, ...]:
    return tuple(builds.time_after_change(unit, build) for _ in range(rounds))
