"""Encode the root slot as the `files` and `rest` parts of a delta.

The slot is an EROFS image. EROFS compresses a file in independent pieces, the *clusters*. A short
last cluster, the *tail*, is stored beside the inode. A machine makes the new slot in three ways:

1. It copies the blocks that the old slot has too. All other blocks, joined together, are called the
   *rebuilt* bytes.
2. It patches each changed file, and compresses its clusters again. A *run* is consecutive clusters
   of one file. The part `files` has a patch for each run.
3. The *rest* is what is left of the rebuilt bytes between the runs, such as inodes. The part `rest`
   has it as a patch against blocks of the old slot that are not needed otherwise, the *patch base*.

The second way works only if the machine's compressor gives exactly the bytes of the new slot. So
each changed file is compressed here with the old release's liblz4, and its clusters are looked up
in the new slot. A cluster that is not found there stays in the rest.

In this module, an `offset` counts bytes, and a `number` counts blocks.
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
"""The patch base of the rest may be this much larger than the rest itself.

It needs the margin because old blocks also have the tails of changed files, which the rest lacks.
"""
_RUN_SIZE = 256 << 10
"""Number of file bytes after which a run is ended, because a machine holds a run in memory."""
_LOOKAHEADS = (64, 4096)
"""Shorter lookaheads to try. The first that reproduces a cluster is used.

