"""Measure the wall-clock time of image builds, and build variants of the image.

All builds run in a copy of the work tree, so that files can be modified. Warm builds share the
user's caches. Cold builds get an empty cache directory, and download packages from the usual
sources. In every function, `image` is the Pants address of the image target.

Build times depend on the host. So they have only targets, which are reported as met or missed, and
no limits, which must hold.

The benchmarks of updates use the variants as the other end of an update. One variant is built from
an earlier *lock*, the file that pins the version of each Debian package.
"""

import os
import re
import shutil
import time
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from services.lib.errors import StrakeError
from services.lib.files import remove_tree
from tests.harness.measurements import Row, median_row
from tools.buildsystem import pants
from tools.debian import lock
from tools.debian.resolve import Candidates
from tools.reproduce import copy_tree

KERNEL = "os/kernel:kernel"
LOCK = Path("os/packages/packages.lock")
UNITS = "os/rootfs/overlay/usr/lib/systemd/system"
PYTHON = "services"
_KERNEL_PACKAGE = "linux-image"


class BenchError(StrakeError):
    """A benchmark cannot run, because something that it needs is missing or failed."""


def warm(
    root: Path, image: str, work: Path, log: Callable[[str], None], rounds: int = 3
) -> list[Row]:
    """Time incremental builds: with no change, a changed unit file and a changed Python file."""
    with copied(root, work) as tree:
        _timed_build(tree, image, dict(os.environ), log)
        unit = first_source(tree / UNITS, "*.service")
        module = first_source(tree / PYTHON, "*.py")
        cases = (
            ("build, nothing changed", None, 15.0),
            ("build, one unit file changed", unit, 45.0),
            ("build, one Python file changed", module, 45.0),
        )
        return [
            _measure(tree, image, name, file, target, rounds, log) for name, file, target in cases
        ]


def cold(root: Path, image: str, work: Path, log: Callable[[str], None]) -> list[Row]:
    """Time a build from empty caches, and a build with only the kernel cached."""
    cache = work / "cache"
    shutil.rmtree(cache, ignore_errors=True)
    env = {**os.environ, "XDG_CACHE_HOME": str(cache)}
    with copied(root, work) as tree:
        kernel = _timed_build(tree, KERNEL, env, log)
        # Remove the downloaded packages and the unpacked build tools. The built kernel stays.
        for name in ("store", "tools"):
            _remove(cache / "strake/named/strake" / name)
        rest = _timed_build(tree, image, env, log)
    _remove(cache)
    return [
        Row(
            "cold build, empty caches",
            (kernel + rest) / 60,
            "min",
            note="includes setup and downloads",
            target=25.0,
        ),
        Row(
            "cold build, kernel cached",
            rest / 60,
            "min",
            note="all packages downloaded again",
            target=3.0,
        ),
    ]


def one_unit_changed(root: Path, image: str, work: Path, log: Callable[[str], None]) -> Path:
    """Build the image with one unit file modified, and return the output directory."""
    with copied(root, work) as tree:
        with first_source(tree / UNITS, "*.service").open("a") as stream:
            stream.write("# changed\n")
        return _build_into(tree, image, work / "one-unit-changed", log)


def with_packages_of(
    earlier: lock.Lock, root: Path, image: str, work: Path, log: Callable[[str], None]
) -> Path:
    """Build the image with the package versions of an earlier lock; return the output directory."""
    with copied(root, work) as tree:
        (tree / LOCK).write_text(
            lock.dump(revert_versions(lock.load(tree / LOCK), earlier)), "utf-8"
        )
        return _build_into(tree, image, work / "earlier-packages", log)


def revert_versions(current: lock.Lock, earlier: lock.Lock) -> lock.Lock:
    """Return the current lock with each package reverted to its version in `earlier`.

    The package sets stay as they are, because the tree depends on them. Packages that are not in
    `earlier` keep their current version.
    """
    earlier_packages = {_unversioned(package.name): package for package in earlier.packages}
    packages = tuple(
        replace(earlier_packages.get(_unversioned(package.name), package), sets=package.sets)
        for package in current.packages
    )
    return replace(earlier, packages=packages, wanted=current.wanted).with_set_dates(current)


