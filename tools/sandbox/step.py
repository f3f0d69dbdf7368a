"""The driver that runs one hermetic step of the build graph.

    python3 -m tools.sandbox.step --store DIR --spec step.json

An example spec, with all paths relative to the current directory:

    {"name": "os/kernel:kernel", "program": "tools.kernel.step",
     "packages": {"tools": "kbuild.json", "debs": ["source.json"]},
     "inputs": {"fragments": "os/kernel/fragments"}, "params": {}, "epoch": 1750000000,
     "out": "out"}

The driver downloads the locked packages into the store and unpacks the tools tree. It then runs the
program in a sandbox that has no network and only the listed inputs. The driver runs on the host's
CPython 3.15, so it must not import third-party packages.

In the spec, `tools` lists the packages of the *tools tree*, which is the sandbox's root file
system. `debs` lists packages that the program gets as .deb files. `epoch` becomes
SOURCE_DATE_EPOCH.

A slow step, such as the kernel's, also has `key_sources`: the source files that can affect its
outputs. While those files and the rest of the step's inputs stay the same, the driver reuses the
outputs of an earlier build. See `tools.sandbox.output_cache`.
"""

from __future__ import annotations

import argparse
import json
import os
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from services.lib.errors import StrakeError
from services.lib.files import link_or_copy, remove_tree
from services.lib.proc import ProgramFailed
from tools.debian import fetch, local_files, lock, snapshot, toolstree
from tools.sandbox import hints, output_cache
from tools.sandbox._sandbox import Bind, Sandbox

_SOURCES = Path(__file__).resolve().parents[2]


class StepError(StrakeError):
    """A step's spec is invalid, or its program failed."""


@dataclass(frozen=True, slots=True)
class StepSpec:
    """The spec of a build step. The module docstring shows the JSON format."""

    name: str
    program: str
    tools: Path
    debs: tuple[Path, ...]
    inputs: Mapping[str, Path]
    params: Mapping[str, Any]
    epoch: int
    out: Path
    key_sources: tuple[str, ...] = ()

    @classmethod
    def parse(cls, text: str) -> StepSpec:
        """Parse a spec from JSON.

        Raises:
            StepError: the JSON is invalid, or a field is missing or of the wrong type.
        """
        try:
            raw = json.loads(text)
            return cls(
                name=str(raw["name"]),
                program=str(raw["program"]),
                tools=Path(raw["packages"]["tools"]),
                debs=tuple(Path(path) for path in raw["packages"].get("debs", ())),
                inputs={str(name): Path(path) for name, path in raw["inputs"].items()},
                params=dict(raw["params"]),
                epoch=int(raw["epoch"]),
                out=Path(raw["out"]),
                key_sources=tuple(str(path) for path in raw.get("key_sources", ())),
            )
        except (ValueError, KeyError, TypeError, AttributeError) as error:
            raise StepError(f"invalid step spec: {error!r}") from error


def run_step(spec: StepSpec, store: Path, log: Callable[[str], None]) -> None:
    """Fetch a step's packages and run its program, which writes its outputs to `spec.out`.

    Raises:
        StrakeError: the message names the step or the package that failed.
    """
    if not spec.key_sources:
        _build(spec, store, log)
        return
    started = time.monotonic()
    build = store / output_cache.DIRECTORY / _key(spec)
    if output_cache.restore(build, spec.out):
        log("reuse the outputs of an earlier build")
        log(f"done in {time.monotonic() - started:.1f} s")
    else:
        _build(spec, store, log)
        output_cache.keep(spec.out, build)


def _key(spec: StepSpec) -> str:
    inputs = {
        **{f"packages/{number}": path for number, path in enumerate((spec.tools, *spec.debs))},
        **{f"in/{name}": path for name, path in spec.inputs.items()},
        **{f"src/{path}": _SOURCES / path for path in spec.key_sources},
    }
    return output_cache.key([spec.program, spec.params, spec.epoch], inputs)


def _build(spec: StepSpec, store: Path, log: Callable[[str], None]) -> None:
    started = time.monotonic()
    tree_packages = lock.load_packages(spec.tools)
    deb_packages = _union(lock.load_packages(path) for path in spec.debs)
    progress = _fetch_reporter(log)
    if local_files.INPUT in spec.inputs:
        local_files.add_to_store(deb_packages, spec.inputs[local_files.INPUT], store)
    debs = fetch.ensure(deb_packages, store, progress)
    tree = toolstree.materialise(tree_packages, store, progress, _unpack_reporter(log))
    spec.out.mkdir(parents=True, exist_ok=True)
    (store / "work").mkdir(parents=True, exist_ok=True)
    work = Path(tempfile.mkdtemp(prefix="step-", dir=store / "work"))
    try:
        description = _prepare(work, spec, deb_packages, debs)
        log(f"run {spec.program}")
        _run_program(_sandbox(spec, tree, work, description), spec, log)
    finally:
        _remove_in_background(work)
    log(f"done in {time.monotonic() - started:.1f} s")


def _union(sets: Iterable[Iterable[lock.LockedPackage]]) -> tuple[lock.LockedPackage, ...]:
    """Return the union of package sets, sorted by name."""
    by_name = {package.name: package for packages in sets for package in packages}
    return tuple(by_name[name] for name in sorted(by_name))


