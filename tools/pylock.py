"""Generate the Python lock files: `python -m tools.pylock [--check] [NAME...]`.

`3rdparty/python/NAME.txt` lists requirements. `NAME.lock` pins every resolved version, with the
SHA-256 of each wheel for the platforms in `TARGETS`. A lock contains no index URL: pip uses the
host's configured index, and the hashes guarantee the same files. Only wheels are allowed, so
nothing is compiled and no setup script runs. Licences are read from the wheels of new versions.

Resolution uses pip in a fresh virtual environment of the running interpreter, which must be the
CPython version that the project runs on.
"""

import argparse
import json
import os
import re
import sys
import tempfile
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from services.lib.cli.exits import report_errors
from services.lib.errors import StrakeError
from services.lib.proc import ProgramFailed, network_env, run
from tools import wheel_licences
from tools.workspace import repo_root

DIRECTORY = Path("3rdparty/python")
_GLIBC_MINORS = (39, 35, 34, 31, 28, 27, 26, 24, 17, 12, 5)
"""The N of the accepted wheel tags `manylinux_2_N`. pip needs each tag named by itself."""


class PyLockError(StrakeError):
    """Requirements do not resolve, or a lock does not match its requirements."""


@dataclass(frozen=True, slots=True)
class Target:
    """A Python version and CPU architecture for which a lock contains hashes."""

    python: str
    machine: str

    def pip_flags(self) -> list[str]:
        """Return the flags that make pip select wheels for this target instead of the host."""
        flags = ["--python-version", self.python, "--implementation", "cp"]
        for minor in _GLIBC_MINORS:
            flags += ["--platform", f"manylinux_2_{minor}_{self.machine}"]
        return [*flags, "--platform", f"manylinux2014_{self.machine}"]


@dataclass(frozen=True, slots=True)
class Pin:
    """A resolved distribution and the SHA-256 of one of its wheels.

    `universal` is true if the wheel works on every interpreter and platform.
    """

    name: str
    version: str
    sha256: str
    universal: bool = False


TARGETS = tuple(
    Target(python, machine)
    for machine in ("x86_64", "aarch64")
    for python in ("3.15", "3.14", "3.13")
)
"""Versions are resolved for the first target. The others only add hashes for those versions."""


def parse_report(report: Mapping[str, object]) -> tuple[Pin, ...]:
    """Return the pins of a pip installation report (version 1), sorted by normalised name.

    Raises:
        PyLockError: an entry has no hash, because it did not come from an index.
    """
    pins = []
    install = report.get("install", [])
    assert isinstance(install, list)
    for item in install:
        name = normalise(item["metadata"]["name"])
        origin = item["download_info"]
        hashes = origin.get("archive_info", {}).get("hashes", {})
        if "sha256" not in hashes:
            raise PyLockError(f"{name} did not come as a wheel from a package index")
        universal = origin["url"].endswith("-none-any.whl")
        pins.append(Pin(name, item["metadata"]["version"], hashes["sha256"], universal))
    return tuple(sorted(pins, key=lambda pin: pin.name))


def normalise(name: str) -> str:
    """Return the canonical form of a distribution name (PEP 503)."""
    return re.sub(r"[-_.]+", "-", name).lower()


def render(pins: Iterable[Pin]) -> str:
    """Format pins as a sorted requirements file with one hash per line."""
    hashes: dict[tuple[str, str], set[str]] = {}
    for pin in pins:
        hashes.setdefault((pin.name, pin.version), set()).add(pin.sha256)
    lines = []
    for (name, version), known in sorted(hashes.items()):
        lines.append(f"{name}=={version} \\")
        lines += [f"    --hash=sha256:{value} \\" for value in sorted(known)]
        lines[-1] = lines[-1].removesuffix(" \\")
    return "\n".join([*lines, ""])


