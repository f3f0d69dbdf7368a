"""Block-level updates: reuse local blocks, and download the rest with HTTP range requests.

This works between any two releases and needs no delta. The published slot image ends with its
dm-verity hash tree, whose root hash is in the signed UKI. The tree's digests identify the blocks
that are already present in the active slot, in the inactive slot, or in the download cache of an
interrupted attempt. The missing blocks are downloaded, verified and added to the cache. The slot is
written only once all blocks are available.
"""

from __future__ import annotations

from array import array
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass
from typing import BinaryIO

from services.lib.disk.verity import BLOCK, DIGEST
from services.update.delta import ranges
from services.update.delta.hashtree import VerityParams
from services.update.delta.ranges import Fetch
from services.update.errors import IntegrityError

Progress = Callable[[int, int], None]
"""A callback that receives how many bytes are done, and their total."""

_BATCH_BLOCKS = 256
_REPORT_BLOCKS = 16
_MAX_MERGE_GAP = 32
"""Missing ranges this many blocks apart or less are merged, to save a request."""
_MISSING = -1
"""In `Plan.sources`: the block has to be downloaded."""
_IN_PLACE = -2
"""In `Plan.sources`: the inactive slot has the block at the right position already."""
_FETCHED = 1 << 30
"""Block indexes from this value up refer to the download cache."""


@dataclass(frozen=True, slots=True)
class BlockSources:
    """The local sources of blocks: the active slot and the download cache file.

    One index covers both. Index 7 is block 7 of the active slot, `running`, which has `blocks` data
    blocks. Index `_FETCHED + 7` is block 7 of the cache, `fetched`.
    """

    running: BinaryIO
    blocks: int
    fetched: BinaryIO

    def digests(self, verity: VerityParams) -> Iterator[tuple[int, bytes]]:
        """Yield the index and the digest of each local block."""
        yield from enumerate(_digests(self.running, verity, self.blocks))
        yield from enumerate(_digests(self.fetched, verity, self._cached_blocks), _FETCHED)

    def read(self, first: int, count: int) -> bytes:
        """Read `count` consecutive blocks, starting at index `first`."""
        file = self.running if first < _FETCHED else self.fetched
        block_in_file = first % _FETCHED
        file.seek(block_in_file * BLOCK)
        return file.read(count * BLOCK)

    def add(self, block: bytes) -> int:
        """Append a downloaded block to the cache, and return its index."""
        index = self._cached_blocks
        self.fetched.seek(index * BLOCK)
        self.fetched.write(block)
        return _FETCHED + index

    @property
    def _cached_blocks(self) -> int:
        return self.fetched.seek(0, 2) // BLOCK


@dataclass(frozen=True, slots=True)
class Plan:
    """The source of each new block: an index into `BlockSources`, `_IN_PLACE` or `_MISSING`.

    `tail` is the end of the new slot: the verity superblock and the hash tree. `leaves` is the
    tree's lowest level, with the digest of each block. A block is in place if the inactive slot
    has it at the right position already.
    """

    verity: VerityParams
    tail: bytes
    leaves: bytes
    sources: array[int]

    @property
    def missing(self) -> list[tuple[int, int]]:
        """The ranges to download, as (first block, count). Short gaps are included."""
        runs: list[tuple[int, int]] = []
        for at, source in enumerate(self.sources):
            if source != _MISSING:
                continue
            if runs:
                first, count = runs[-1]
                if at - (first + count) <= _MAX_MERGE_GAP:
                    runs[-1] = (first, at + 1 - first)
                    continue
            runs.append((at, 1))
        return runs

    @property
    def bytes(self) -> int:
        """The download size, excluding the hash tree."""
        return sum(count for _, count in self.missing) * BLOCK


