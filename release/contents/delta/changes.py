"""Pair each file of the new release with the old file that serves as its patch base.

Python bytecode is an exception: a machine can compile it from the new source. See `prepare`.
"""

from __future__ import annotations

import io
import os
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import accumulate
from pathlib import Path

from elftools.common.exceptions import ELFError
from elftools.elf.constants import P_FLAGS
from elftools.elf.elffile import ELFFile

from release.contents.delta.encode import Part
from release.contents.delta.match import Match, find_matches
from services.update.delta import bytecode

Tree = Mapping[str, bytes]
"""The contents of a release's files, by path."""

_NUMBER = re.compile(r"\d+")
_BYTE_CODE = re.compile(r"(.*)/__pycache__/([^/]+)\.[^./]+\.pyc")


@dataclass(frozen=True, eq=False)
class File:
    """A file of the new release, and its patch base.

    Attributes:
        base: the patch base, in the form of `Run.base`. `old` holds its contents.
        replaced: the contents of the corresponding file in the old slot. They are the same as
            `old`, except in a file that `prepare` returns.
    """

    path: str
    new: bytes
    base: str | int
    old: bytes
    replaced: bytes

    @cached_property
    def matches(self) -> list[Match]:
        """The ranges of the file that approximately match the patch base."""
        if self.old == self.new:
            return [Match(0, len(self.new), 0)]
        return list(find_matches(self.old, self.new, growth=len(self.new) - len(self.old)))

    @cached_property
    def code(self) -> list[range]:
        """The ranges of the file that are executable x86-64 ELF segments."""
        try:
            elf = ELFFile(io.BytesIO(self.new))
            loaded = list(elf.iter_segments("PT_LOAD")) if elf["e_machine"] == "EM_X86_64" else []
        except (ELFError, ValueError, OverflowError):
            return []
        places = [
            (segment["p_offset"], segment["p_filesz"])
            for segment in loaded
            if segment["p_flags"] & P_FLAGS.PF_X
        ]
        return [range(start, start + size) for start, size in sorted(places)]


def contents(root: Path) -> Tree:
    """Read all regular files under a directory."""
    found = {}
    for directory, _, names in os.walk(root):
        for name in names:
            path = Path(directory, name)
            if path.is_file() and not path.is_symlink():
                found[os.fspath(path.relative_to(root))] = path.read_bytes()
    return found


def pair_files(old: Tree, new: Tree) -> Iterator[File]:
    """Pair each non-empty new file with an old file as its patch base.

    An old file with identical contents is preferred, then the same path, and then a path that
    differs only in its digits. Of several such paths, the one with the most equal numbers wins, so
    that `6.12.2/raid1.ko` is paired with `6.12.1/raid1.ko` and not with `6.12.1/raid456.ko`.
    """
    path_by_data = {data: path for path, data in sorted(old.items())}
    similar: dict[str, list[str]] = {}  # The old paths, by the path with "#" for each number.
    for path in sorted(old, reverse=True):
        similar.setdefault(_NUMBER.sub("#", path), []).append(path)
    for path, data in sorted(new.items()):
        if data:
            by_name = path if path in old else _closest(path, similar)
            base = by_name if old.get(by_name) == data else path_by_data.get(data, by_name)
            base_data = old.get(base, b"")
            yield File(path, data, base, old=base_data, replaced=base_data)


def _closest(path: str, similar: Mapping[str, list[str]]) -> str:
    numbers = _NUMBER.findall(path)
    return max(
        similar.get(_NUMBER.sub("#", path), ()),
        key=lambda other: sum(map(str.__eq__, numbers, _NUMBER.findall(other))),
        default="",
    )


def prepare(files: Iterable[File], root: Path, work: Path) -> tuple[dict[str, File], Part]:
    """Find the bytecode files that the Python of the old release at `root` reproduces exactly.

    Return those files and their sources by path, and the `sources` part of the delta.

    A machine numbers these *prepared* files: source N is 2N, and its bytecode is 2N + 1. Each
    returned file has that number as its patch base, so it is patched from its own new content.
    """
    pairs = _compilable(files) if bytecode.interpreter(root) else []
    texts = ((source.path, source.new) for source, _ in pairs)
    with bytecode.prepared(texts, root, work) as prepared:
        pairs = [
            (source, code)
            for index, (source, code) in enumerate(pairs)
            if prepared.content(2 * index + 1) == code.new
        ]
    part = Part()
    for source, _ in pairs:
        part.patch_of(range(len(source.new)), source.old, source.new, source.matches)
    part.plan = {"sources": [[source.path, source.base, len(source.new)] for source, _ in pairs]}
    numbered = enumerate(file for pair in pairs for file in pair)
    return {file.path: replace(file, base=number, old=file.new) for number, file in numbered}, part


def _compilable(files: Iterable[File]) -> list[tuple[File, File]]:
    """Return (source, bytecode) pairs for changed bytecode, within the machine's size limits."""
    by_path = {file.path: file for file in files}
    pairs = []
    for code in by_path.values():
        if code.old == code.new:
            continue
        name = _BYTE_CODE.fullmatch(code.path)
        source = by_path.get(f"{name[1]}/{name[2]}.py") if name else None
        if source and len(source.new) <= bytecode.MAX_SOURCE_SIZE:
            pairs.append((source, code))
    running_totals = accumulate(len(source.new) for source, _ in pairs)
    return [
        pair
        for pair, total in zip(pairs, running_totals, strict=True)
        if total <= bytecode.MAX_TOTAL_SOURCE_SIZE
    ]