def _unpack_reporter(log: Callable[[str], None]) -> toolstree.UnpackCallback:
    """Return a callback that logs the unpacking progress every 20 packages."""

    def report(done: int, total: int) -> None:
        if done % 20 == 0 or done == total:
            log(f"tools tree: {done} of {total} packages")

    return report


def _fetch_reporter(log: Callable[[str], None]) -> Callable[[fetch.Progress], None]:
    """Return a callback that logs the download progress about once a second."""
    last = time.monotonic()
    announced = False

    def report(progress: fetch.Progress) -> None:
        nonlocal last, announced
        if progress.uses_snapshot and not announced:
            announced = True
            log(snapshot.NOTICE)
        if time.monotonic() - last < 1.0 and progress.files_done < progress.files:
            return
        last = time.monotonic()
        done = progress.bytes_done >> 20
        total = progress.bytes >> 20
        log(f"fetch {done} of {total} MiB, {progress.files_done} of {progress.files} packages")

    return report


def _prepare(
    work: Path,
    spec: StepSpec,
    packages: Sequence[lock.LockedPackage],
    debs: Mapping[str, Path],
) -> Path:
    """Put the .deb files and the program's step.json into `work`. Return the path of step.json."""
    (work / "build").mkdir()
    (work / "debs").mkdir()
    for package in packages:
        link_or_copy(debs[package.name], work / "debs" / f"{package.name}.deb")
    description = work / "step.json"
    content = {
        "name": spec.name,
        "params": spec.params,
        "inputs": sorted(spec.inputs),
        "packages": [package.as_dict() for package in packages],
        "epoch": spec.epoch,
    }
    description.write_text(json.dumps(content, sort_keys=True))
    return description


def _sandbox(spec: StepSpec, tree: Path, work: Path, description: Path) -> Sandbox:
    inputs = (Bind(path, f"/in/{name}") for name, path in sorted(spec.inputs.items()))
    return Sandbox(
        root=tree,
        binds=(
            Bind(_SOURCES, "/src"),
            *inputs,
            Bind(description, "/in/step.json"),
            Bind(work / "debs", "/debs"),
            Bind(work / "build", "/build", writable=True),
            Bind(spec.out, "/out", writable=True),
        ),
        env=(
            ("PYTHONPATH", "/src"),
            ("PYTHONHASHSEED", "0"),
            ("SOURCE_DATE_EPOCH", str(spec.epoch)),
            ("STRAKE_JOBS", str(len(os.sched_getaffinity(0)))),
        ),
    )


def _run_program(sandbox: Sandbox, spec: StepSpec, log: Callable[[str], None]) -> None:
    argv = ["/usr/bin/python3", "-s", "-B", "-m", spec.program]
    try:
        sandbox.run(argv, on_line=log)
    except ProgramFailed as failure:
        raise _step_error(spec, failure) from failure


def _step_error(spec: StepSpec, failure: ProgramFailed) -> StepError:
    """Build an error from the program's `error:` and `hint:` lines, or else its exit status.

    The last `error:` line wins. The indented lines between it and its hint are part of the message.
    """
    message = failure.message
    hint = ""
    in_error = False
    for line in failure.tail.splitlines():
        if line.startswith("error: "):
            message = line.removeprefix("error: ")
            hint = ""
            in_error = True
        elif line.startswith("  ") and in_error and not hint:
            message += f"\n{line}"
        elif line.startswith("hint: "):
            hint = line.removeprefix("hint: ")
    return StepError(f"{spec.name}: {message}", hint)


def _remove_in_background(work: Path) -> None:
    """Remove a scratch directory in a background process, including unreadable subdirectories.

    Removing a kernel tree takes a minute on some disks, so the step does not wait for it. If the
    background process is killed, the next run of `./strake` removes the leftovers.
    """
    if os.fork():
        return
    try:
        os.setsid()
        devnull = os.open(os.devnull, os.O_RDWR)
        for descriptor in range(3):
            os.dup2(devnull, descriptor)
        remove_tree(work)
    finally:
        os._exit(0)


def reporter(name: str, store: Path) -> Callable[[str], None]:
    """Return a function that prints a line and appends it to the step's log file.

    `./strake` tails that file to show the progress of steps that run under Pants.
    """
    logs = store / "log"
    logs.mkdir(parents=True, exist_ok=True)
    log_file = (logs / f"{name.replace('/', '.').replace(':', '-')}.log").open("w", buffering=1)

    def log(line: str) -> None:
        print(line, flush=True)
        log_file.write(f"{time.time():.2f} {line}\n")

    return log


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command line and return the exit status."""
    parser = argparse.ArgumentParser(prog="tools.sandbox.step", description=__doc__)
    parser.add_argument("--store", type=Path, required=True, help="the package and tools store")
    parser.add_argument("--spec", type=Path, required=True, help="the step's spec (JSON)")
    options = parser.parse_args(argv)
    snapshot.leave_notice_to_caller()
    try:
        spec = StepSpec.parse(options.spec.read_text())
        run_step(spec, options.store.resolve(), reporter(spec.name, options.store))
    except StrakeError as error:
        error.hint = hints.for_failure(error.message, error.hint)
        print(error.render(), file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print("error: interrupted; the output of this step was discarded", file=sys.stderr)
        return 130
    except OSError as error:
        print(
            f"error: {error.filename or options.store.resolve()}: {error.strerror}", file=sys.stderr
        )
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