class _BlockIndex:
    """A hash table that finds a block of the new slot by its digest in `leaves`.

    It takes 2 MiB for a slot of 1 GiB. A dict would take 60 MiB, more than the agent has left.
    """

    def __init__(self, leaves: bytes) -> None:
        self._leaves = leaves
        self._table = array("i", [_MISSING]) * (2 * len(leaves) // DIGEST)

    def add(self, digest: bytes, at: int) -> int:
        """Add block `at`, and return the first block that was added with its digest."""
        bucket = self._bucket(digest)
        if self._table[bucket] == _MISSING:
            self._table[bucket] = at
        return self._table[bucket]

    def find(self, digest: bytes) -> int:
        """Return the first block that was added with a digest, or `_MISSING`."""
        return self._table[self._bucket(digest)]

    def _bucket(self, digest: bytes) -> int:
        """Return the bucket that has a digest, or else the free one for it, by linear probing."""
        table = self._table
        bucket = hash(digest) % len(table)
        while (at := table[bucket]) != _MISSING:
            if self._leaves.startswith(digest, at * DIGEST):
                break
            bucket = (bucket + 1) % len(table)
        return bucket


def plan(
    verity: VerityParams,
    fetch: Fetch,
    local: BlockSources,
    target: BinaryIO,
    progress: Progress = lambda _done, _total: None,
) -> Plan:
    """Download the hash tree, and look up each block of the new slot in the local sources.

    `target` is the inactive slot, which is only read here.

    Raises:
        IntegrityError: the hash tree does not match the signed root hash.
    """
    start = (verity.start - 1) * BLOCK  # include the verity superblock
    tail = b"".join(fetch(start, verity.end - start))
    leaves = verity.leaves(tail[BLOCK:])
    sources = array("i", [_MISSING]) * verity.blocks
    needed = _BlockIndex(leaves)
    # For each block, the first block of the new slot that needs the same content.
    first_copy = array("i", range(verity.blocks))
    target_digests = _digests(target, verity, verity.blocks)
    total = (verity.blocks + local.blocks) * BLOCK
    for at in range(verity.blocks):
        if at % _BATCH_BLOCKS == 0:
            progress(at * BLOCK, total)
        leaf = leaves[at * DIGEST : (at + 1) * DIGEST]
        if next(target_digests, None) == leaf:
            sources[at] = _IN_PLACE
        else:
            first_copy[at] = needed.add(leaf, at)
    for source, digest in local.digests(verity):
        if source % _BATCH_BLOCKS == 0 and source < _FETCHED:
            progress((verity.blocks + source) * BLOCK, total)
        at = needed.find(digest)
        if at != _MISSING and sources[at] == _MISSING:
            sources[at] = source
    # Blocks with the same content share the source that was found for the first of them.
    for at, first in enumerate(first_copy):
        sources[at] = sources[first]
    if max(sources) < _FETCHED:
        # No block comes from the cache, so whatever it holds is left over from another release.
        local.fetched.truncate(0)
    return Plan(verity, tail, leaves, sources)


def download_missing(
    plan: Plan, fetch: Fetch, local: BlockSources, progress: Progress, connections: int = 1
) -> None:
    """Download the missing blocks into the cache, and verify each of them.

    Raises:
        IntegrityError: a downloaded block does not match the hash tree.
        OSError: the disk is full.
    """
    total = plan.bytes
    with closing(ranges.download(fetch, plan.missing, connections)) as pieces:
        for done, (at, block) in enumerate(ranges.blocks_of(pieces), 1):
            if plan.verity.digest(block) != plan.leaves[at * DIGEST : (at + 1) * DIGEST]:
                raise IntegrityError(
                    f"block {at} of the root slot does not match the signed hash tree",
                    "a mirror or a cache holds a damaged copy, or a proxy changes the file",
                )
            # A merged range also brings the blocks of its gaps, which the machine has already.
            if plan.sources[at] == _MISSING:
                plan.sources[at] = local.add(block)
            if done % _REPORT_BLOCKS == 0 or done * BLOCK == total:
                progress(done * BLOCK, total)


def write(plan: Plan, local: BlockSources, target: BinaryIO) -> None:
    """Write the new slot. All blocks must be available locally. Raises OSError."""
    for at, source, count in _runs(plan.sources):
        if source != _IN_PLACE:
            target.seek(at * BLOCK)
            target.write(local.read(source, count))
    target.seek((plan.verity.start - 1) * BLOCK)
    target.write(plan.tail)


def _runs(sources: Sequence[int]) -> Iterator[tuple[int, int, int]]:
    """Yield (target block, source block, count) for each range that one read and write can copy.

    The sources 7, 8, 9, 3 give (0, 7, 3) and (3, 3, 1). A range has at most `_BATCH_BLOCKS` blocks.
    """
    first = 0
    for at in range(1, len(sources) + 1):
        if at == len(sources) or at - first == _BATCH_BLOCKS or sources[at] != sources[at - 1] + 1:
            yield first, sources[first], at - first
            first = at


def _digests(slot: BinaryIO, verity: VerityParams, blocks: int) -> Iterator[bytes]:
    for at in range(0, blocks, _BATCH_BLOCKS):
        slot.seek(at * BLOCK)  # the caller may seek between two yields
        data = slot.read(min(_BATCH_BLOCKS, blocks - at) * BLOCK)
        yield from verity.digests(data[: len(data) // BLOCK * BLOCK])
