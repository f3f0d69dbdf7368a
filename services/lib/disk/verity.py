"""Build and verify dm-verity hash trees in veritysetup's format 1 (SHA-256, 4 KiB blocks).

`append` writes a superblock and the tree after the data in an image file, so that one partition
holds both. Level 0 contains the digests of the data blocks. The root hash is the digest of the
single top-level block, or of the data if there is only one data block. On disk, the top level comes
first, directly after the superblock.
"""

from __future__ import annotations

import hashlib
import struct
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from uuid import UUID

from services.lib.errors import StrakeError

BLOCK = 4096
DIGEST = 32
_PER_BLOCK = BLOCK // DIGEST
_BLOCKS_PER_READ = 1024
_SUPERBLOCK = struct.Struct("<8sII16s32sIIQHxxxxxx256s")


class VerityError(StrakeError):
    """A hash tree cannot be built, or does not match its root hash."""


@dataclass(frozen=True, slots=True)
class Verity:
    """The parameters that the kernel needs to open a dm-verity device. Blocks are 4 KiB."""

    root_hash: str
    salt: str
    data_blocks: int
    hash_start: int
    total_blocks: int

    @property
    def partition_uuid(self) -> UUID:
        """The first half of the root hash, used as the UUID of the data partition."""
        return UUID(self.root_hash[:32])

    @property
    def tree_uuid(self) -> UUID:
        """The second half of the root hash, the hash partition's UUID in a discoverable image."""
        return UUID(self.root_hash[32:])


def levels(leaves: bytes, salt: bytes) -> list[bytes]:
    """Build the tree from `leaves`, the digests of all data blocks, and return its levels.

    Level 0 comes first. Each level is padded to whole blocks, and the last level is a single block.
    """
    result = [_padded(leaves)]
    while len(result[-1]) > BLOCK:
        result.append(_padded(_hashed(result[-1], salt)))
    return result


def level_sizes(data_blocks: int) -> tuple[int, ...]:
    """Return the number of blocks in each level of the tree, level 0 first."""
    sizes = [-(-data_blocks // _PER_BLOCK)]
    while sizes[-1] > 1:
        sizes.append(-(-sizes[-1] // _PER_BLOCK))
    return tuple(sizes)


def verified_leaves(stored: bytes, salt: bytes, data_blocks: int, root_hash: str) -> bytes:
    """Check the levels as they are stored on disk, and return the digests of all data blocks.

    Raises:
        VerityError: the levels do not match the root hash.
    """
    expected = bytes.fromhex(root_hash)
    offset = 0
    for size in reversed(level_sizes(data_blocks)):
        level = stored[offset : offset + size * BLOCK]
        if len(level) != size * BLOCK or _hashed(level, salt) != expected[: size * DIGEST]:
            raise VerityError("the hash tree does not match its root hash")
        expected = level
        offset += size * BLOCK
    return expected[: data_blocks * DIGEST]


def digests(data: bytes | memoryview, salt: bytes) -> Iterator[bytes]:
    """Yield the salted digest of each block in `data`."""
    seed = hashlib.sha256(salt)
    for start in range(0, len(data), BLOCK):
        digest = seed.copy()
        digest.update(data[start : start + BLOCK])
        yield digest.digest()


def _hashed(data: bytes, salt: bytes) -> bytes:
    return b"".join(digests(data, salt))


def _padded(data: bytes) -> bytes:
    return data + bytes(-len(data) % BLOCK)


def superblock(uuid: UUID, data_blocks: int, salt: bytes) -> bytes:
    """Encode the superblock, from which veritysetup and systemd-dissect read the parameters."""
    header = _SUPERBLOCK.pack(
        b"verity\0\0",
        1,  # the superblock's version
        1,  # the hash format
        uuid.bytes,
        b"sha256",
        BLOCK,  # the size of data blocks
        BLOCK,  # the size of hash blocks
        data_blocks,
        len(salt),
        salt,
    )
    return header + bytes(BLOCK - len(header))


def tree(image: Path, salt: bytes, uuid: UUID) -> tuple[Verity, bytes]:
    """Return the parameters and the hash area (superblock and tree) to append to an image.

    Raises:
        VerityError: the image is empty, or its size is not a multiple of the block size.
    """
    size = image.stat().st_size
    if size == 0 or size % BLOCK:
        raise VerityError(f"{image.name} has {size} bytes, not a positive multiple of {BLOCK}")
    blocks = size // BLOCK
    leaves = []
    with image.open("rb") as stream:
        while chunk := stream.read(_BLOCKS_PER_READ * BLOCK):
            leaves.append(_hashed(chunk, salt))
    tree_levels = levels(b"".join(leaves), salt) if blocks > 1 else []
    area = superblock(uuid, blocks, salt) + b"".join(reversed(tree_levels))
    root = (hashlib.sha256(salt + tree_levels[-1]).digest() if tree_levels else leaves[0]).hex()
    verity = Verity(
        root_hash=root,
        salt=salt.hex(),
        data_blocks=blocks,
        hash_start=blocks + 1,  # After the superblock.
        total_blocks=blocks + len(area) // BLOCK,
    )
    return verity, area


def append(image: Path, salt: bytes, uuid: UUID) -> Verity:
    """Pad `image` to a whole number of blocks, and append its hash area."""
    with image.open("ab") as stream:
        stream.write(bytes(-stream.tell() % BLOCK))
    verity, area = tree(image, salt, uuid)
    with image.open("ab") as stream:
        stream.write(area)
    return verity
