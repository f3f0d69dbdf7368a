"""Encode the root slot as the `files` and `rest` parts of a delta.

Each changed file is compressed with the old release's liblz4, and its clusters are looked up in the
new slot. The machine recompresses only the clusters that are found. Blocks that exist in the old
slot are copied. The rest is encoded as a patch against the old slot's remaining blocks.

EROFS compresses a file in independent pieces, the *clusters*. A short last one, the *tail*, is
stored beside the inode. A *run* is consecutive clusters of one file. The *rebuilt* bytes are all
blocks that are not copied, joined together: the runs, with the *rest* between them.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import accumulate

from release.contents.delta.changes import File
from release.contents.delta.encode import Part
from release.contents.delta.erofs import ClusterOptions, FileCluster, split_clusters
from services.lib.disk.verity import BLOCK
from services.update.delta.lz4 import Lz4
from services.update.delta.runs import Cluster, Run
from services.update.delta.slot_plan import MAX_PATCH_BASE_SIZE

_PATCH_BASE_EXCESS = 4 << 20
"""How much larger than the rest its patch base may be. It also has the tails of replaced files."""
_RUN_SIZE = 256 << 10
"""Number of file bytes after which a run is ended, because a machine holds a run in memory."""
_LOOKAHEADS = (64, 4096)
"""Shorter lookaheads to try. The first that reproduces a cluster is used."""
_MIN_TAIL_SIZE = 24
"""A shorter tail is cheaper to encode as part of the rest."""
_MAX_OCCURRENCES = 8
"""A block that occurs more often than this in the slot is not used to locate a file."""


@dataclass(frozen=True, slots=True)
class _LocatedCluster:
    """A cluster of a file, located at offset `at` in the new slot or in its rebuilt bytes."""

    at: int
    file: File
    cluster: FileCluster


def parts(
    old: bytes, new: bytes, changed: Iterable[File], lz4: Lz4, options: ClusterOptions
) -> tuple[Part, Part]:
    """Return the `files` and `rest` parts. `old` and `new` are the slots without hash trees."""
    files = {one: list(split_clusters(one.new, lz4, options)) for one in changed}
    old_blocks, new_blocks = _blocks(old), _blocks(new)
    # Find the clusters in the new slot. Other blocks are copied if the old slot has them.
    bodies = list(_locate_clusters(files, new_blocks, set(old_blocks)))
    recompressed = {at for one in bodies for at in _blocks_of(one)}
    sources = _sources(old_blocks, new_blocks, recompressed)
    rebuilt = b"".join(block for block, at in zip(new_blocks, sources, strict=True) if at is None)
    # Convert offsets in the slot to offsets in the rebuilt bytes, where the tails are too.
    copied = [0, *accumulate(BLOCK if at is not None else 0 for at in sources)]
    found = [replace(one, at=one.at - copied[one.at // BLOCK]) for one in bodies]
    found += _locate_tails(files, rebuilt, found)
    found.sort(key=lambda one: one.at)

    files_part, rest = _files_part(found, rebuilt, lz4, options.level)
    # The old contents of changed files do not help to patch the rest.
    replaced = {
        block
        for file in files
        for cluster in split_clusters(file.replaced, lz4, options)
        for block in _blocks(cluster.stored)
    }
    return files_part, _rest_part(rest, sources, old_blocks, replaced)


def _files_part(
    found: Iterable[_LocatedCluster], rebuilt: bytes, lz4: Lz4, level: int
) -> tuple[Part, bytes]:
    """Return the part with a patch for each run, and the rebuilt bytes outside the runs."""
    part = Part()
    runs, rest, done = [], bytearray(), 0
    for group in _groups(found):
        at, file = group[0].at, group[0].file
        clusters = tuple(_cluster(located, lz4, level) for located in group)
        run = Run(at - done, file.base, group[0].cluster.start, clusters)
        part.patch_of(range(run.start, run.end), file.old, file.new, file.matches, file.code)
        runs.append(run.entry())
        rest += rebuilt[done:at]
        done = at + run.length
    rest += rebuilt[done:]
    part.plan = {"runs": runs}
    return part, bytes(rest)


def _rest_part(
    rest: bytes, sources: Sequence[int | None], old_blocks: Sequence[bytes], replaced: set[bytes]
) -> Part:
    """Return the part that patches the rest from old blocks that are not copied or `replaced`."""
    copied = set(sources)
    unused = (
        at for at, block in enumerate(old_blocks) if at not in copied and block not in replaced
    )
    kept = select_patch_base(_ranges(unused), len(rest))
    base = b"".join(old_blocks[at] for span in kept for at in span)
    part = Part()
    part.patch(base, rest, growth=len(rest) - len(base))
    gaps_and_lengths, end = [], 0
    for span in kept:
        gaps_and_lengths += [span.start - end, len(span)]
        end = span.stop
    part.plan = {"steps": _steps(sources), "kept": gaps_and_lengths}
    return part


def _locate_clusters(
    files: Mapping[File, Sequence[FileCluster]], blocks: Sequence[bytes], old_blocks: set[bytes]
) -> Iterator[_LocatedCluster]:
    """Locate the non-tail clusters in the new slot, skipping those found in `old_blocks`."""
    places: dict[bytes, list[int]] = {}
    for at, block in enumerate(blocks):
        places.setdefault(block, []).append(at)
    taken: set[int] = set()
    for file, clusters in files.items():
        body = [(cluster, _blocks(cluster.stored)) for cluster in clusters if not cluster.tail]
        # A file's blocks are consecutive, so each block that is found votes for the file's start.
        votes = Counter(
            at - index
            for index, block in enumerate(block for _, own in body for block in own)
            if len(places.get(block, ())) <= _MAX_OCCURRENCES
            for at in places.get(block, ())
            if at >= index and at not in taken
        )
        at = min(votes, key=lambda at: (-votes[at], at), default=len(blocks))
        for cluster, own in body:
            found = _LocatedCluster(at * BLOCK, file, cluster)
            agrees = b"".join(blocks[at : at + len(own)]).startswith(cluster.stored)
            if agrees and taken.isdisjoint(_blocks_of(found)) and not old_blocks.issuperset(own):
                taken.update(_blocks_of(found))
                yield found
            at += len(own)


def _locate_tails(
    files: Mapping[File, Sequence[FileCluster]], rebuilt: bytes, bodies: Iterable[_LocatedCluster]
) -> list[_LocatedCluster]:
    """Locate inline tails in the rebuilt bytes. Each tail usually follows the previous tail."""
    taken, found, last = bytearray(len(rebuilt)), [], 0

    def take(at: int, length: int) -> None:
        taken[at : at + length] = b"\1" * length

    def free(stored: bytes, start: int) -> int:
        at = rebuilt.find(stored, start)
        while at >= 0 and taken.find(1, at, at + len(stored)) >= 0:
            at = rebuilt.find(stored, at + 1)
        return at

    for located in bodies:
        take(located.at, len(located.cluster.stored))
    for file, (*_, cluster) in files.items():
        if cluster.tail and len(cluster.stored) >= _MIN_TAIL_SIZE:
            at = free(cluster.stored, last)
            if at >= 0 or (at := free(cluster.stored, 0)) >= 0:
                take(last := at, len(cluster.stored))
                found.append(_LocatedCluster(at, file, cluster))
    return found


def _groups(found: Iterable[_LocatedCluster]) -> list[list[_LocatedCluster]]:
    """Group consecutive clusters into runs."""
    groups: list[list[_LocatedCluster]] = []
    for located in found:
        if groups and _continues(groups[-1], located):
            groups[-1].append(located)
        else:
            groups.append([located])
    return groups


def _continues(group: Sequence[_LocatedCluster], located: _LocatedCluster) -> bool:
    last = group[-1]
    follows = (
        located.at == last.at + len(last.cluster.stored)
        and located.cluster.start == last.cluster.end
    )
    return (
        located.file is last.file
        and follows
        and located.cluster.start - group[0].cluster.start < _RUN_SIZE
    )


def _cluster(found: _LocatedCluster, lz4: Lz4, level: int) -> Cluster:
    """Describe a cluster for the plan, with the shortest lookahead that reproduces it."""
    cluster = found.cluster
    full = Cluster(
        cluster.end - cluster.start,
        cluster.input_end - cluster.end,
        cluster.capacity,
        len(cluster.stored),
    )
    shorter = (
        full._replace(lookahead=lookahead)
        for lookahead in _LOOKAHEADS
        if lookahead < full.lookahead
    )
    same = (
        candidate
        for candidate in shorter
        if candidate.stored(found.file.new, cluster.start, lz4, level) == cluster.stored
    )
    return next(same, full)


def _sources(
    old: Sequence[bytes], new: Sequence[bytes], recompressed: set[int]
) -> list[int | None]:
    """Map each new block to an identical old block or None, preferring consecutive blocks."""
    places = {block: at for at, block in reversed(list(enumerate(old)))}
    found: list[int | None] = []
    last: int | None = None
    for at, block in enumerate(new):
        if at in recompressed:
            last = None
        elif last is not None and old[last + 1 : last + 2] == [block]:
            last += 1
        else:
            last = places.get(block)
        found.append(last)
    return found


def _steps(sources: Iterable[int | None]) -> list[int]:
    """Encode the mapping as (old blocks to skip, blocks to copy, blocks to rebuild) triples."""
    steps, expected = [0, 0, 0], 0
    for at in sources:
        if at is None:
            steps[-1] += 1
            continue
        if steps[-1] or at != expected:
            steps += [at - expected, 0, 0]
        steps[-2] += 1
        expected = at + 1
    return steps


def select_patch_base(unused: Sequence[range], rest_size: int) -> list[range]:
    """Select the shortest unused ranges of blocks as the patch base for `rest_size` bytes.

    Short ranges tend to be inodes, while long ranges are deleted files.
    """
    by_length = sorted(unused, key=len)
    limit = min(rest_size + _PATCH_BASE_EXCESS, MAX_PATCH_BASE_SIZE) // BLOCK
    count = bisect_right(list(accumulate(map(len, by_length))), limit)
    return sorted(by_length[:count], key=lambda span: span.start)


def _blocks(data: bytes) -> list[bytes]:
    return [data[at : at + BLOCK] for at in range(0, len(data), BLOCK)]


def _blocks_of(found: _LocatedCluster) -> range:
    return range(found.at // BLOCK, -(-(found.at + len(found.cluster.stored)) // BLOCK))


def _ranges(numbers: Iterable[int]) -> list[range]:
    found: list[range] = []
    for at in numbers:
        start = found.pop().start if found and found[-1].stop == at else at
        found.append(range(start, at + 1))
    return found