@dataclass(frozen=True, slots=True)
class Resolver:
    """A resolver that runs pip from the virtual environment `work`."""

    work: Path

    def resolve(self, requirements: Path) -> str:
        """Resolve a requirements file and return the contents of its lock.

        Raises:
            PyLockError: the requirements conflict or refer to unknown versions.
        """
        first, *others = TARGETS
        pins = self._report(requirements, first, deps=True)
        all_pins = list(pins)
        platform_specific = tuple(pin for pin in pins if not pin.universal)
        for target in others:
            all_pins += self._hashes(platform_specific, target)
        return render(all_pins)

    def licences(self, lock: Path) -> dict[str, str]:
        """Return the licence of each pin, read from its wheel for the first target.

        Raises:
            PyLockError: a wheel cannot be fetched.
        """
        wheels = self.work / "wheels" / lock.stem
        argv: list[str | Path] = [self.work / "bin" / "python", "-m", "pip", "download", "-qq"]
        argv += ["--disable-pip-version-check", "--no-deps", "--only-binary", ":all:"]
        argv += ["--dest", wheels, *TARGETS[0].pip_flags(), "-r", lock]
        try:
            run(argv, env=pip_env())
        except ProgramFailed as error:
            raise PyLockError(f"the wheels of {lock.name} cannot be fetched") from error
        return dict(wheel_licences.read_wheel_licences(wheels))

    def _hashes(self, pins: tuple[Pin, ...], target: Target) -> tuple[Pin, ...]:
        """Return the wheels of `pins` for `target`, bisecting to skip packages that have none."""
        if not pins:
            return ()
        pinned = self.work / "pinned.txt"
        pinned.write_text("".join(f"{pin.name}=={pin.version}\n" for pin in pins))
        try:
            return self._report(pinned, target, deps=False)
        except PyLockError:
            if len(pins) == 1:
                return ()
            half = len(pins) // 2
            return (*self._hashes(pins[:half], target), *self._hashes(pins[half:], target))

    def _report(self, requirements: Path, target: Target, *, deps: bool) -> tuple[Pin, ...]:
        report = self.work / "report.json"
        argv: list[str | Path] = [
            self.work / "bin" / "python",
            "-m",
            "pip",
            "install",
            "--dry-run",
            "-qq",
        ]
        argv += ["--disable-pip-version-check", "--ignore-installed", "--only-binary", ":all:"]
        # pip accepts the flags of another platform only with --target. A dry run leaves it unused.
        argv += ["--target", self.work / "none", "--report", report, *target.pip_flags()]
        if not deps:
            argv.append("--no-deps")
        try:
            run([*argv, "-r", requirements], env=pip_env())
        except ProgramFailed as error:
            lines = [line for line in error.tail.splitlines() if line.startswith("ERROR: ")]
            reason = lines[-1].removeprefix("ERROR: ") if lines else error.message
            raise PyLockError(f"{requirements.name} does not resolve: {reason}") from error
        return parse_report(json.loads(report.read_bytes()))


def pip_env() -> dict[str, str]:
    """Return pip's environment. It includes HOME and PIP_*, so that the user's index is used."""
    names = [name for name in os.environ if name.startswith(("PIP_", "XDG_"))]
    return {**network_env(), **{name: os.environ[name] for name in ("HOME", *names)}}


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m tools.pylock", description=__doc__)
    parser.add_argument("--check", action="store_true", help="write nothing; exit 1 if outdated")
    parser.add_argument("names", nargs="*", metavar="NAME", help="resolves to lock (default: all)")
    return parser


def _update_lock(lock: Path, text: str, *, check: bool) -> bool:
    """Return whether a lock had this text already. Write it unless `check` is set."""
    if lock.is_file() and lock.read_text() == text:
        return True
    if not check:
        lock.write_text(text)
    return False


def _update_licences(resolver: Resolver, directory: Path, *, check: bool) -> bool:
    """Return whether licences.toml matched the locks. Update it unless `check` is set."""
    path = directory / wheel_licences.FILE
    known = wheel_licences.load(path)
    locks = {lock: wheel_licences.pins(lock.read_text()) for lock in directory.glob("*.lock")}
    all_pins = [pin for pins in locks.values() for pin in pins]
    if not check:
        for lock, pins in sorted(locks.items()):
            if not known.keys() >= set(pins):
                known |= resolver.licences(lock)
    text = wheel_licences.render(known, all_pins)
    if path.is_file() and path.read_text() == text and known.keys() >= set(all_pins):
        return True
    if not check:
        path.write_text(text)
    return False


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command and return its exit status."""
    arguments = _parser().parse_args(argv)
    directory = repo_root() / DIRECTORY
    requirement_files = sorted(directory.glob("*.txt"))
    if arguments.names:
        requirement_files = [directory / f"{name}.txt" for name in arguments.names]
    stale = []
    with tempfile.TemporaryDirectory() as work:
        run([sys.executable, "-m", "venv", work])
        resolver = Resolver(Path(work))
        for requirements in requirement_files:
            lock = requirements.with_suffix(".lock")
            if not _update_lock(lock, resolver.resolve(requirements), check=arguments.check):
                stale.append(lock.name)
        if not _update_licences(resolver, directory, check=arguments.check):
            stale.append(wheel_licences.FILE)
    for name in stale:
        print(f"{name} {'is out of date' if arguments.check else 'written'}")
    return 1 if arguments.check and stale else 0


if __name__ == "__main__":
    sys.exit(report_errors()(main)())
