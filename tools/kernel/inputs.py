"""Record which source files a kernel build used, as evidence for `./strake audit`.

For every file that it makes, kbuild leaves a `.NAME.cmd` with the command, the source and the
headers. The build tools, such as objtool, use another layout, and generators only appear in the
command. So every word that names a file of the source archive counts as a use of that file: to
list a file too many only keeps a vulnerability open.
"""

from __future__ import annotations

import json
import lzma
import posixpath
import re
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path

from tools.kernel.errors import KernelError

FORMAT = 1

_SOURCE = re.compile(r"^source_\S+ := (\S+)$", re.MULTILINE)
_WORD = re.compile(r"[\w./+-]+")


def command_files(root: Path) -> Iterator[tuple[str, str]]:
    """Yield the directory, relative to `root`, and the text of each `.cmd` file of a build."""
    for path in root.rglob(".*.cmd"):
        yield path.parent.relative_to(root).as_posix(), path.read_text(errors="replace")


def used(
    commands: Iterable[tuple[str, str]], archive: Collection[str], root: str
) -> tuple[list[str], list[str]]:
    """Return the files of `archive` that were compiled, and the others that were used.

    `commands` is the result of `command_files`, and `root` the absolute path of the build.
    """
    sources: set[str] = set()
    words: set[str] = set()
    for directory, text in commands:
        sources.update(_SOURCE.findall(text))
        found = set(_WORD.findall(text))
        words |= found
        if directory.startswith("tools/"):  # The build tools run make in their own directory.
            words.update(posixpath.join(directory, word) for word in found)

    def known(names: set[str]) -> set[str]:
        paths = {posixpath.normpath(name).removeprefix(f"{root}/") for name in names}
        return paths.intersection(archive)

    compiled = known(sources)
    return sorted(compiled), sorted(known(words) - compiled)


def describe(root: Path, archive: Collection[str], release: str, sha256: str) -> bytes:
    """Return inputs.json.xz for the finished build in `root`, whose image has that digest.

    Raises:
        KernelError: the build left no record of its start-up code, so the lists cannot be whole.
    """
    compiled, included = used(command_files(root), archive, str(root))
    if "init/main.c" not in compiled:
        raise KernelError("the kernel's build left no .cmd file for init/main.c")
    document = {
        "format": FORMAT,
        "kernel": release,
        "sha256": sha256,
        "compiled": compiled,
        "included": included,
        "archive": sorted(archive),
    }
    return lzma.compress(json.dumps(document, indent=0).encode())
