"""The time of `./strake container build` beside `docker buildx build`, on the same daemon.

Both run as commands, so their start counts. They take turns, and write an OCI archive. A cold build
has a new context whose files the daemon has never seen, and a cached build repeats it.
"""

import os
import resource
import time
from collections import defaultdict
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from statistics import median

from services.lib import files, proc
from services.lib.buildkit import Client
from tests.harness.measurements import Row, ratio_row
from tests.release.builds import container_build as scenario
from tools.buildsystem.interpreter import same_python

TARGET = 1.1

_FILES_PER_DIRECTORY = 100
_SMALL = (
    f"{scenario.SHELL}FROM shell AS build\nCOPY . /src\nRUN cat /src/*/* | sha256sum >/sum\n"
    "FROM shell\nCOPY --from=build /sum /\nRUN cat /sum >/copy\n"
)
_LARGE = "FROM scratch\nCOPY . /\n"


def measure(
    root: Path, work: Path, rounds: int, large: int, log: Callable[[str], None]
) -> list[Row]:
    """Return the ratios of the median times. The large context has `large` files."""
    tools = scenario.tools(work / "tools")
    times: defaultdict[str, defaultdict[str, list[tuple[float, float]]]]
    times = defaultdict(lambda: defaultdict(list))
    with scenario.empty_daemon(work) as client:
        commands = {
            "ours": partial(_ours, client, root),
            "buildx": partial(scenario.buildx, client, work / "home"),
        }

        def build_twice(who: str, title: str, dockerfile: str, count: int) -> None:
            context = _context(work / f"context-{os.urandom(6).hex()}", dockerfile, count)
            arguments = [f"--build-context=tools={tools}", "--provenance=false", "--progress=plain"]
            arguments += [f"--output=type=oci,dest={work}/image.tar", str(context)]
            for state in ("cold", "cached"):
                sample = _timed(partial(commands[who], arguments))
                times[f"{title}, {state}"][who].append(sample)
                log(f"{title}, {state}: {who} {sample[0]:.2f} s")
            files.remove_tree(context)

        for who in commands:
            build_twice(who, "warm-up", _SMALL, 1)
        times.clear()
        for shape in (("two stages", _SMALL, 200), (f"{large} files", _LARGE, large)):
            for number in range(rounds):
                for who in sorted(commands, reverse=bool(number % 2)):
                    build_twice(who, *shape)
    return [_row(name, samples["ours"], samples["buildx"]) for name, samples in times.items()]


def _ours(client: Client, root: Path, arguments: Sequence[str]) -> None:
    argv = [*same_python(), "-m", "cli", "container", "build", f"--builder={client.address}"]
    proc.run([*argv, "--network=host", *arguments], cwd=root, base=os.environ, timeout=None)


def _context(top: Path, dockerfile: str, count: int) -> Path:
    for number in range(count):
        folder = top / f"d{number // _FILES_PER_DIRECTORY}"
        if not number % _FILES_PER_DIRECTORY:
            folder.mkdir(parents=True)
        (folder / f"f{number}").write_text(f"{top.name} {number}\n" * 8)
    (top / "Dockerfile").write_text(dockerfile)
    return top


def _timed(run: Callable[[], None]) -> tuple[float, float]:
    """Return the elapsed time of a command, and its CPU time."""

    def cpu() -> float:
        usage = resource.getrusage(resource.RUSAGE_CHILDREN)
        return usage.ru_utime + usage.ru_stime

    started = time.monotonic()
    used = cpu()
    run()
    return time.monotonic() - started, cpu() - used


def _row(name: str, *samples: list[tuple[float, float]]) -> Row:
    (ours, our_cpu), (theirs, their_cpu) = (zip(*runs, strict=True) for runs in samples)
    note = f"the clients' CPU {median(our_cpu):.2f} s and {median(their_cpu):.2f} s"
    return ratio_row(name, ours, theirs, TARGET, note)
