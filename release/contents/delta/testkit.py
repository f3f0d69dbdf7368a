"""Miniature releases for tests: a root slot laid out much like EROFS, and a UKI."""

from __future__ import annotations

import hashlib
import random
import struct
from collections.abc import Mapping
from pathlib import Path
from uuid import UUID

from release.contents.delta.erofs import ClusterOptions, split_clusters
from services.lib.disk.verity import BLOCK
from services.update.delta import ReleaseFiles
from services.update.delta.hashtree import VerityParams
from services.update.delta.lz4 import Lz4, library
from tests.harness.programs import package_tree

SALT = bytes(range(32))

_ELF_HEADER_BYTES = 64
_PROGRAM_HEADER_BYTES = 56
_ELF_SECTION_BYTES = 64
_ET_DYN = 3
_EM_X86_64 = 62
_EV_CURRENT = 1
_PT_LOAD = 1
_PF_READ_EXECUTE = 5
_DOS_HEADER_BYTES = 64
_PE_HEADER_BYTES = 24
_PE_SECTION_BYTES = 40
_MACHINE_AMD64 = 0x8664


class MemoryTarget:
    """An in-memory slot target that checks that each byte is written exactly once."""

    def __init__(self) -> None:
        self._writes: list[tuple[int, bytes]] = []

    def write(self, at: int, data: bytes) -> None:
        """Record a write."""
        self._writes.append((at, data))

    def sync(self) -> None:
        """Do nothing, since there is no disk."""

    def contents(self) -> bytes:
        """Return the written data, asserting that it has no holes and no overlaps."""
        found = bytearray()
        for at, data in sorted(self._writes):
            assert at == len(found)
            found += data
        return bytes(found)


def lz4() -> Lz4:
    """Load the liblz4 that the image build uses."""
    found = library(package_tree("mkimage"))
    assert found is not None
    return found


