"""Unpack Debian's kernel source package and run make in it reproducibly.

The build user, host, number and timestamp are fixed, because they end up in the image. The build is
in-tree, so that embedded file names are relative. zstd uses one thread, because the thread count
affects its output. The sandbox fixes the rest of the environment.
"""

from __future__ import annotations

import re
import shutil
import time
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path

from services.lib.proc import run
from tools.debian.deb import Deb
from tools.kernel.errors import KernelError

CONFIG_ONLY = ("*/Makefile", "*/Kbuild", "*/Kconfig*", "*/scripts/*", "*/arch/x86/Makefile*")
"""The members of the source archive that are needed to generate a .config."""

_UNUSED_DIRECTORIES = (
    *(f"arch/{name}" for name in ("[!x]*", "xtensa")),
    "Documentation",
    *(f"drivers/{name}" for name in ("gpu/drm/*", "iio", "media", "staging", "net/wireless")),
    "sound",
    "tools/perf",
    "tools/testing",
)
"""Directories that none of our configurations use. They hold half of the 90,000 source files.
Unpacking and removing them takes longer than compiling a hundred files.
"""

_SKIPPED_FILES = ("*.[chS]", "*.dts*", "*.json", "*.rst", "*.txt", "*.yaml")
"""The files to skip in those directories. make still reads their other files."""

_ARCHIVE = re.compile(r"/linux-source-[^/]*\.tar\.xz$")
_ERROR_LINE = re.compile(r"\berror\b|\*\*\*|undefined reference", re.IGNORECASE)
_ALTERNATIVES = {"awk": ("/usr/bin/mawk", "/usr/bin/gawk")}


@dataclass(frozen=True, slots=True)
class Source:
    """An unpacked kernel source tree.

    Attributes:
        epoch: the build timestamp that is embedded in the image.
        jobs: the number of parallel jobs. It does not affect the result.
        links: a directory of symlinks to programs, which comes first in PATH.
    """

    root: Path
    epoch: int
    jobs: int
    links: Path

    def make(self, *args: str, on_line: Callable[[str], None] | None = None) -> str:
        """Run make and return its stdout. Raises ProgramError."""
        argv = ["make", f"-j{self.jobs}", "ARCH=x86", *args]
        return run(argv, cwd=self.root, env=self._env(), on_line=on_line).text

    def _env(self) -> dict[str, str]:
        stamp = time.strftime("%a %b %d %H:%M:%S UTC %Y", time.gmtime(self.epoch))
        return {
            "PATH": f"{self.links}:/usr/sbin:/usr/bin:/sbin:/bin",
            "LC_ALL": "C",
            "KBUILD_BUILD_TIMESTAMP": stamp,
            "KBUILD_BUILD_USER": "build",
            "KBUILD_BUILD_HOST": "localhost",
            "KBUILD_BUILD_VERSION": "1",
            "ZSTD_NBTHREADS": "1",
        }


def prepare(
    debs: Mapping[str, Path], scratch: Path, epoch: int, jobs: int, members: Iterable[str] = ()
) -> Source:
    """Unpack the linux-source package in `debs`. If given, `members` are patterns to extract.

    Raises:
        KernelError: there is not exactly one such package, or it contains no kernel source.
        DebError: the package is corrupt.
    """
    return Source(_unpack(_package(debs), scratch, members), epoch, jobs, _links(scratch))


def files(debs: Mapping[str, Path], scratch: Path) -> frozenset[str]:
    """Return the paths of all files in the source archive, also those that `prepare` skips.

    Raises the same errors as `prepare`.
    """
    archive = scratch / "listed.tar.xz"
    _extract(_package(debs), archive)
    names = run(["tar", "-tf", archive]).text.splitlines()
    archive.unlink()
    return frozenset(name.partition("/")[2] for name in names if not name.endswith("/"))


def first_error(tail: str) -> str:
    """Return the first error line in the output of a failed make."""
    lines = [line.strip() for line in tail.splitlines() if line.strip()]
    errors = [line for line in lines if _ERROR_LINE.search(line)]
    return (errors or lines or ["make printed no output"])[0]


def _package(debs: Mapping[str, Path]) -> Path:
    packages = [path for name, path in debs.items() if name.startswith("linux-source-")]
    if len(packages) != 1:
        raise KernelError(f"{len(packages)} linux-source packages are locked, one is needed")
    return packages[0]


def _unpack(deb: Path, into: Path, members: Iterable[str]) -> Path:
    archive = into / "linux-source.tar.xz"
    _extract(deb, archive)
    excludes = [
        f"--exclude=*/{directory}/{code}"
        for directory in _UNUSED_DIRECTORIES
        for code in _SKIPPED_FILES
    ]
    options = ["--no-same-owner", "--wildcards", *excludes]
    run(["tar", "-C", into, *options, "-xf", archive, *members])
    archive.unlink()
    roots = sorted(path.parent for path in into.glob("*/Kbuild"))
    if len(roots) != 1:
        raise KernelError(f"{deb.name} does not contain exactly one kernel source tree")
    return roots[0]


def _extract(deb: Path, archive: Path) -> None:
    """Copy the source archive out of the package."""
    with Deb(deb).data() as tar:
        for member in tar:
            content = tar.extractfile(member) if member.isfile() else None
            if content and _ARCHIVE.search(member.name):
                with archive.open("wb") as out:
                    shutil.copyfileobj(content, out, 1 << 20)
                return
    raise KernelError(f"{deb.name} contains no linux-source-*.tar.xz")


def _links(scratch: Path) -> Path:
    """Create the symlinks that update-alternatives would create, and return their directory."""
    links = scratch / "links"
    links.mkdir()
    for name, candidates in _ALTERNATIVES.items():
        present = [candidate for candidate in candidates if Path(candidate).exists()]
        if present:
            (links / name).symlink_to(present[0])
    return links