def with_debians_kernel(earlier: lock.Lock, candidates: Callable[[], Candidates]) -> lock.Lock:
    """Add Debian's kernel package, which the metal flavor needs, to a lock that lacks it.

    Such a lock is older than the metal flavor, and has only `linux-source-*`. The package that is
    added has the same version as that source. `candidates` returns the mirror's package indices.

    Raises:
        BenchError: the mirror does not have that kernel any more.
    """
    if any(_unversioned(package.name) == _KERNEL_PACKAGE for package in earlier.packages):
        return earlier
    version = next(one.version for one in earlier.packages if one.name.startswith("linux-source-"))
    indices = candidates()
    pattern = f"{_KERNEL_PACKAGE}-{version.rpartition('-')[0]}+deb*[0-9]-amd64"
    kernels = (one for name in indices.expand([pattern]) for one in indices.versions_of(name))
    kernel = next((one for one in kernels if one.fields["version"] == version), None)
    if kernel is None:
        raise BenchError(f"the mirror has no build of Linux {version}", "choose a later commit")
    return replace(earlier, packages=(*earlier.packages, kernel.locked(("metal",))))


def changed_bytes(current: lock.Lock, earlier: lock.Lock, sets: Collection[str]) -> int:
    """Return what apt would download to update the packages of the sets from `earlier`."""
    before = {package.sha256 for package in revert_versions(current, earlier).packages}
    changed = (package for package in current.packages if package.sha256 not in before)
    return sum(package.size for package in changed if not set(package.sets).isdisjoint(sets))


def _unversioned(name: str) -> str:
    """Return a package's name without the version that Debian's kernels have in theirs."""
    return re.sub(r"^linux-image-\d.*", _KERNEL_PACKAGE, name)


def _build_into(tree: Path, image: str, target: Path, log: Callable[[str], None]) -> Path:
    _timed_build(tree, image, dict(os.environ), log)
    shutil.rmtree(target, ignore_errors=True)
    shutil.copytree(tree / "dist" / image.replace("/", ".").replace(":", "/"), target)
    return target


def _measure(
    tree: Path,
    image: str,
    name: str,
    file: Path | None,
    target: float,
    rounds: int,
    log: Callable[[str], None],
) -> Row:
    times = []
    for _ in range(rounds):
        if file is not None:
            with file.open("a") as stream:
                stream.write(f"# changed at {time.time_ns()}\n")
        times.append(_timed_build(tree, image, dict(os.environ), log))
    return median_row(name, times, "s", target=target)


def time_after_change(file: Path, action: Callable[[], None]) -> float:
    """Append a comment that no cache has seen to a file. Return the seconds that `action` takes."""
    comment = f"changed at {time.time_ns()}"
    with file.open("a") as stream:
        stream.write(f"<!-- {comment} -->\n" if file.suffix == ".md" else f"# {comment}\n")
    started = time.monotonic()
    action()
    return time.monotonic() - started


def _timed_build(tree: Path, target: str, env: dict[str, str], log: Callable[[str], None]) -> float:
    store = Path(env.get("XDG_CACHE_HOME") or Path(env["HOME"]) / ".cache") / "strake/named/strake"
    started = time.monotonic()
    pants.package(target, tree, store, lambda line: log(f"{line.step}: {line.text}"), env=env)
    return time.monotonic() - started


@contextmanager
def copied(root: Path, work: Path) -> Iterator[Path]:
    """Yield a copy of the work tree in `work`, and remove it afterwards."""
    tree = work / "tree"
    copy_tree(root, tree)
    try:
        yield tree
    finally:
        shutil.rmtree(tree, ignore_errors=True)


def first_source(directory: Path, pattern: str) -> Path:
    """Return a typical file to modify. Raises BenchError."""
    for path in sorted(directory.rglob(pattern)):
        # Every build step imports services/__init__.py, so a change there is not typical.
        if not path.name.endswith(("_test.py", "__init__.py")):
            return path
    raise BenchError(f"no file to modify: nothing in {directory} matches {pattern}")


def _remove(directory: Path) -> None:
    """Remove a directory tree, including read-only subdirectories."""
    if directory.exists():
        remove_tree(directory)
