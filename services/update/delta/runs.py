"""Changed files in their on-disk form: runs of independently compressed EROFS clusters."""

from __future__ import annotations

from dataclasses import dataclass
from typing import NamedTuple

from services.update.delta.lz4 import Lz4
from services.update.delta.wire import MAX_SLOT_SIZE, checked_int, corrupt_delta

MAX_RUN_SIZE = 4 << 20
"""Maximum size of a run in bytes, both before and after compression."""

_MAX_FILE_SIZE = 1 << 30


class Cluster(NamedTuple):
    """A range of a file that is compressed as one unit.

    Attributes:
        input_size: the number of file bytes in the cluster.
        lookahead: the number of following bytes that the compressor must see to end the cluster
            where mkfs.erofs did.
        capacity: the size of the compressor's output buffer, or 0 if stored uncompressed.
        length: the size in the slot, including leading zero padding.
    """

    input_size: int
    lookahead: int
    capacity: int
    length: int

    def stored(self, plain: bytes, at: int, lz4: Lz4, level: int) -> bytes:
        """Return the on-disk bytes of the cluster that starts at offset `at` of `plain`."""
        if not self.capacity:
            return plain[at : at + self.input_size]
        _, compressed = lz4.compress_to_fit(
            plain[at : at + self.input_size + self.lookahead], self.capacity, level
        )
        return compressed.rjust(self.length, b"\0")


@dataclass(frozen=True, slots=True)
class Run:
    """A sequence of clusters that are contiguous both in a file and in the slot.

    Attributes:
        before: the number of non-run bytes (the *rest*) between the previous run and this run.
        base: the patch base: the path of an old file, "" for none, or a prepared file's index.
        start: the offset in the new file.
    """

    before: int
    base: str | int
    start: int
    clusters: tuple[Cluster, ...]

    @property
    def end(self) -> int:
        """The end offset of the data needed from the new file, including lookahead."""
        at = end = self.start
        for cluster in self.clusters:
            at += cluster.input_size
            end = max(end, at + cluster.lookahead)
        return end

    @property
    def length(self) -> int:
        """The size of the run in the slot."""
        return sum(cluster.length for cluster in self.clusters)

    def stored(self, plain: bytes, lz4: Lz4, level: int) -> bytes:
        """Compress the run's data into its on-disk bytes. Raises IntegrityError."""
        at = 0
        parts = []
        for cluster in self.clusters:
            parts.append(cluster.stored(plain, at, lz4, level))
            at += cluster.input_size
            if len(parts[-1]) != cluster.length:
                raise corrupt_delta("a cluster's length does not match the plan")
        return b"".join(parts)

    def entry(self) -> list[object]:
        """Serialize the run as an entry of the JSON plan."""
        return [self.before, self.base, self.start, *map(list, self.clusters)]

    @classmethod
    def parse(cls, raw: object) -> Run:
        """Parse an entry of the JSON plan. Raises IntegrityError."""
        if not isinstance(raw, list) or len(raw) < 4:
            raise corrupt_delta("invalid run entry")
        before, base, start, *clusters = raw
        run = cls(
            checked_int(before, "the gap before a run", MAX_SLOT_SIZE),
            base if isinstance(base, str) else checked_int(base, "a run's patch base"),
            checked_int(start, "a run's offset", _MAX_FILE_SIZE),
            tuple(map(_cluster, clusters)),
        )
        if not 0 < run.length <= MAX_RUN_SIZE or run.end - run.start > MAX_RUN_SIZE:
            raise corrupt_delta("a run is empty or too long")
        return run


def _cluster(raw: object) -> Cluster:
    if not isinstance(raw, list) or len(raw) != len(Cluster._fields):
        raise corrupt_delta("invalid cluster entry")
    return Cluster(*(checked_int(value, "a cluster's size", MAX_RUN_SIZE) for value in raw))
