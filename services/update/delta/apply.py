"""Apply a delta to the running release to rebuild the new UKI and the new root slot."""

from __future__ import annotations

import hashlib
import mmap
import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryFile
from typing import IO, Any, BinaryIO
from uuid import UUID

from services.lib.disk.verity import BLOCK
from services.update.delta import bytecode, new_blocks
from services.update.delta.hashtree import VerityParams
from services.update.delta.lz4 import Lz4
from services.update.delta.patches import Patches
from services.update.delta.runs import Run
from services.update.delta.slot_plan import SlotPlan
from services.update.delta.slot_writer import SlotWriter, Target
from services.update.delta.source import Read, ReleaseFiles, buffered, open_fd, read_exactly
from services.update.delta.uki import command_line
from services.update.delta.wire import MAX_SLOT_SIZE, Reader, checked_int, corrupt_delta
from services.update.errors import IntegrityError

KERNEL_BLOCK_SIZE = 8 << 20
"""Block size of the legacy LZ4 format (`lz4 -l`), in which the kernel is compressed."""

_MAX_UKI_SIZE = 256 << 20
_MAX_KERNEL_BLOCKS = 64
_MAX_LZ4_LEVEL = 12
_LENGTH_PREFIX = 4
"""The size of the length field that precedes each LZ4 block of the kernel."""
_SHA256_SIZE = 32