The *lookahead* is the number of bytes after a cluster that the compressor must see, to end the
cluster where mkfs.erofs did. The patch must supply those bytes, so fewer are better.
"""
_MIN_TAIL_SIZE = 24
"""A shorter tail is cheaper to encode as part of the rest."""
_MAX_OCCURRENCES = 8
"""A block that occurs more often than this in the slot is not used to locate a file."""


@dataclass(frozen=True, slots=True)
class _LocatedCluster:
    """A cluster of a file, located at `offset` in the new slot or in its rebuilt bytes."""

    offset: int
    file: File
    cluster: FileCluster


def parts(
    old: bytes, new: bytes, changed: Iterable[File], lz4: Lz4, options: ClusterOptions
) -> tuple[Part, Part]:
    """Return the `files` and `rest` parts. `old` and `new` are the slots without hash trees."""
    files = {file: list(split_clusters(file.new, lz4, options)) for file in changed}
    old_blocks = _blocks(old)
    new_blocks = _blocks(new)
    # Find the clusters in the new slot. Other blocks are copied if the old slot has them.
    bodies = list(_locate_clusters(files, new_blocks, set(old_blocks)))
    recompressed = {number for located in bodies for number in _blocks_of(located)}
    # For each new block, the number of the old block to copy, or None if it is rebuilt.
    sources = _sources(old_blocks, new_blocks, recompressed)
    rebuilt = b"".join(
        block for block, source in zip(new_blocks, sources, strict=True) if source is None
    )
    # Convert each cluster's offset in the slot to its offset in the rebuilt bytes, by subtracting
    # the bytes that are copied before it. Then search those bytes for the tails.
    copied_before = [0, *accumulate(BLOCK if source is not None else 0 for source in sources)]
    found = [
        replace(located, offset=located.offset - copied_before[located.offset // BLOCK])
        for located in bodies
    ]
    found += _locate_tails(files, rebuilt, found)
    found.sort(key=lambda located: located.offset)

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
    runs = []
    rest = bytearray()
    done = 0
    for group in _groups(found):
        offset = group[0].offset
        file = group[0].file
        clusters = tuple(_cluster(located, lz4, level) for located in group)
        run = Run(offset - done, file.base, group[0].cluster.start, clusters)
        part.patch_of(range(run.start, run.end), file.old, file.new, file.matches, file.code)
        runs.append(run.entry())
        rest += rebuilt[done:offset]
        done = offset + run.length
    rest += rebuilt[done:]
    part.plan = {"runs": runs}
    return part, bytes(rest)


def _rest_part(
    rest: bytes, sources: Sequence[int | None], old_blocks: Sequence[bytes], replaced: set[bytes]
) -> Part:
    """Return the part that patches the rest from old blocks that are not copied or `replaced`.

    In the plan, `steps` says which blocks are copied (see `_steps`). `kept` lists the patch base as
    pairs of old blocks to skip and to take: blocks 3, 4 and 9 give [3, 2, 4, 1].
    """
    copied = set(sources)
    unused = (
        number
        for number, block in enumerate(old_blocks)
        if number not in copied and block not in replaced
    )
    kept = select_patch_base(_ranges(unused), len(rest))
    base = b"".join(old_blocks[number] for span in kept for number in span)
    part = Part()
    part.patch(base, rest, growth=len(rest) - len(base))
    gaps_and_lengths = []
    end = 0
    for span in kept:
        gaps_and_lengths += [span.start - end, len(span)]
        end = span.stop
    part.plan = {"steps": _steps(sources), "kept": gaps_and_lengths}
    return part


def _locate_clusters(
    files: Mapping[File, Sequence[FileCluster]], blocks: Sequence[bytes], old_blocks: set[bytes]
) -> Iterator[_LocatedCluster]:
    """Locate the clusters of the changed files in the new slot, except for their tails.

    A file's blocks are consecutive in the slot, so it is enough to find where the file starts. Each
    of its blocks that occurs in the slot votes for a start: if its block 2 is the slot's block 50,
    that is a vote for 48. The start with the most votes is used.

    A cluster is yielded if the slot has its bytes at the expected place, and no other cluster has
    that place yet. It is skipped if the old slot has all of its blocks, because copying them is
    cheaper.
    """
    places: dict[bytes, list[int]] = {}
    for number, block in enumerate(blocks):
        places.setdefault(block, []).append(number)
    taken: set[int] = set()
    for file, clusters in files.items():
        body = [(cluster, _blocks(cluster.stored)) for cluster in clusters if not cluster.tail]
        file_blocks = (block for _, cluster_blocks in body for block in cluster_blocks)
        votes = _votes(file_blocks, places, taken)
        # Without a vote, start past the slot's end, where no cluster can match.
        number = min(votes, key=lambda start: (-votes[start], start), default=len(blocks))
        for cluster, cluster_blocks in body:
            located = _LocatedCluster(number * BLOCK, file, cluster)
            in_slot = b"".join(blocks[number : number + len(cluster_blocks)])
            if (
                in_slot.startswith(cluster.stored)
                and taken.isdisjoint(_blocks_of(located))
                and not old_blocks.issuperset(cluster_blocks)
            ):
                taken.update(_blocks_of(located))
                yield located
            number += len(cluster_blocks)


def _votes(
    file_blocks: Iterable[bytes], places: Mapping[bytes, Sequence[int]], taken: set[int]
) -> Counter[int]:
    """Count the votes for each start of a file. `places` has each block's numbers in the slot."""
    return Counter(
        number - index
        for index, block in enumerate(file_blocks)
        if len(places.get(block, ())) <= _MAX_OCCURRENCES
        for number in places.get(block, ())
        if number >= index and number not in taken
    )


def _locate_tails(
    files: Mapping[File, Sequence[FileCluster]], rebuilt: bytes, bodies: Iterable[_LocatedCluster]
) -> list[_LocatedCluster]:
    """Locate the files' tails in the rebuilt bytes, outside the clusters in `bodies`.

    A tail usually follows the previous file's tail, so the search starts there, and only then at
    the beginning. A tail that is not found stays in the rest.
    """
    taken = bytearray(len(rebuilt))
    found = []
    last = 0

    def take(offset: int, length: int) -> None:
        taken[offset : offset + length] = b"\1" * length

    def free(stored: bytes, start: int) -> int:
        """Return the first offset from `start` on that has `stored` and is not taken, or -1."""
        offset = rebuilt.find(stored, start)
        while offset >= 0 and taken.find(1, offset, offset + len(stored)) >= 0:
            offset = rebuilt.find(stored, offset + 1)
        return offset

    for located in bodies:
        take(located.offset, len(located.cluster.stored))
    for file, (*_, cluster) in files.items():
        if cluster.tail and len(cluster.stored) >= _MIN_TAIL_SIZE:
            offset = free(cluster.stored, last)
            if offset < 0:
                offset = free(cluster.stored, 0)
            if offset >= 0:
                last = offset
                take(offset, len(cluster.stored))
                found.append(_LocatedCluster(offset, file, cluster))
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
        located.offset == last.offset + len(last.cluster.stored)
        and located.cluster.start == last.cluster.end
    )
    return (
        located.file is last.file
        and follows
        and located.cluster.start - group[0].cluster.start < _RUN_SIZE
    )


