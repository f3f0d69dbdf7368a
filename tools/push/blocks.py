"""Describe a new slot by the blocks that the machine's running slot has already."""

from __future__ import annotations

from pathlib import Path

from services.lib.disk import verity
from services.lib.disk.verity import BLOCK, DIGEST

Run = tuple[int | None, int]
"""Consecutive blocks: the first one's index in the running slot, and their count.

The index is None for blocks that the machine lacks, which are sent.
"""


def compare(slot: Path, salt: bytes, leaves: bytes) -> tuple[list[Run], bytes]:
    """Return the runs of a new slot, and the blocks to send.

    `salt` and `leaves` are from the running slot's dm-verity tree, which has one digest per block.

    For example, the runs `[(0, 10), (None, 2), (11, 5)]` mean: copy the blocks 0 to 9 of the
    running slot, take two of the blocks that are sent, and copy the blocks 11 to 15.
    """
    known = {leaves[at : at + DIGEST]: at // DIGEST for at in range(0, len(leaves), DIGEST)}
    data, missing = memoryview(slot.read_bytes()), bytearray()
    runs: list[Run] = []
    for number, digest in enumerate(verity.digests(data, salt)):
        source = known.get(digest)
        if source is None:
            missing += data[number * BLOCK : (number + 1) * BLOCK]
        # A missing block continues a run of missing blocks. A known block continues a run if it is
        # the next block in the running slot. `count` is 0 only before the first run.
        start, count = runs[-1] if runs else (0, 0)
        continues_run = source == (None if start is None else start + count)
        if count and continues_run:
            runs[-1] = (start, count + 1)
        else:
            runs.append((source, 1))
    return runs, bytes(missing)
