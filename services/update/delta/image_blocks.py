"""Block-level updates of a discoverable disk image (UAPI.3), such as a system extension.

The image carries its own index: the partition table holds the dm-verity root hash, and each level
of the hash tree lists the digests of the level below. The tree is descended from the top, and a
block is downloaded only if no local file has a block with its digest. The repository needs no
additional files for this.

Nothing that is read here is signed. The caller must compare the result with the signed digest.
"""

from __future__ import annotations

import io
import struct
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass
from typing import BinaryIO

from services.lib.disk import gpt, verity
from services.lib.disk.verity import BLOCK, DIGEST
from services.update.delta import ranges
from services.update.delta.ranges import Fetch
from services.update.errors import IntegrityError

_HEAD = gpt.FIRST_USABLE * gpt.SECTOR
_TAIL = _HEAD - gpt.SECTOR
"""The sizes of the primary and the backup partition table."""
_SUPERBLOCK = struct.Struct("<8s64xQH6x256s")
"""The fields of the dm-verity superblock that are used: magic, data blocks, salt size and salt."""
_BATCH_BLOCKS = 256
_MAX_MERGE_GAP = 4
"""Missing ranges this many blocks apart or less are merged, to save a request."""

_Index = dict[bytes, tuple[BinaryIO, int]]
"""The file and the offset of a local block, by digest."""


