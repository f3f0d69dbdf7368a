"""What tells the record of a deletion from that of a version (see `record`).

A module of its own because `record` is compiled, and mypyc derives no class from `bytes`.
"""

from __future__ import annotations


class Tombstone(bytes):
    """The record of a deletion."""

    __slots__ = ()
