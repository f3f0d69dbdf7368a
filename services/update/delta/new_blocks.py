"""Produce the blocks of the new root slot that cannot be copied from the old slot.

These blocks interleave two kinds of data. *Runs* are parts of changed files, which are patched here
and compressed in another thread. The *rest* is everything else, mostly inodes and directories.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from pathlib import Path

from services.lib.disk.verity import BLOCK
from services.update.delta.bytecode import PreparedBytecode
from services.update.delta.patches import Patches
from services.update.delta.runs import Run
from services.update.delta.slot_plan import SlotPlan
from services.update.delta.source import Read, concatenated, old_file, read_exactly
from services.update.delta.wire import CHUNK_SIZE

MAX_QUEUED_BYTES = 3 << 20
"""Maximum number of patched bytes that are queued for compression."""

Compress = Callable[[Run, bytes], Future[bytes]]
"""A callback that starts compressing a run's data into its on-disk form."""


class ChunkReader:
    """A reader that returns exact numbers of bytes from an iterator of chunks."""

    def __init__(self, chunks: Iterator[bytes]) -> None:
        self._chunks = chunks
        self._data = b""
        self._at = 0

    def take(self, length: int) -> bytes:
        """Return exactly the next `length` bytes."""
        parts = []
        while length:
            if self._at == len(self._data):
                self._data = next(self._chunks)
                self._at = 0
            part = self._data[self._at : self._at + length]
            self._at += len(part)
            length -= len(part)
            parts.append(part)
        return b"".join(parts)


def blocks(plan: SlotPlan, stored: Iterator[bytes], rest: Iterator[bytes]) -> ChunkReader:
    """Interleave the compressed runs with the rest, in slot order."""
    rest_reader = ChunkReader(rest)

    def alternating() -> Iterator[bytes]:
        for run, compressed in zip(plan.runs, stored, strict=True):
            yield from map(rest_reader.take, _chunk_sizes(run.before))
            yield compressed
        yield from map(rest_reader.take, _chunk_sizes(plan.trailing))

    return ChunkReader(alternating())


def stored(
    plan: SlotPlan, patches: Patches, root: Path, prepared: PreparedBytecode, compress: Compress
) -> Iterator[bytes]:
    """Patch and compress each run, and yield its on-disk bytes. `root` has the old files."""
    queue: deque[tuple[int, Future[bytes]]] = deque()
    queued_bytes = 0
    for run in plan.runs:
        with _base(run, root, prepared) as old:
            plain = b"".join(patches.apply(old, run.end - run.start, run.start))
        queue.append((len(plain), compress(run, plain)))
        queued_bytes += len(plain)
        while queued_bytes > MAX_QUEUED_BYTES:
            length, future = queue.popleft()
            queued_bytes -= length
            yield future.result()
    for _, future in queue:
        yield future.result()


def rest(plan: SlotPlan, patches: Patches, slot: int) -> Iterator[bytes]:
    """Yield the bytes outside of runs. Their patch base is read from the old slot on demand."""
    read = partial(read_exactly, slot)
    base_pieces = [(read, span.start * BLOCK, len(span) * BLOCK) for span in plan.kept]
    return patches.apply(concatenated(base_pieces), plan.rest)


def _base(run: Run, root: Path, prepared: PreparedBytecode) -> AbstractContextManager[Read]:
    if isinstance(run.base, str):
        return old_file(root, run.base)
    return nullcontext(prepared.read(run.base))


def _chunk_sizes(total: int) -> Iterator[int]:
    return (min(CHUNK_SIZE, total - done) for done in range(0, total, CHUNK_SIZE))
