"""Parse a slot's dm-verity parameters from the kernel command line, and verify the slot."""

from __future__ import annotations

import hashlib
import os
import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import BinaryIO
from uuid import UUID

from services.lib.disk import verity as dm_verity
from services.lib.disk.verity import BLOCK, DIGEST
from services.update.errors import IntegrityError

_BATCH_BLOCKS = 256
"""Number of blocks per read."""
_TABLE = re.compile(
    r"verity 1 PARTUUID=(?P<partition>[0-9a-f-]{36}) PARTUUID=(?P=partition) 4096 4096"
    r" (?P<blocks>\d{1,9}) (?P<start>\d{1,9}) sha256 (?P<root>[0-9a-f]{64}) (?P<salt>[0-9a-f]+)"
)


@dataclass(frozen=True, slots=True)
class VerityParams:
    """The dm-verity parameters of a root slot, as given on the signed kernel command line.

    Attributes:
        blocks: the number of data blocks.
        start: the block at which the hash tree starts.
    """

    partition: UUID
    blocks: int
    start: int
    root_hash: str
    salt: bytes

    @classmethod
    def from_command_line(cls, text: str) -> VerityParams:
        """Parse the dm-verity table in a kernel command line.

        Raises:
            IntegrityError: the command line has no valid table.
        """
        match = _TABLE.search(text)
        if match is None or int(match["blocks"]) < 2:
            raise IntegrityError("the kernel command line has no dm-verity table for a root slot")
        return cls(
            UUID(match["partition"]),
            int(match["blocks"]),
            int(match["start"]),
            match["root"],
            bytes.fromhex(match["salt"]),
        )

    @property
    def level_sizes(self) -> tuple[int, ...]:
        """The number of blocks in each level of the tree, from the leaves to the top."""
        return dm_verity.level_sizes(self.blocks)

    @property
    def end(self) -> int:
        """The size of the slot in bytes, including the hash tree."""
        return (self.start + sum(self.level_sizes)) * BLOCK

    def digest(self, block: bytes) -> bytes:
        """Return the salted digest of a block."""
        return hashlib.sha256(self.salt + block).digest()

    def digests(self, data: bytes | memoryview) -> Iterator[bytes]:
        """Yield the salted digest of each block in `data`."""
        return dm_verity.digests(data, self.salt)

    def levels(self, leaves: bytes) -> list[bytes]:
        """Build the tree from the data block digests, and return its levels, lowest first."""
        return dm_verity.levels(leaves, self.salt)

    def leaves(self, tree: bytes) -> bytes:
        """Verify a hash tree as stored on disk, and return the digests of all data blocks.

        Raises:
            IntegrityError: the tree does not match the root hash.
        """
        try:
            return dm_verity.verified_leaves(tree, self.salt, self.blocks, self.root_hash)
        except dm_verity.VerityError as error:
            raise IntegrityError(
                "the hash tree of the root slot does not match the signed root hash"
            ) from error


def check(slot: BinaryIO, verity: VerityParams, sha256: str) -> None:
    """Read an entire slot, and verify it against its root hash and its SHA-256 digest.

    Raises:
        IntegrityError: either check fails.
    """
    file_hash = hashlib.sha256()
    for data in verified(slot, verity):
        file_hash.update(data)
    if file_hash.hexdigest() != sha256:
        raise IntegrityError("the root slot does not match the signed SHA-256 digest")


def read_back(slot: BinaryIO, verity: VerityParams, sha256: str) -> None:
    """Sync a slot that was just written, and `check` it, bypassing the page cache."""
    slot.flush()
    os.fsync(slot.fileno())
    os.posix_fadvise(slot.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    check(slot, verity, sha256)


def verified(slot: BinaryIO, verity: VerityParams) -> Iterator[bytes]:
    """Yield a slot with its hash tree, in chunks of whole blocks that match the root hash.

    Raises:
        IntegrityError: the tree or a block does not match.
    """
    slot.seek(verity.start * BLOCK)
    leaves = verity.leaves(slot.read(sum(verity.level_sizes) * BLOCK))
    slot.seek(0)
    at = 0
    end = verity.end // BLOCK
    while at < end:
        data = slot.read(min(_BATCH_BLOCKS, end - at) * BLOCK)
        count = len(data) // BLOCK
        # Only data blocks have a leaf. The superblock and the tree follow them.
        data_blocks = max(0, min(count, verity.blocks - at))
        digests = b"".join(verity.digests(memoryview(data)[: data_blocks * BLOCK]))
        if not count or digests != leaves[at * DIGEST : (at + data_blocks) * DIGEST]:
            raise IntegrityError(f"the root slot failed verification at or after block {at}")
        yield data
        at += count
