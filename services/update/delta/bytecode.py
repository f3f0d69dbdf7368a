"""Regenerate Python bytecode on the machine, because it is twice the size of its source.

Before the slot is rebuilt, the changed Python sources are patched, and then compiled by the old
release's interpreter. Runs refer to these *prepared* files by index: 0 is the first source, 1 is
its bytecode, and so on. The delta generator runs the same interpreter, and includes in the delta
any bytecode that the interpreter does not reproduce.
"""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryFile
from typing import IO, Any, NamedTuple

from services.update.delta import compiler
from services.update.delta.patches import Patches
from services.update.delta.source import Read, buffered, old_file, read_exactly
from services.update.delta.wire import checked_int, corrupt_delta
from services.update.errors import UnsupportedError

MAX_SOURCE_SIZE = 64 << 10
"""Maximum size of one source file. At this size the compiler needs 20 MiB of memory."""
MAX_TOTAL_SOURCE_SIZE = 12 << 20
"""Maximum total size of the sources. They and their bytecode are stored on disk temporarily."""

_TIMEOUT_S = 1800


class Source(NamedTuple):
    """A Python source file of the new release, patched from the old file `base` ("" if none)."""

    path: str
    base: str
    size: int


def sources(plan: Mapping[str, Any]) -> list[Source]:
    """Parse the list of source files in a plan. Raises IntegrityError."""
    try:
        files = [Source(*source) for source in plan["sources"]]
    except (KeyError, TypeError) as error:
        raise corrupt_delta("the plan for the Python sources is incomplete") from error
    if not all(isinstance(source.path, str) and isinstance(source.base, str) for source in files):
        raise corrupt_delta("a source has no path")
    total = sum(checked_int(source.size, "a source's size", MAX_SOURCE_SIZE) for source in files)
    if total > MAX_TOTAL_SOURCE_SIZE:
        raise corrupt_delta("the Python sources are too large")
    return files


def patched(files: Iterable[Source], patches: Patches, root: Path) -> Iterator[tuple[str, bytes]]:
    """Patch the old files under `root`, and yield each path and content. Raises IntegrityError."""
    for path, base, size in files:
        with old_file(root, base) as old:
            yield path, b"".join(patches.apply(old, size))


class PreparedBytecode:
    """The patched sources and their bytecode, stored in two files of length-prefixed records."""

    def __init__(self, texts: IO[bytes], codes: IO[bytes]) -> None:
        source_places = list(_records(texts))[1::2]  # the records alternate: path, content
        pairs = zip(source_places, _records(codes), strict=True)
        self._places = [place for pair in pairs for place in pair]

    def read(self, index: int) -> Read:
        """Return a reader for a prepared file. Raises IntegrityError."""
        if index >= len(self._places):
            raise corrupt_delta("a run refers to a prepared file that does not exist")
        return buffered(*self._places[index])

    def content(self, index: int) -> bytes:
        """Return the contents of a prepared file."""
        file, start, end = self._places[index]
        return read_exactly(file, start, end - start)


@contextmanager
def prepared(
    texts: Iterable[tuple[str, bytes]], root: Path, work: Path
) -> Iterator[PreparedBytecode]:
    """Compile sources with the Python of the release at `root`, into temporary files in `work`.

    Raises:
        UnsupportedError: the release has no Python, or its Python fails.
    """
    with TemporaryFile(dir=work) as inputs, TemporaryFile(dir=work) as outputs:
        for path, text in texts:
            inputs.write(
                compiler.record(f"/{path}".encode(errors="replace")) + compiler.record(text)
            )
        has_sources = inputs.tell() > 0
        if has_sources:
            inputs.seek(0)
            _compile(root, inputs, outputs)
        yield PreparedBytecode(inputs, outputs)


def interpreter(root: Path) -> list[str] | None:
    """Return the command that runs a release's Python with that release's own libraries."""
    loader = min(root.glob("usr/lib/*-linux-gnu/ld-linux*.so.[0-9]"), default=None)
    python = root / "usr/bin/python3"
    if loader is None or not python.is_file():
        return None
    return [os.fspath(word) for word in (loader, "--library-path", loader.parent, python)]


def _compile(root: Path, inputs: IO[bytes], outputs: IO[bytes]) -> None:
    python = interpreter(root)
    if python is None:
        raise UnsupportedError("the old release has no Python")
    argv = [*python, "-ISB", "-Wignore", compiler.__file__]
    try:
        subprocess.run(argv, stdin=inputs, stdout=outputs, env={}, timeout=_TIMEOUT_S, check=True)
    except (OSError, subprocess.SubprocessError) as error:
        raise UnsupportedError(
            f"the old release's Python failed to compile bytecode: {error}"
        ) from error


def _records(file: IO[bytes]) -> Iterator[tuple[int, int, int]]:
    """Yield the file descriptor, start offset and end offset of each record."""
    fd = file.fileno()
    end = 0
    size = os.fstat(fd).st_size
    while end < size:
        start = end + compiler.LENGTH
        end = start + int.from_bytes(read_exactly(fd, end, compiler.LENGTH), "little")
        yield fd, start, end
