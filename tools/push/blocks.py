"""Describe a new slot by the blocks that the machine's running slot has already."""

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
    data = memoryview(slot.read_bytes())
    missing = bytearray()
    runs: list[Run] = []
    for number, digest in enumerate(verity.digests(data, salt)):
        source = known.get(digest)
        if source is None:
            missing += data[number * BLOCK : (number + 1) * BLOCK]
        if runs and _continues(runs[-1], source):
            start, count = runs[-1]
            runs[-1] = (start, count + 1)
        else:
            runs.append((source, 1))
    return runs, bytes(missing)


def _continues(run: Run, source: int | None) -> bool:
    """Return whether a block belongs to the end of `run`.

    `source` is the block's index in the running slot, or None if the machine lacks the block.
    """
    start, count = run
    if start is None:
        return source is None
    return source == start + count
