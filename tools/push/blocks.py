"""Describe a new slot by the blocks that the machine's running slot has already."""

from __future__ import annotations

from pathlib import Path

from services.lib.disk import verity
from services.lib.disk.verity import BLOCK, DIGEST

Run = tuple[int | None, int]
"""The first of some blocks in the running slot, or None for blocks that are sent; their number."""


def compare(slot: Path, salt: bytes, leaves: bytes) -> tuple[list[Run], bytes]:
    """Return the runs of a slot, and the blocks to send. The others are the running slot's tree."""
    known = {leaves[at : at + DIGEST]: at // DIGEST for at in range(0, len(leaves), DIGEST)}
    data, missing = memoryview(slot.read_bytes()), bytearray()
    runs: list[Run] = []
    for number, digest in enumerate(verity.digests(data, salt)):
        source = known.get(digest)
        if source is None:
            missing += data[number * BLOCK : (number + 1) * BLOCK]
        start, count = runs[-1] if runs else (0, 0)
        if count and source == (None if start is None else start + count):
            runs[-1] = (start, count + 1)
        else:
            runs.append((source, 1))
    return runs, bytes(missing)