def _cluster(located: _LocatedCluster, lz4: Lz4, level: int) -> Cluster:
    """Describe a cluster for the plan, with the shortest lookahead that reproduces it."""
    cluster = located.cluster
    full = Cluster(
        input_size=cluster.end - cluster.start,
        lookahead=cluster.input_end - cluster.end,
        capacity=cluster.capacity,
        length=len(cluster.stored),
    )
    shorter = (
        full._replace(lookahead=lookahead)
        for lookahead in _LOOKAHEADS
        if lookahead < full.lookahead
    )
    same = (
        candidate
        for candidate in shorter
        if candidate.stored(located.file.new, cluster.start, lz4, level) == cluster.stored
    )
    return next(same, full)


def _sources(
    old: Sequence[bytes], new: Sequence[bytes], recompressed: set[int]
) -> list[int | None]:
    """Map each new block to an identical old block or None, preferring consecutive blocks."""
    first_places = {block: number for number, block in reversed(list(enumerate(old)))}
    sources: list[int | None] = []
    source: int | None = None
    for number, block in enumerate(new):
        if number in recompressed:
            source = None
        elif source is not None and old[source + 1 : source + 2] == [block]:
            source += 1
        else:
            source = first_places.get(block)
        sources.append(source)
    return sources


def _steps(sources: Iterable[int | None]) -> list[int]:
    """Encode the mapping as (old blocks to skip, blocks to copy, blocks to rebuild) triples.

    The triples are joined into one list. The skip is counted from the end of the previous copy, and
    may be negative. For example, the sources [0, 1, None, 5] give [0, 2, 1, 3, 1, 0]: copy two
    blocks and rebuild one, then skip three old blocks and copy one.
    """
    steps = [0, 0, 0]
    expected = 0
    for source in sources:
        if source is None:
            steps[-1] += 1
            continue
        if steps[-1] or source != expected:
            steps += [source - expected, 0, 0]
        steps[-2] += 1
        expected = source + 1
    return steps


def select_patch_base(unused: Sequence[range], rest_size: int) -> list[range]:
    """Select the shortest unused ranges of blocks as the patch base for `rest_size` bytes.

    The size of the patch base is limited, so it should have what resembles the rest. Short ranges
    tend to be inodes, which do. Long ranges tend to be deleted files, which do not.
    """
    by_length = sorted(unused, key=len)
    limit = min(rest_size + _PATCH_BASE_EXCESS, MAX_PATCH_BASE_SIZE) // BLOCK
    count = bisect_right(list(accumulate(map(len, by_length))), limit)
    return sorted(by_length[:count], key=lambda span: span.start)


def _blocks(data: bytes) -> list[bytes]:
    return [data[offset : offset + BLOCK] for offset in range(0, len(data), BLOCK)]


def _blocks_of(located: _LocatedCluster) -> range:
    end = located.offset + len(located.cluster.stored)
    return range(located.offset // BLOCK, (end + BLOCK - 1) // BLOCK)


def _ranges(numbers: Iterable[int]) -> list[range]:
    """Join consecutive numbers into ranges."""
    ranges: list[range] = []
    for number in numbers:
        if ranges and ranges[-1].stop == number:
            ranges[-1] = range(ranges[-1].start, number + 1)
        else:
            ranges.append(range(number, number + 1))
    return ranges
