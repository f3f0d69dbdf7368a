"""Time what follows a changed line: a rebuild, a push to a running machine, and `presubmit`.

Each benchmark works in a copy of the work tree, shares the user's caches, and first runs whatever a
contributor would have run before the change. `earlier` is another clone to measure in the same way.
It has caches of its own, in bench/earlier, because it may pin other versions of Python.
"""

import os
import shutil
import signal
import subprocess
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

from services.lib.files import remove_tree
from services.lib.proc import run
from tests.bench import builds, mkosi
from tests.bench.builds import BenchError
from tests.harness.measurements import Row, median_row, ratio_row
from tests.harness.scenario import wait_until
from tools.vm.launch import vm_dir
from tools.workspace import cache_dir

REBUILD_TARGET = 0.35
"""As a share of the time that mkosi, systemd's image builder, takes for a similar image."""
PUSH_TARGET_S = 10.0
PRESUBMIT_TARGET = 10.0
"""As a multiple of the time that a plain pytest takes for the changed package."""
PRESUBMIT_CHANGES = {
    "fleet": ("services/fleet/unit/names.py", ["services/fleet/unit"]),
    "the shared library": ("services/lib/text/sizes.py", ["services/lib/text"]),
    "the manual": (
        "docs/operate/README.md",
        tuple(
            f"tests/repository/docs/{name}_test.py" for name in ("configs", "flags", "structure")
        ),
    ),
}
"""The file to change and the tests of its package, by subject."""

SERVICE = "gear.service"
UNIT = f"{builds.UNITS}/{SERVICE}"
MODULE = "services/containers/lifecycle/operations.py"

_TIMEOUT_S = 1800.0
_REQUEST = "sudo curl -sS -o /dev/null --unix-socket /run/gear.sock http://gear/"
"""Starts `SERVICE`, which stops when it is idle. The request returns once the service is ready."""
_WAITING = "waiting for changes"
"""What `push --watch` prints when it has started, and again after each push."""

Log = Callable[[str], None]


def rebuild(root: Path, earlier: Path | None, work: Path, rounds: int, log: Log) -> list[Row]:
    """Time the metal image's rebuild after a changed unit file. The builders take turns."""
    with _scratch(work), ExitStack() as stack:
        project = mkosi.MkosiProject(root, work / "mkosi")
        project.create()
        builders = {"mkosi": (project.directory / mkosi.UNIT, partial(project.build, log))}
        for name, source, env in _clones(root, earlier):
            tree = stack.enter_context(builds.copied(source, work / name))
            command = partial(_strake, tree, log, "build", "os/image:metal", env=env)
            builders[name] = (tree / UNIT, command)
        for _, build in builders.values():
            build()
        times: dict[str, list[float]] = {name: [] for name in builders}
        for _ in range(rounds):
            for name, (unit, build) in builders.items():
                times[name].append(builds.time_after_change(unit, build))
    return rebuild_rows(times["this"], times["mkosi"], times.get("earlier", ()))


def rebuild_rows(
    ours: Sequence[float], peer: Sequence[float], earlier: Sequence[float]
) -> list[Row]:
    """Return the medians of these times in seconds, and their ratios to mkosi's."""

    def with_ratio(name: str, times: Sequence[float], target: float | None) -> list[Row]:
        beside = ratio_row(f"{name}, beside mkosi", times, peer, target)
        return [median_row(name, times, "s"), beside]

    rows = with_ratio("metal rebuild", ours, REBUILD_TARGET)
    if earlier:
        rows += with_ratio("earlier metal rebuild", earlier, None)
    return [*rows, median_row("metal rebuild, mkosi", peer, "s")]


def push(root: Path, work: Path, rounds: int, log: Log) -> list[Row]:
    """Time `push --watch` from a saved file to the restarted service, under emulation."""
    name = f"bench-push-{os.getpid()}"
    machine = ("--name", name)
    boot = ("boot", *machine, "--flavor", "metal", "--accel", "tcg")
    with _scratch(work), builds.copied(root, work) as tree, ExitStack() as stack:
        stack.callback(shutil.rmtree, vm_dir() / name, ignore_errors=True)
        _commit(tree)
        log("building and booting the machine")
        no_network = ("--netdev", "user,id=net0,restrict=on")
        stack.enter_context(_background(tree, *boot, *no_network)).wait_for("login:", 1)
        _strake(tree, log, "ssh", *machine, "systemctl is-system-running --wait")
        watch = stack.enter_context(_background(tree, "push", *machine, "--watch"))
        watch.wait_for(_WAITING, 1)

        def time_push(file: str) -> float:
            _strake(tree, log, "ssh", *machine, _REQUEST)
            pushes = watch.output().count(_WAITING)
            seconds = builds.time_after_change(
                tree / file, lambda: watch.wait_for(_WAITING, pushes + 1)
            )
            said = watch.output().split(_WAITING)[pushes]
            if f"restarted {SERVICE}" not in said:
                raise BenchError(f"the push of {file} did not restart {SERVICE}:\n{said}")
            log(f"{file}: {seconds:.1f} s")
            return seconds

        return [
            median_row(row, [time_push(file) for _ in range(rounds)], "s", target=PUSH_TARGET_S)
            for row, file in (("push of a unit file", UNIT), ("push of a Python file", MODULE))
        ]