@dataclass(frozen=True, slots=True)
class Header:
    """The header of a delta. It can be trusted only if the delta matches the signed metadata.

    `cluster_level` and `kernel_level` are the LZ4 levels of the slot's files and of the kernel.
    """

    old_root_hash: str
    verity: VerityParams
    uki_bytes: int
    uki_sha256: str
    cluster_level: int
    kernel_level: int

    @property
    def new_root_hash(self) -> str:
        """The root hash of the new slot."""
        return self.verity.root_hash

    @property
    def slot_bytes(self) -> int:
        """The size of the new slot, including its hash tree."""
        return self.verity.end

    @classmethod
    def parse(cls, raw: Mapping[str, Any]) -> Header:
        """Validate a decoded JSON header. Raises IntegrityError."""
        try:
            old = raw["old"]
            new = raw["new"]
            uki = raw["uki"]
            root_hash = str(new["root_hash"])
            salt = bytes.fromhex(new["salt"])
            if (
                len(bytes.fromhex(root_hash)) != _SHA256_SIZE
                or len(bytes.fromhex(old["root_hash"])) != _SHA256_SIZE
            ):
                raise corrupt_delta("the header has an invalid root hash")
            blocks = checked_int(new["blocks"], "the slot's size", MAX_SLOT_SIZE // BLOCK)
            start = checked_int(new["start"], "the hash tree's offset", blocks + 1)
            # The verity superblock lies between the data blocks and the hash tree.
            if blocks < 2 or start != blocks + 1:
                raise corrupt_delta("the header has an invalid slot layout")
            return cls(
                old_root_hash=str(old["root_hash"]),
                verity=VerityParams(UUID(root_hash[:32]), blocks, start, root_hash, salt),
                uki_bytes=checked_int(uki["bytes"], "the UKI's size", _MAX_UKI_SIZE),
                uki_sha256=str(uki["sha256"]),
                cluster_level=checked_int(
                    raw["clusters"]["level"], "a compression level", _MAX_LZ4_LEVEL
                ),
                kernel_level=checked_int(
                    raw["kernel"]["level"], "a compression level", _MAX_LZ4_LEVEL
                ),
            )
        except (KeyError, TypeError, ValueError) as error:
            raise corrupt_delta("the header is incomplete") from error


def read_header(delta_path: Path) -> Header:
    """Read the header of a delta, which identifies its source and target releases.

    Raises:
        IntegrityError: the file is not a valid delta.
        UnsupportedError: the delta has an unsupported format version.
    """
    with Reader(delta_path) as reader:
        return Header.parse(reader.header)


def rebuild_uki(delta_path: Path, old: ReleaseFiles, lz4: Lz4 | None = None) -> bytes:
    """Return the new UKI. See `write_uki`, which needs less memory."""
    with TemporaryFile(dir=delta_path.parent) as image:
        write_uki(delta_path, old, image, lz4)
        image.seek(0)
        return image.read()


def write_uki(delta_path: Path, old: ReleaseFiles, image: BinaryIO, lz4: Lz4 | None = None) -> None:
    """Rebuild the new UKI, including its signature, in an empty file that is open for reading too.

    The kernel inside the UKI is decompressed, patched and recompressed, one LZ4 block at a time. If
    the kernel is unchanged, or its compression was not reproducible, the UKI is patched directly.
    To save memory, an anonymous temporary file of about 30 MB is created in the delta's directory.

    Raises:
        IntegrityError: the result does not match the digest in the delta's header.
        UnsupportedError: liblz4 is missing.
    """
    with ExitStack() as stack:
        reader = stack.enter_context(Reader(delta_path))
        old_uki = stack.enter_context(open_fd(old.uki))
        header = Header.parse(reader.header)
        plan, streams = reader.part("uki")
        patches = Patches(streams)
        old_size = os.fstat(old_uki).st_size
        # Each new kernel block has a patch, and so do the bytes before and after the kernel. If the
        # UKI is patched directly, there are no blocks, and the bytes before are the whole file.
        try:
            new_block_sizes = [
                checked_int(value, "a kernel block's size", KERNEL_BLOCK_SIZE)
                for value in plan["pieces"]
            ]
            size_before_kernel = checked_int(
                plan["before"], "the kernel's offset", header.uki_bytes
            )
            size_after_kernel = checked_int(plan["after"], "the kernel's end", header.uki_bytes)
            old_blocks = [_block_location(value, old_size) for value in plan["old"]]
        except (KeyError, TypeError, ValueError) as error:
            raise corrupt_delta("the plan for the UKI is incomplete") from error
        if max(len(new_block_sizes), len(old_blocks)) > _MAX_KERNEL_BLOCKS:
            raise corrupt_delta("the kernel has too many LZ4 blocks")
        kernel_start, kernel_end = _kernel_range(old_blocks, old_size)
        image.writelines(patches.apply(buffered(old_uki, 0, kernel_start), size_before_kernel))
        if new_block_sizes:
            kernel = stack.enter_context(TemporaryFile(dir=delta_path.parent))
            lz4 = lz4 or Lz4()
            read_old_kernel = _decompress_kernel(lz4, old_uki, old_blocks, kernel)
            for length in new_block_sizes:
                _compress_block(
                    lz4, patches.apply(read_old_kernel, length), length, image, header.kernel_level
                )
        image.writelines(patches.apply(buffered(old_uki, kernel_end, old_size), size_after_kernel))
    image.seek(0)
    digest = hashlib.sha256()
    while chunk := image.read(1 << 20):
        digest.update(chunk)
    if (image.tell(), digest.hexdigest()) != (header.uki_bytes, header.uki_sha256):
        raise IntegrityError("the rebuilt UKI does not match the digest in the delta")


def _block_location(raw: Sequence[object], size: int) -> tuple[int, int]:
    at, compressed = raw
    return (
        checked_int(at, "a kernel block's offset", size),
        checked_int(compressed, "a kernel block's length", size),
    )


def _kernel_range(blocks: Sequence[tuple[int, int]], uki_size: int) -> tuple[int, int]:
    """Return the start and end of the kernel's LZ4 blocks in the old UKI, or its end if none."""
    if not blocks:
        return uki_size, uki_size
    first_offset, _ = blocks[0]
    last_offset, last_length = blocks[-1]
    return first_offset - _LENGTH_PREFIX, last_offset + last_length


def _decompress_kernel(
    lz4: Lz4, file: int, table: Sequence[tuple[int, int]], kernel: IO[bytes]
) -> Read:
    """Decompress the old kernel into `kernel`. `table` has each block's offset and length."""
    buffer = mmap.mmap(-1, KERNEL_BLOCK_SIZE)
    size = 0
    for at, compressed in table:
        length = lz4.decompress(read_exactly(file, at, compressed), buffer, 0, KERNEL_BLOCK_SIZE)
        kernel.write(memoryview(buffer)[:length])
        size += length
    kernel.flush()
    return buffered(kernel.fileno(), 0, size)


def _compress_block(
    lz4: Lz4, patched: Iterator[bytes], length: int, image: IO[bytes], level: int
) -> None:
    """Compress one block of the new kernel into `image`. Untouched mmap pages use no memory."""
    plain = mmap.mmap(-1, KERNEL_BLOCK_SIZE)
    compressed = mmap.mmap(-1, 2 * KERNEL_BLOCK_SIZE)
    at = 0
    for piece in patched:
        plain[at : at + len(piece)] = piece
        at += len(piece)
    size = lz4.compress(plain, length, compressed, 0, level)
    image.write(size.to_bytes(_LENGTH_PREFIX, "little"))
    image.write(memoryview(compressed)[:size])


def rebuild_slot(
    delta_path: Path,
    old: ReleaseFiles,
    target: Target,
    lz4: Lz4 | None = None,
    progress: Callable[[float], None] = lambda fraction: None,
) -> str:
    """Write the new root slot, each byte once and the hash tree last, and return its root hash.

    The root hash is compared with the header only at the end. That check covers the rebuilt blocks.
    Blocks copied from the old slot are not hashed again, so the caller must sync the new slot and
    verify it by reading it back.

    `progress` is called in the caller's thread, and all worker threads have exited on return.
    Changed Python files are stored in anonymous temporary files in the delta's directory.

    Raises:
        IntegrityError: the delta is corrupt, or was generated for a different source release.
        UnsupportedError: liblz4 is missing, or the old release's Python fails.
    """
    with ExitStack() as stack:
        reader = stack.enter_context(Reader(delta_path))
        slot = stack.enter_context(open_fd(old.slot))
        header = Header.parse(reader.header)
        library = lz4 or Lz4()
        files_plan, files_streams = reader.part("files")
        rest_plan, rest_streams = reader.part("rest")
        plan = SlotPlan.parse(files_plan, rest_plan, header.verity.start)
        old_digests = _leaves(old, slot, header.verity)
        writer = SlotWriter(header.verity, plan.extents, target, slot, old_digests)
        copies = stack.enter_context(writer.copying())
        python_sources = _sources(reader, old.root)
        prepared = stack.enter_context(
            bytecode.prepared(python_sources, old.root, delta_path.parent)
        )
        compressor = stack.enter_context(ThreadPoolExecutor(1))

        def compress(run: Run, plain: bytes) -> Future[bytes]:
            return compressor.submit(run.stored, plain, library, header.cluster_level)

        compressed_runs = new_blocks.stored(
            plan, Patches(files_streams), old.root, prepared, compress
        )
        blocks = new_blocks.blocks(
            plan, compressed_runs, new_blocks.rest(plan, Patches(rest_streams), slot)
        )
        writer.complete(copies, blocks.take, progress)
    return header.new_root_hash


def _sources(reader: Reader, root: Path) -> Iterator[tuple[str, bytes]]:
    plan, streams = reader.part("sources")
    yield from bytecode.patched(bytecode.sources(plan), Patches(streams), root)


def _leaves(old: ReleaseFiles, slot: int, new: VerityParams) -> bytes | None:
    """Return the digests of the old slot's blocks, read from its hash tree.

    Return None if the new slot has a different salt, because the digests cannot be reused then.
    """
    with old.uki.open("rb") as image:
        verity = VerityParams.from_command_line(command_line(image))
    if verity.salt != new.salt:
        return None
    start = verity.start * BLOCK
    return verity.leaves(read_exactly(slot, start, verity.end - start))
