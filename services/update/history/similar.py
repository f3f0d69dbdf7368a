"""Find the blocks of a file that resemble a given block, in a fixed amount of memory.

A block's *features* are the eight bytes after each occurrence of a marker byte. They do not depend
on offsets, so they survive when the content moves within the file system. This module does no I/O.
"""

from __future__ import annotations

import re
from array import array
from collections import Counter
from zlib import crc32

_FEATURE = re.compile(rb"\x8b(.{8})", re.DOTALL)
"""The marker is rare in text and frequent in x86-64 code. Compressed data has 16 in a block."""
_TEXT_FEATURE = re.compile(rb"y(.{8})", re.DOTALL)
_MAX_FEATURES = 16
_BITS = 20
"""This many low bits of a feature's hash select a table entry.

The entry has the block number plus 1 in its low bits, and the hash's high bits above them. An
unused entry is 0.
"""
_MASK = (1 << _BITS) - 1
_MAX_MATCHES = 3


class SimilarBlocks:
    """A hash table from features to block numbers. A later block replaces an earlier one."""

    def __init__(self) -> None:
        self._table = array("I", [0]) * (1 << _BITS)

    def add(self, number: int, block: bytes) -> None:
        """Index a block. Blocks beyond the first 4 GiB are ignored."""
        if number < _MASK:
            for feature in _features(block):
                self._table[feature & _MASK] = (feature & ~_MASK) | (number + 1)

    def find(self, block: bytes) -> list[int]:
        """Return the blocks that share the most features with `block`."""
        entries = ((self._table[feature & _MASK], feature) for feature in _features(block))
        votes = Counter(
            (entry & _MASK) - 1
            for entry, feature in entries
            if entry and (entry ^ feature) <= _MASK  # it is used, and the high bits are equal
        )
        return [number for number, _ in votes.most_common(_MAX_MATCHES)]


def _features(block: bytes) -> list[int]:
    """Return the smallest hashes, so that similar blocks make the same selection."""
    features = {*_FEATURE.findall(block), *_TEXT_FEATURE.findall(block)}
    return sorted(map(crc32, features))[:_MAX_FEATURES]
