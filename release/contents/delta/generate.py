"""Generate the delta between two releases, and verify it before it is published.

A delta has four parts. Each has patches, and a *plan* that says where their results go:

    uki      patches the UKI, the signed file with the kernel
    sources  patches the Python sources from which a machine compiles the new bytecode itself
    files    patches the changed files of the root slot
    rest     covers all else in the root slot, such as inodes and unchanged blocks
"""

from __future__ import annotations

import hashlib
import os
import re
import struct
from dataclasses import dataclass
from pathlib import Path

from release.contents.delta import changes, slot_parts
from release.contents.delta.encode import Part, encode_delta
from release.contents.delta.erofs import ClusterOptions
from services.lib.disk.verity import BLOCK
from services.update.delta.apply import KERNEL_BLOCK_SIZE, read_header, rebuild_slot, rebuild_uki
from services.update.delta.hashtree import VerityParams
from services.update.delta.lz4 import Lz4
from services.update.delta.source import ReleaseFiles
from services.update.delta.uki import command_line
from services.update.errors import IntegrityError, UpdateError

_KERNEL_LEVEL = 9
_LZ4_LEGACY_MAGIC = struct.pack("<I", 0x184C2102)
"""Magic number of the legacy LZ4 format (`lz4 -l`), in which kernels are compressed."""


class GenerateError(UpdateError):
    """A working delta cannot be generated between two releases."""


def generate_delta(
    old: ReleaseFiles,
    new: ReleaseFiles,
    target: Path,
    lz4: Lz4,
    clusters: ClusterOptions | None = None,
) -> None:
    """Generate the delta from `old` to `new`, verify it by applying it, and write it to `target`.

    `lz4` must be the old release's liblz4, because machines apply the delta with that library.
    `clusters` are the options with which mkfs.erofs has compressed the root slots.

    Raises:
        GenerateError: a release is incomplete, or the delta does not reproduce the new release.
    """
    clusters = clusters or ClusterOptions()
    old_verity = _verity(old.uki)
    new_verity = _verity(new.uki)
    uki = new.uki.read_bytes()
    slots = _without_tree(old.slot, old_verity), _without_tree(new.slot, new_verity)
    all_files = list(changes.pair_files(changes.contents(old.root), changes.contents(new.root)))
    # From the part `sources`, a machine gets the new version of some Python files, and compiles
    # their bytecode. `prepared` lists both kinds of files. The part `files` must still place them
    # in the slot, but it patches from their new content, so those patches are nearly empty.
    prepared, sources = changes.prepare(all_files, old.root, target.parent)
    changed = (prepared.get(file.path, file) for file in all_files if file.old != file.new)
    files, rest = slot_parts.parts(*slots, changed, lz4, clusters)
    uki_part = _uki_part(old.uki.read_bytes(), uki, lz4)
    parts = {"uki": uki_part, "sources": sources, "files": files, "rest": rest}
    header = {
        "old": {"root_hash": old_verity.root_hash},
        "new": {
            "root_hash": new_verity.root_hash,
            "salt": new_verity.salt.hex(),
            "blocks": new_verity.blocks,
            "start": new_verity.start,
        },
        "uki": {"bytes": len(uki), "sha256": hashlib.sha256(uki).hexdigest()},
        "clusters": {"level": clusters.level},
        "kernel": {"level": _KERNEL_LEVEL},
    }
    draft = target.with_name(f".{target.name}.part")
    draft.write_bytes(encode_delta(header, parts))
    try:
        verify_delta(draft, old, new, lz4)
        os.replace(draft, target)
    finally:
        draft.unlink(missing_ok=True)


def verify_delta(delta_path: Path, old: ReleaseFiles, new: ReleaseFiles, lz4: Lz4) -> None:
    """Apply a delta, and compare the result with `new` byte by byte.

    Raises:
        GenerateError: the delta does not reproduce `new`.
    """
    with new.slot.open("rb") as slot:
        try:
            uki = rebuild_uki(delta_path, old, lz4)
            rebuild_slot(delta_path, old, _ComparingTarget(slot.fileno()), lz4)
        except UpdateError as error:
            raise GenerateError(f"the delta cannot be applied: {error.message}") from error
    if new.slot.stat().st_size != read_header(delta_path).slot_bytes or uki != new.uki.read_bytes():
        raise GenerateError("the delta does not reproduce the new release")


@dataclass(frozen=True, slots=True)
class _ComparingTarget:
    """A slot target that compares each write with an open file instead of writing."""

    file: int

    def write(self, at: int, data: bytes) -> None:
        if os.pread(self.file, len(data), at) != data:
            raise IntegrityError("the rebuilt root slot differs from the new release")

    def sync(self) -> None:
        """Do nothing, since nothing is written."""