def text(seed: int, size: int) -> bytes:
    """Return pseudo-random data that compresses to about half its size."""
    words = [random.Random(index).randbytes(6) for index in range(200)]
    rng = random.Random(seed)
    return b"".join(rng.choices(words, k=size // 6 + 1))[:size]


def program(seed: int, size: int) -> bytes:
    """Return an x86-64 ELF file whose code calls a few functions from many places."""
    rng = random.Random(seed)
    code = bytearray()
    functions = [rng.randrange(size) for _ in range(16)]
    while len(code) < size:
        code += rng.choice([b"\x48\x89\xc7\xe8", b"\x31\xc0\xe9", b"\x48\x8d\x3d"])
        code += struct.pack("<i", rng.choice(functions) - len(code))
    return _elf_headers(size) + code[:size]


def _elf_headers(size: int) -> bytes:
    """Return an ELF header, and the program header of `size` bytes of code that follow them."""
    start = _ELF_HEADER_BYTES + _PROGRAM_HEADER_BYTES
    fields = (
        b"\x7fELF\2\1\1".ljust(16, b"\0"),  # 64-bit, little-endian, version 1
        struct.pack("<HHI", _ET_DYN, _EM_X86_64, _EV_CURRENT),
        struct.pack("<QQQ", 0, _ELF_HEADER_BYTES, 0),  # e_entry, e_phoff, e_shoff
        struct.pack("<IH", 0, _ELF_HEADER_BYTES),  # e_flags, e_ehsize
        struct.pack("<HH", _PROGRAM_HEADER_BYTES, 1),  # e_phentsize, e_phnum
        struct.pack("<HHH", _ELF_SECTION_BYTES, 0, 0),  # e_shentsize, e_shnum, e_shstrndx
        struct.pack("<II", _PT_LOAD, _PF_READ_EXECUTE),
        struct.pack("<QQQ", start, start, start),  # p_offset, p_vaddr, p_paddr
        struct.pack("<QQQ", size, size, 1),  # p_filesz, p_memsz, p_align
    )
    return b"".join(fields)


def release(
    directory: Path, files: Mapping[str, bytes], kernel: bytes, clusters: ClusterOptions
) -> ReleaseFiles:
    """Build a release with the given files and kernel in a new directory.

    The file system has all inodes first, and then the files' data in whole blocks. An inode has
    the file's first block, its size, its path and its *tail*: the end of the file, stored inline.
    """
    root = directory / "root"
    compressor = lz4()
    data = bytearray()
    inodes = bytearray()
    for path, content in sorted(files.items()):
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).write_bytes(content)
        start = len(data) // BLOCK
        tail = b""
        for cluster in split_clusters(content, compressor, clusters):
            if cluster.tail:
                tail = cluster.stored
            else:
                data += cluster.stored + bytes(-len(cluster.stored) % BLOCK)
        inodes += struct.pack("<IQH", start, len(content), len(tail)) + path.encode() + tail
    data[:0] = inodes + bytes(-len(inodes) % BLOCK)
    return write_release(directory, bytes(data), kernel)


def write_release(directory: Path, data: bytes, kernel: bytes) -> ReleaseFiles:
    """Append a hash tree to a file system image, and write the release's slot and UKI."""
    root = directory / "root"
    blocks = len(data) // BLOCK
    # A mock of the verity superblock fills the block between the data and the hash tree.
    data += b"verity\0\0" + bytes(BLOCK - 8)
    plain = VerityParams(UUID(int=0), blocks, blocks + 1, "00" * 32, SALT)
    levels = plain.levels(b"".join(plain.digests(data[: blocks * BLOCK])))
    root_hash = next(plain.digests(levels[-1])).hex()
    (directory / "slot").write_bytes(data + b"".join(reversed(levels)))
    partition = UUID(root_hash[:32])
    line = (
        f"dm-mod.create=root,,,ro,0 {blocks * 8} verity 1 PARTUUID={partition} PARTUUID={partition}"
        f" 4096 4096 {blocks} {blocks + 1} sha256 {root_hash} {SALT.hex()}"
    )
    (directory / "uki").write_bytes(make_uki(lz4(), line, kernel))
    return ReleaseFiles(directory / "slot", root, directory / "uki")


def make_uki(compressor: Lz4, line: str, kernel: bytes, level: int = 9) -> bytes:
    """Return a UKI with a command line, a kernel in the legacy LZ4 format and a fake signature."""
    pieces = [kernel[at : at + (8 << 20)] for at in range(0, len(kernel), 8 << 20)]
    linux = b"setup" * 100 + b"\x02\x21\x4c\x18"
    buffer = bytearray(9 << 20)
    for piece in pieces:
        compressed = compressor.compress(bytearray(piece), len(piece), buffer, 0, level)
        linux += struct.pack("<I", compressed) + buffer[:compressed]
    linux += struct.pack("<I", len(kernel)) + b"code" * 100
    # A minimal PE file: the DOS header, the PE header, and the headers of two sections.
    start = _DOS_HEADER_BYTES + _PE_HEADER_BYTES + 2 * _PE_SECTION_BYTES
    # The DOS header ends with the offset of the PE header.
    header = b"MZ".ljust(_DOS_HEADER_BYTES - 4, b"\0") + struct.pack("<I", _DOS_HEADER_BYTES)
    header += struct.pack("<4sHH", b"PE\0\0", _MACHINE_AMD64, 2).ljust(_PE_HEADER_BYTES, b"\0")
    header += _section_header(b".cmdline", start, len(line))
    header += _section_header(b".linux", start + len(line), len(linux))
    signature = hashlib.sha512(linux + line.encode()).digest() * 9
    return header + line.encode() + linux + signature


def _section_header(name: bytes, offset: int, size: int) -> bytes:
    """Return the header of a PE section that has the same size in memory as in the file."""
    virtual_address = 0
    fields = struct.pack("<8sIIII", name, size, virtual_address, size, offset)
    return fields.ljust(_PE_SECTION_BYTES, b"\0")
