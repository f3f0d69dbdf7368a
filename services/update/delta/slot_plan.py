"""A delta's plan for the new root slot: the blocks to copy and the blocks to rebuild.

Each block of the new slot is either copied from the old slot or rebuilt. The rebuilt blocks, taken
together in their order, hold two kinds of bytes:

- A *run* is a piece of a changed file, which the machine patches and compresses again.
- The *rest* is everything between the runs, such as inodes. All of it comes from one patch against
  some blocks of the old slot, the *patch base*.

A run's `before` is the number of bytes of the rest between the previous run and this one. For
example, if two blocks (8192 bytes) are rebuilt, and the only run has `before` 100 and `length`
5000, then the rest has 3192 bytes, of which 3092 follow the run.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple

from services.lib.disk.verity import BLOCK
from services.update.delta.runs import Run
from services.update.delta.wire import MAX_SLOT_SIZE, checked_int, corrupt_delta

MAX_PATCH_BASE_SIZE = 32 << 20


class Extent(NamedTuple):
    """A range of blocks in the new slot. `source` is its start in the old slot, if it is copied."""

    first: int
    blocks: int
    source: int | None

    @property
    def end(self) -> int:
        """The index just past the last block."""
        return self.first + self.blocks

    def split(self, limit: int) -> Iterator[Extent]:
        """Split the extent into extents of at most `limit` blocks."""
        for done in range(0, self.blocks, limit):
            source = None if self.source is None else self.source + done
            yield Extent(self.first + done, min(limit, self.blocks - done), source)


@dataclass(frozen=True, slots=True)
class SlotPlan:
    """The layout of the new slot. Rebuilt blocks consist of runs and the *rest* between them.

    Attributes:
        extents: all blocks before the hash tree, in order.
        kept: the block ranges of the old slot that form the patch base for the rest.
    """

    extents: tuple[Extent, ...]
    runs: tuple[Run, ...]
    kept: tuple[range, ...]

    @property
    def rest(self) -> int:
        """The number of rebuilt bytes that are not part of a run."""
        rebuilt = sum(extent.blocks for extent in self.extents if extent.source is None)
        return rebuilt * BLOCK - sum(run.length for run in self.runs)

    @property
    def trailing(self) -> int:
        """The number of bytes of the rest that follow the last run."""
        return self.rest - sum(run.before for run in self.runs)

    @classmethod
    def parse(cls, files: Mapping[str, Any], rest: Mapping[str, Any], blocks: int) -> SlotPlan:
        """Parse the plans of the `files` and `rest` parts of a delta. Raises IntegrityError."""
        try:
            plan = cls(
                tuple(_extents(rest["steps"], blocks)),
                tuple(map(Run.parse, files["runs"])),
                tuple(_kept(rest["kept"])),
            )
        except (KeyError, TypeError) as error:
            raise corrupt_delta("the plan for the root slot is incomplete") from error
        if plan.trailing < 0:
            raise corrupt_delta("the runs do not fit into the rebuilt blocks")
        if sum(map(len, plan.kept)) * BLOCK > MAX_PATCH_BASE_SIZE:
            raise corrupt_delta("the patch base in the old slot is too large")
        return plan


def _kept(raw: object) -> Iterator[range]:
    """Decode a flat list of (blocks to skip, blocks to use) pairs into ranges.

    For example, [10, 2, 5, 1] selects the blocks 10, 11 and 17.
    """
    if not isinstance(raw, list) or len(raw) % 2:
        raise corrupt_delta("invalid list of kept blocks")
    numbers = [checked_int(value, "a number of blocks") for value in raw]
    at = 0
    for gap, count in zip(numbers[::2], numbers[1::2], strict=True):
        at += gap + count
        yield range(at - count, at)


def _extents(raw: object, blocks: int) -> Iterator[Extent]:
    """Decode a flat list of (old blocks to skip, blocks to copy, blocks to rebuild) triples.

    For example, [3, 10, 2] copies the old blocks 3 to 12 to the new blocks 0 to 9, and rebuilds the
    new blocks 10 and 11. A negative number of blocks to skip goes back in the old slot.
    """
    if not isinstance(raw, list) or len(raw) % 3 or any(type(value) is not int for value in raw):
        raise corrupt_delta("invalid list of slot steps")
    skips = raw[::3]
    copies = raw[1::3]
    rebuilds = raw[2::3]
    counts = copies + rebuilds
    if min(counts, default=0) < 0 or max(map(abs, raw), default=0) > MAX_SLOT_SIZE:
        raise corrupt_delta("a slot step is out of range")
    if sum(counts) != blocks:
        raise corrupt_delta(f"the plan covers {sum(counts)} blocks, but the slot has {blocks}")
    first = source = 0
    for skip, copy, rebuild in zip(skips, copies, rebuilds, strict=True):
        yield Extent(first, copy, source + skip)
        yield Extent(first + copy, rebuild, None)
        first += copy + rebuild
        source += skip + copy