def presubmit(root: Path, earlier: Path | None, work: Path, rounds: int, log: Log) -> list[Row]:
    """Time `./strake presubmit` after one changed line, beside a plain pytest of its package."""
    rows = []
    with _scratch(work):
        for name, source, env in _clones(root, earlier):
            label = "presubmit" if name == "this" else "earlier presubmit"
            with builds.copied(source, work / name) as tree:
                _commit(tree)
                _strake(tree, log, "venv", env=env)
                for subject, (file, tests) in PRESUBMIT_CHANGES.items():
                    ours, plain = _time_presubmit(tree, file, tests, rounds, env, log)
                    row = f"{label}, {subject}"
                    beside = ratio_row(f"{row}, beside pytest", ours, plain, PRESUBMIT_TARGET)
                    rows += [median_row(row, ours, "s"), beside]
    return rows


def _time_presubmit(
    tree: Path, file: str, tests: Sequence[str], rounds: int, env: Mapping[str, str], log: Log
) -> tuple[list[float], list[float]]:
    """Return the seconds of presubmit and of pytest. A first round of each fills their caches."""

    def pytest() -> None:
        run([tree / "dist/venv/bin/python", "-m", "pytest", "-q", *tests], base=env, cwd=tree)

    command = partial(_strake, tree, log, "presubmit", "--changed-since", "HEAD", env=env)
    ours = []
    plain = []
    for _ in range(1 + rounds):
        ours.append(builds.time_after_change(tree / file, command))
        plain.append(builds.time_after_change(tree / file, pytest))
    run(["git", "checkout", "--", "."], cwd=tree)
    return ours[1:], plain[1:]


class _Background:
    """A command that keeps running, and the file with its output."""

    def __init__(self, process: subprocess.Popen[bytes], file: Path) -> None:
        self._process = process
        self._file = file

    def output(self) -> str:
        """Return all that the command has printed."""
        return self._file.read_text(errors="replace")

    def wait_for(self, text: str, count: int) -> None:
        """Wait until the command has printed `text` this often. Raises StrakeError."""

        def has_printed() -> bool:
            if self._process.poll() is not None:
                raise BenchError(f"./strake {self._file.stem} ended:\n{self.output()[-2000:]}")
            return self.output().count(text) >= count

        wait_until(has_printed, f"the output has {text!r}", _TIMEOUT_S, interval=0.05)


@contextmanager
def _background(tree: Path, *words: str) -> Iterator[_Background]:
    """Run `./strake WORDS` during the block, and then interrupt it."""
    file = tree.with_name(f"{words[0]}.log")
    # If this benchmark runs as a shell's background job, it ignores SIGINT, and its children would
    # inherit that. `env --default-signal` lets the command be interrupted.
    argv = ["env", "--default-signal", str(tree / "strake"), *words]
    with (
        file.open("wb") as out,
        subprocess.Popen(argv, cwd=tree, stdin=subprocess.DEVNULL, stdout=out, stderr=out) as child,
    ):
        try:
            yield _Background(child, file)
        finally:
            child.send_signal(signal.SIGINT)


@contextmanager
def _scratch(work: Path) -> Iterator[None]:
    if work.exists():
        remove_tree(work)
    work.mkdir(parents=True)
    try:
        yield
    finally:
        remove_tree(work)


def _clones(root: Path, earlier: Path | None) -> Iterator[tuple[str, Path, Mapping[str, str]]]:
    """Yield the name, the directory and the environment of each clone to measure."""
    yield "this", root, os.environ
    if earlier:
        cache = cache_dir() / "bench" / "earlier"
        yield "earlier", earlier, {**os.environ, "XDG_CACHE_HOME": str(cache)}


def _commit(tree: Path) -> None:
    """Make a copy of the work tree a git repository without changes."""
    who = ("-c", "user.name=bench", "-c", "user.email=bench@example.org")
    for words in (("init", "-q"), ("add", "-A"), (*who, "commit", "-q", "-m", "Begin")):
        run(["git", *words], cwd=tree)


def _strake(tree: Path, log: Log, *words: str, env: Mapping[str, str] = os.environ) -> None:
    run([tree / "strake", *words], base=env, cwd=tree, on_line=log)