def _verity(uki: Path) -> VerityParams:
    with uki.open("rb") as image:
        return VerityParams.from_command_line(command_line(image))


def _without_tree(slot: Path, verity: VerityParams) -> bytes:
    """Return the bytes of a root slot before its verity hash tree, which a machine computes."""
    with slot.open("rb") as file:
        data = file.read(verity.start * BLOCK)
    if len(data) != verity.start * BLOCK:
        raise GenerateError(f"the root slot {slot} is shorter than its UKI declares")
    return data


@dataclass(frozen=True, slots=True)
class _Kernel:
    """The LZ4 stream in a UKI: the lean flavor's kernel, or the metal flavor's initrd.

    Attributes:
        start, end: the stream's position in the UKI, without its magic number.
        table: the offset and the compressed size of each LZ4 block.
        pieces: the decompressed data of each block.
    """

    start: int
    end: int
    table: tuple[tuple[int, int], ...]
    pieces: tuple[bytes, ...]


def _uki_part(old: bytes, new: bytes, lz4: Lz4) -> Part:
    """Return the patches for the UKI.

    If the LZ4 stream has changed, and the machine can compress it to the same bytes again, the
    stream is patched in its decompressed form, where changes stay small. Otherwise, the file is
    patched as it is.

    In the plan, `before` and `after` are the numbers of bytes before and after the new stream.
    `old` locates the blocks of the old stream, and `pieces` has the decompressed size of each new
    block.
    """
    part = Part()
    old_kernel = _kernel(old, lz4)
    new_kernel = _kernel(new, lz4)
    if (
        old_kernel
        and new_kernel
        and old_kernel.pieces != new_kernel.pieces
        and _recompresses_identically(new, new_kernel, lz4)
    ):
        part.plan = {
            "before": new_kernel.start,
            "after": len(new) - new_kernel.end,
            "old": [list(block) for block in old_kernel.table],
            "pieces": [len(piece) for piece in new_kernel.pieces],
        }
        part.patch(old[: old_kernel.start], new[: new_kernel.start])
        old_plain = b"".join(old_kernel.pieces)
        # When a kernel grows, its later sections move by multiples of 2 MiB, so the search for
        # matches must be told how far to look.
        growth = sum(map(len, new_kernel.pieces)) - len(old_plain)
        for index, piece in enumerate(new_kernel.pieces):
            part.patch(old_plain, piece, index * KERNEL_BLOCK_SIZE, growth)
        part.patch(old[old_kernel.end :], new[new_kernel.end :])
    else:
        part.plan = {"before": len(new), "after": 0, "old": [], "pieces": []}
        part.patch(old, new)
    return part


def _recompresses_identically(image: bytes, kernel: _Kernel, lz4: Lz4) -> bool:
    """Return whether recompressing the kernel with liblz4 reproduces the original bytes."""
    buffer = bytearray(len(image))
    for (at, compressed), piece in zip(kernel.table, kernel.pieces, strict=True):
        written = lz4.compress(bytearray(piece), len(piece), buffer, 0, _KERNEL_LEVEL)
        if buffer[:written] != image[at : at + compressed]:
            return False
    return True


def _kernel(image: bytes, lz4: Lz4) -> _Kernel | None:
    """Return the longest LZ4 stream. The magic number can also occur in other data by chance."""
    starts = (magic.end() for magic in re.finditer(re.escape(_LZ4_LEGACY_MAGIC), image))
    streams = [stream for start in starts if (stream := _stream_at(image, start, lz4))]
    return max(streams, key=lambda stream: stream.end - stream.start) if streams else None


def _stream_at(image: bytes, start: int, lz4: Lz4) -> _Kernel | None:
    """Read LZ4 blocks from `start`, up to the first one that is short or invalid.

    Each block begins with its compressed size, in four bytes.
    """
    table: list[tuple[int, int]] = []
    pieces: list[bytes] = []
    at = start
    buffer = bytearray(KERNEL_BLOCK_SIZE)
    while at + 4 < len(image) and (not pieces or len(pieces[-1]) == KERNEL_BLOCK_SIZE):
        (size,) = struct.unpack_from("<I", image, at)
        if not 0 < size <= len(image) - at - 4:
            break
        written = lz4.decompress(image[at + 4 : at + 4 + size], buffer, 0, KERNEL_BLOCK_SIZE)
        if not written:
            break
        table.append((at + 4, size))
        pieces.append(bytes(buffer[:written]))
        at += 4 + size
    return _Kernel(start, at, tuple(table), tuple(pieces)) if pieces else None