@dataclass(frozen=True, slots=True)
class Layout:
    """The structure of an image with a data and a hash tree partition. Offsets are in bytes.

    Attributes:
        fixed: the parts that the hash tree does not cover, by offset. All other bytes are zero.
        blocks: the number of data blocks.
    """

    fixed: dict[int, bytes]
    data_offset: int
    tree_offset: int
    blocks: int
    salt: bytes
    root_hash: bytes

    @classmethod
    def read(cls, fetch: Fetch, size: int) -> Layout:
        """Read the layout of an image of `size` bytes.

        Raises IntegrityError unless the image has just a data and a hash tree partition.
        """
        if size < _HEAD + _TAIL:
            raise IntegrityError("the image has no partition table")
        head = b"".join(fetch(0, _HEAD))
        try:
            data, tree = gpt.decode(head, size // gpt.SECTOR).partitions
            superblock = b"".join(fetch(tree.offset, BLOCK))
            magic, blocks, salt_size, salt = _SUPERBLOCK.unpack_from(superblock)
        except (gpt.GptError, ValueError, struct.error) as error:
            raise IntegrityError("the image has no data and hash tree partitions") from error
        # The data blocks must fit their partition, and the tree must fit behind the superblock.
        if (
            magic != b"verity\0\0"
            or not 1 < blocks <= data.bytes // BLOCK
            or sum(verity.level_sizes(blocks)) >= tree.bytes // BLOCK
        ):
            raise IntegrityError("the image has no dm-verity hash tree")
        tail = b"".join(fetch(size - _TAIL, _TAIL))
        fixed = {0: head, tree.offset: superblock, size - _TAIL: tail}
        # By the standard, the UUIDs of the two partitions are the two halves of the root hash.
        root_hash = data.uuid.bytes + tree.uuid.bytes
        return cls(fixed, data.offset, tree.offset + BLOCK, blocks, salt[:salt_size], root_hash)


@dataclass(frozen=True, slots=True)
class Plan:
    """The hash tree of the new image, and the local blocks that can be reused.

    `leaves` is the tree's lowest level, which has the digest of each data block.
    """

    layout: Layout
    tree: bytes
    leaves: bytes
    local: _Index

    @property
    def bytes(self) -> int:
        """The number of bytes that `write` downloads."""
        return sum(count for _, count in _missing(self.leaves, self.local)) * BLOCK


def plan(fetch: Fetch, size: int, sources: Sequence[BinaryIO]) -> Plan:
    """Assemble the image's hash tree, and look up its blocks in `sources`.

    Raises:
        IntegrityError: the image has no valid hash tree.
    """
    layout = Layout.read(fetch, size)
    local: _Index = {}
    for source in sources:
        local.update(_index(source, layout.salt))
    tree = io.BytesIO()
    digests = layout.root_hash
    # Go from the top level to the lowest. `digests` are those of the `count` blocks of the next
    # level: first the root hash, and after that the content of the level above.
    for count in reversed(verity.level_sizes(layout.blocks)):
        level = io.BytesIO()
        span = _Span(layout.tree_offset + tree.tell(), digests[: count * DIGEST], layout.salt)
        span.assemble(fetch, local, level, 0)
        digests = level.getvalue()
        tree.write(digests)
    return Plan(layout, tree.getvalue(), digests[: layout.blocks * DIGEST], local)


def write(
    plan: Plan,
    fetch: Fetch,
    target: BinaryIO,
    on_write: Callable[[int], None],
    connections: int = 1,
) -> None:
    """Write the image to `target`, a zero-filled file or the result of an interrupted call.

    `target` may be one of the plan's sources. `on_write` receives the number of bytes written
    since its last call.

    Raises:
        IntegrityError: a downloaded block does not match the hash tree.
    """
    layout = plan.layout
    for offset, data in (*layout.fixed.items(), (layout.tree_offset, plan.tree)):
        target.seek(offset)
        target.write(data)
    span = _Span(layout.data_offset, plan.leaves, layout.salt, on_write, connections)
    span.assemble(fetch, plan.local, target, layout.data_offset)


@dataclass(frozen=True, slots=True)
class _Span:
    """Consecutive blocks of the published image, from `offset`, and their digests."""

    offset: int
    digests: bytes
    salt: bytes
    on_write: Callable[[int], None] = lambda _: None
    connections: int = 1

    def assemble(self, fetch: Fetch, local: _Index, target: BinaryIO, start: int) -> None:
        """Write the blocks to `target` from the offset `start`."""
        for done, (number, block) in enumerate(self._blocks(fetch, local), 1):
            target.seek(start + number * BLOCK)
            target.write(block)
            if done % _BATCH_BLOCKS == 0:
                self.on_write(_BATCH_BLOCKS * BLOCK)

    def _blocks(self, fetch: Fetch, local: _Index) -> Iterator[tuple[int, bytes]]:
        """Yield each block with its number: first the local blocks, then the downloaded ones."""
        for number in range(len(self.digests) // DIGEST):
            if found := local.get(_digest(self.digests, number)):
                file, offset = found
                file.seek(offset)
                yield number, file.read(BLOCK)
        spans = _missing(self.digests, local)

        def shifted(start: int, length: int) -> Iterable[bytes]:
            return fetch(self.offset + start, length)

        with closing(ranges.download(shifted, spans, self.connections)) as pieces:
            for number, block in ranges.blocks_of(pieces):
                if next(verity.digests(block, self.salt)) != _digest(self.digests, number):
                    raise IntegrityError("a block of the image does not match its hash tree")
                yield number, block


def _digest(digests: bytes, number: int) -> bytes:
    return digests[number * DIGEST : (number + 1) * DIGEST]


def _missing(digests: bytes, local: _Index) -> list[tuple[int, int]]:
    """Return the ranges to download, as (first block, count).

    Short gaps are included. If blocks 10 and 13 are missing, the result is the range (10, 4).
    """
    runs: list[tuple[int, int]] = []
    for number in range(len(digests) // DIGEST):
        if _digest(digests, number) in local:
            continue
        if runs:
            first, count = runs[-1]
            if number - (first + count) <= _MAX_MERGE_GAP:
                runs[-1] = (first, number + 1 - first)
                continue
        runs.append((number, 1))
    return runs


def _index(source: BinaryIO, salt: bytes) -> Iterator[tuple[bytes, tuple[BinaryIO, int]]]:
    """Yield the digest and the location of each block, except blocks of zeros.

    `source` may be an interrupted download, which is also the file that `write` fills. The blocks
    that it still lacks are zeros now, but will be overwritten, so they cannot serve as a source.
    """
    zeros = next(verity.digests(bytes(BLOCK), salt))
    offset = source.seek(0)
    while data := source.read(_BATCH_BLOCKS * BLOCK):
        for digest in verity.digests(data, salt):
            if digest != zeros:
                yield digest, (source, offset)
            offset += BLOCK
