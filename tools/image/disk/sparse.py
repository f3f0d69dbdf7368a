"""Hashing and zstd compression of sparse disk images, without reading their holes.

A zstd file may consist of several concatenated frames. Runs of zeros are written as copies of one
precompressed frame, so the compression time depends on the amount of data and not on the disk size.
"""

from __future__ import annotations

import errno
import hashlib
import os
import subprocess
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import groupby
from pathlib import Path
from typing import BinaryIO

from services.lib.proc import FIXED_ENV, ProgramFailed, run

CHUNK = 4 << 20
LEVEL = 2
"""The zstd level. Most data is already compressed: level 3 takes twice as long to save 1.5 %."""

_ZEROS = bytes(CHUNK)


@dataclass(frozen=True, slots=True)
class Digest:
    """The size and chunked digest of a file.

    `chunks` is the SHA-256 of the concatenated SHA-256 digests of all 4 MiB chunks. The last chunk
    is not padded.
    """

    bytes: int
    chunks: str


def chunks(path: Path) -> Iterator[bytes | None]:
    """Yield the file in 4 MiB chunks, with None for 4 MiB of zeros. The last may be shorter."""
    with path.open("rb", buffering=0) as stream:
        size = stream.seek(0, os.SEEK_END)
        for at in range(0, size, CHUNK):
            if at + CHUNK <= size and _next_data(stream.fileno(), at) >= at + CHUNK:
                yield None
                continue
            data = os.pread(stream.fileno(), CHUNK, at)
            yield None if data == _ZEROS else data


def _next_data(fd: int, at: int) -> int:
    """Return the offset of the first data at or after `at`, or the chunk's end if none follows."""
    try:
        return os.lseek(fd, at, os.SEEK_DATA)
    except OSError as error:
        if error.errno == errno.ENXIO:  # The rest of the file is a hole.
            return at + CHUNK
        raise


def digest(path: Path) -> Digest:
    """Return the size and chunked digest of a file, without reading its holes."""
    zeros = hashlib.sha256(_ZEROS).digest()
    total = hashlib.sha256()
    for chunk in chunks(path):
        total.update(zeros if chunk is None else hashlib.sha256(chunk).digest())
    return Digest(path.stat().st_size, total.hexdigest())


def compress(path: Path, target: Path, jobs: int = 1) -> None:
    """Compress `path` to `target` with zstd. The result does not depend on `jobs`."""
    # zstd cuts its input into the same pieces for any number of threads, even with -T1. Only
    # --single-thread would give another output.
    argv = ["zstd", "-q", f"-{LEVEL}", f"-T{max(1, jobs)}", "-c", "--no-check"]
    zeros = run(argv, stdin=_ZEROS).stdout
    with target.open("wb", buffering=0) as out:
        for is_hole, group in groupby(chunks(path), lambda chunk: chunk is None):
            if is_hole:
                out.writelines(zeros for _ in group)
            else:
                _write_frame(argv, filter(None, group), out)


def _write_frame(argv: list[str], data: Iterable[bytes], out: BinaryIO) -> None:
    """Stream the data through zstd, since it may be hundreds of megabytes."""
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=out, env=FIXED_ENV) as zstd:
        assert zstd.stdin is not None
        zstd.stdin.writelines(data)
    if zstd.returncode != 0:
        raise ProgramFailed(argv, zstd.returncode, "")
