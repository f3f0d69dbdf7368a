"""Write the blocks of a new root slot out of order, followed by its hash tree.

Copying blocks from the old slot is I/O-bound, while patching and recompressing changed files is
CPU-bound. The changed files are clustered, so writing in slot order would leave either the disk or
the CPU idle. A background thread therefore copies while the caller's thread rebuilds.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import contextmanager
from threading import Event
from typing import Protocol

from services.lib.disk.verity import BLOCK, DIGEST
from services.update.delta.hashtree import VerityParams
from services.update.delta.slot_plan import Extent
from services.update.delta.source import read_exactly
from services.update.errors import IntegrityError

MAX_UNSYNCED_BLOCKS = (8 << 20) // BLOCK
"""Copied blocks between two syncs. More dirty pages would fill the agent's memory and stall it."""

_BATCH_BLOCKS = 256
"""Maximum number of blocks per write."""
_MIN_BACKGROUND_COPY = 32
"""Shorter copies are written together with the rebuilt blocks around them."""
_PROGRESS_S = 0.2


class Target(Protocol):
    """The destination of a new slot. Two threads write to it, never at the same offset."""

    def write(self, at: int, data: bytes) -> None: ...
    def sync(self) -> None: ...


class SlotWriter:
    """The writer for one new slot.

    `old` is a file descriptor of the old slot. `old_digests` holds the digests of the old slot's
    blocks, if both slots use the same salt.
    """

    def __init__(
        self,
        verity: VerityParams,
        extents: Sequence[Extent],
        target: Target,
        old: int,
        old_digests: bytes | None,
    ) -> None:
        self._verity = verity
        self._extents = extents
        self._target = target
        self._old = old
        self._old_digests = old_digests or b""
        self._written: list[tuple[int, bytes]] = []
        """The first block index and the block digests of each write."""
        self._stop = Event()

    @contextmanager
    def copying(self) -> Iterator[Future[None]]:
        """Copy the long extents in a background thread, which is stopped when the block exits."""
        with ThreadPoolExecutor(1) as thread:
            try:
                yield thread.submit(self._copy)
            finally:
                self._stop.set()

    def complete(
        self,
        copies: Future[None],
        rebuild: Callable[[int], bytes],
        progress: Callable[[float], None],
    ) -> None:
        """Write the remaining blocks and the hash tree.

        `rebuild(n)` returns the next n rebuilt bytes.

        Raises:
            IntegrityError: the blocks do not match the root hash.
        """
        for batch in _batches(extent for extent in self._extents if not _is_long_copy(extent)):
            if copies.done():
                copies.result()  # raises early if the copying has failed
            self._write(batch, rebuild)
            progress(self._progress())
        while not wait([copies], _PROGRESS_S).done:
            progress(self._progress())
        copies.result()
        verity = self._verity
        leaves = b"".join(digests for _, digests in sorted(self._written))
        # The extents end with the verity superblock, which has no leaf.
        levels = verity.levels(leaves[: verity.blocks * DIGEST])
        root_digest = next(verity.digests(levels[-1]))
        if root_digest.hex() != verity.root_hash:
            raise IntegrityError(
                "the rebuilt root slot does not match the root hash in the delta",
                "the old slot or the delta is corrupt",
            )
        # On disk, the top level comes first.
        self._target.write(verity.start * BLOCK, b"".join(reversed(levels)))
        progress(1.0)

    def _progress(self) -> float:
        written_blocks = sum(len(digests) for _, digests in self._written) / DIGEST
        return written_blocks / self._verity.start

    def _copy(self) -> None:
        unsynced = 0
        for batch in _batches(filter(_is_long_copy, self._extents)):
            if self._stop.is_set():
                return
            self._write(batch, rebuild=bytes)  # never called: these extents are all copied
            unsynced += batch[-1].end - batch[0].first
            if unsynced >= MAX_UNSYNCED_BLOCKS:
                self._target.sync()
                unsynced = 0

    def _write(self, batch: Sequence[Extent], rebuild: Callable[[int], bytes]) -> None:
        parts: list[bytes] = []
        digests: list[bytes] = []
        for _, blocks, source in batch:
            if source is None:
                data = rebuild(blocks * BLOCK)
                old_digests = b""
            else:
                data = read_exactly(self._old, source * BLOCK, blocks * BLOCK)
                old_digests = self._old_digests[source * DIGEST : (source + blocks) * DIGEST]
            parts.append(data)
            if len(old_digests) == blocks * DIGEST:
                digests.append(old_digests)
            else:
                digests += self._verity.digests(data)
        self._target.write(batch[0].first * BLOCK, b"".join(parts))
        self._written.append((batch[0].first, b"".join(digests)))


def _is_long_copy(extent: Extent) -> bool:
    return extent.source is not None and extent.blocks >= _MIN_BACKGROUND_COPY


def _batches(extents: Iterable[Extent]) -> Iterator[list[Extent]]:
    """Group extents into batches that are contiguous in the new slot, one batch per write."""
    batch: list[Extent] = []
    for part in (part for extent in extents for part in extent.split(_BATCH_BLOCKS)):
        if batch and (part.first != batch[-1].end or part.end - batch[0].first > _BATCH_BLOCKS):
            yield batch
            batch = []
        batch.append(part)
    if batch:
        yield batch
