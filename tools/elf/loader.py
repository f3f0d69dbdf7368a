"""The shared library search of glibc's dynamic linker, reimplemented from ld.so(8).

A name that contains a slash is a path. Any other name is searched for in RUNPATH (or in RPATH if
there is no RUNPATH) and then in the default directories. Candidates with a different architecture
or word size are skipped.

LD_LIBRARY_PATH, ld.so.cache and an RPATH inherited from the loading program are not considered.
"""

from __future__ import annotations

import posixpath
from collections.abc import Callable, Iterator, Sequence

from tools.elf.model import ElfInfo
from tools.elf.tree import Tree

DEFAULT_DIRECTORIES = {
    ("EM_X86_64", 64): ("/lib/x86_64-linux-gnu", "/usr/lib/x86_64-linux-gnu"),
    ("EM_AARCH64", 64): ("/lib/aarch64-linux-gnu", "/usr/lib/aarch64-linux-gnu"),
}
"""The directories compiled into Debian's ld.so. `/lib` and `/usr/lib` are always searched last."""

InfoLookup = Callable[[str], ElfInfo | None]
"""A function that returns the headers of the file at a real path, or None if it is not ELF."""


def find_library(
    tree: Tree, info_of: InfoLookup, path: str, info: ElfInfo, name: str
) -> str | None:
    """Return the real path at which the file at `path` finds library `name`, or None."""
    for candidate in _candidates(path, info, name):
        real = tree.find(candidate)
        found = info_of(real) if real else None
        if found is not None and found.is_compatible_with(info):
            return real
    return None


def search_path(path: str, info: ElfInfo) -> tuple[str, ...]:
    """Return the directories that are searched for the libraries of a file, in order."""
    embedded = info.runpath or info.rpath
    multiarch = DEFAULT_DIRECTORIES.get((info.machine, info.bits), ())
    return (
        *(_expand(part, path, multiarch) for part in embedded),
        *multiarch,
        "/lib",
        "/usr/lib",
    )


def _candidates(path: str, info: ElfInfo, name: str) -> Iterator[str]:
    if "/" in name:
        yield posixpath.join("/", name)
        return
    for directory in search_path(path, info):
        yield posixpath.join(directory, name)


def _expand(text: str, path: str, multiarch: Sequence[str]) -> str:
    """Expand `$ORIGIN` and `$LIB` in an entry of the RUNPATH or RPATH of the file at `path`.

    `$ORIGIN` is the file's directory, and `$LIB` is a directory such as `lib/x86_64-linux-gnu`.
    """
    library = multiarch[0].lstrip("/") if multiarch else "lib"
    for name, value in (("ORIGIN", posixpath.dirname(path)), ("LIB", library)):
        text = text.replace("${" + name + "}", value).replace("$" + name, value)
    return posixpath.normpath(posixpath.join("/", text))
