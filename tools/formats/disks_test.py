"""Tests of the disk writers, against readers that are written here from the specifications.

Complete images are verified with qemu-img, in the build steps and in tests/release.
"""

from __future__ import annotations

import gzip
import random
import struct
import zlib
from collections.abc import Callable
from pathlib import Path
from uuid import UUID

import pytest

from tools.formats import gz, qcow2, vhd, vmdk
from tools.formats.blocks import Disk
from tools.formats.errors import FormatError

MIB = 1 << 20


@pytest.fixture
def content() -> bytes:
    """Return 40 MiB with text, incompressible data, long runs of zeros and a short last block."""
    noise = random.Random(1).randbytes(300_000)
    text = b"all work and no play " * 20_000
    return (
        text + bytes(5 * MIB) + noise + bytes(33 * MIB) + text + bytes(40 * MIB)[: 1536 * 3] + b"e"
    ).ljust(40 * MIB - 512, b"\0")


@pytest.fixture
def disk(content: bytes, tmp_path: Path) -> Disk:
    path = tmp_path / "disk.raw"
    path.write_bytes(content)
    return Disk(path, len(content))


def read_qcow2(data: bytes) -> bytes:
    header = struct.unpack_from(">4sIQIIQIIQQII", data)
    assert header[:4] == (b"QFI\xfb", 3, 0, 0)
    bits, size, l1_entries, l1_at = header[4], header[5], header[7], header[8]
    cluster = 1 << bits
    shift = 62 - (bits - 8)
    guest = bytearray(-(-size // cluster) * cluster)
    for index, l2 in enumerate(struct.unpack_from(f">{l1_entries}Q", data, l1_at)):
        table = l2 & 0x00FFFFFFFFFFFE00
        entries: tuple[int, ...] = ()
        if table:
            entries = struct.unpack_from(f">{cluster // 8}Q", data, table)
        for inner, entry in enumerate(entries):
            if not entry:
                continue
            if entry & 1 << 62:
                offset = entry & (1 << shift) - 1
                sectors = (entry >> shift & (1 << (62 - shift)) - 1) + 1
                compressed = data[offset : offset // 512 * 512 + sectors * 512]
                block = zlib.decompressobj(-12).decompress(compressed)
            else:
                offset = entry & 0x00FFFFFFFFFFFE00
                block = data[offset : offset + cluster]
            assert len(block) == cluster
            at = (index * (cluster // 8) + inner) * cluster
            guest[at : at + cluster] = block
    return bytes(guest[:size])


def read_vmdk(data: bytes) -> bytes:
    """Read a VMDK as a seeking reader does: footer, directory, tables, grains."""
    footer = data[-1024:-512]
    assert data[-512:] == bytes(512)
    assert struct.unpack_from("<4sI", footer) == (b"KDMV", 3)
    capacity, grain = struct.unpack_from("<QQ", footer, 12)
    per_table = struct.unpack_from("<I", footer, 44)[0]
    directory_at = struct.unpack_from("<Q", footer, 56)[0] * 512
    tables = -(-capacity // (grain * per_table))
    guest = bytearray(capacity * 512)
    for table in struct.unpack_from(f"<{tables}I", data, directory_at):
        entries: tuple[int, ...] = ()
        if table:
            entries = struct.unpack_from(f"<{per_table}I", data, table * 512)
        for entry in filter(None, entries):
            lba, size = struct.unpack_from("<QI", data, entry * 512)
            block = zlib.decompress(data[entry * 512 + 12 : entry * 512 + 12 + size])
            assert len(block) == grain * 512
            guest[lba * 512 : lba * 512 + len(block)] = block
    return bytes(guest)


def read_vmdk_stream(data: bytes) -> bytes:
    """Read a VMDK sequentially, using only the markers."""
    at = struct.unpack_from("<Q", data, 64)[0] * 512
    guest = bytearray(struct.unpack_from("<Q", data, 12)[0] * 512)
    while True:
        value, size, kind = struct.unpack_from("<QII", data, at)
        if size:
            block = zlib.decompress(data[at + 12 : at + 12 + size])
            guest[value * 512 : value * 512 + len(block)] = block
            at += -(-(12 + size) // 512) * 512
        elif kind == 0:
            assert at + 512 == len(data)
            return bytes(guest)
        else:
            at += 512 + value * 512


def write_vmdk(disk: Disk, target: Path, jobs: int) -> None:
    vmdk.write(disk, target, b"0123456789abcdef", jobs)


FORMATS = [
    pytest.param(qcow2.write, read_qcow2, id="qcow2"),
    pytest.param(write_vmdk, read_vmdk, id="vmdk"),
    pytest.param(write_vmdk, read_vmdk_stream, id="vmdk as a stream"),
    pytest.param(gz.write, gzip.decompress, id="gz"),
]


@pytest.mark.costly
@pytest.mark.parametrize(("write", "read"), FORMATS)
def test_round_trip(
    write: Callable[[Disk, Path, int], None],
    read: Callable[[bytes], bytes],
    disk: Disk,
    content: bytes,
    tmp_path: Path,
) -> None:
    target = tmp_path / "out"
    write(disk, target, 2)
    found = read(target.read_bytes())
    assert found[: len(content)] == content
    assert not found[len(content) :].strip(b"\0")


@pytest.mark.parametrize(("write", "read"), FORMATS)
@pytest.mark.parametrize("size", [0, 512, 65536 * 3, 4 * MIB, 4 * MIB + 512])
def test_empty_disks(
    write: Callable[[Disk, Path, int], None],
    read: Callable[[bytes], bytes],
    size: int,
    tmp_path: Path,
) -> None:
    empty = tmp_path / "empty"
    empty.write_bytes(b"")
    write(Disk(empty, size), tmp_path / "out", 1)
    found = read((tmp_path / "out").read_bytes())
    assert not found.strip(b"\0")
    assert size <= len(found) < size + 65536


@pytest.mark.costly
@pytest.mark.parametrize(("write", "read"), FORMATS)
def test_output_is_independent_of_thread_count(
    write: Callable[[Disk, Path, int], None],
    read: Callable[[bytes], bytes],
    disk: Disk,
    tmp_path: Path,
) -> None:
    written = []
    for jobs in (1, 3):
        (tmp_path / str(jobs)).mkdir()
        write(disk, tmp_path / str(jobs) / "out", jobs)
        written.append((tmp_path / str(jobs) / "out").read_bytes())
    assert written[0] == written[1]


def test_refcounts_of_qcow2_count_every_cluster(disk: Disk, tmp_path: Path) -> None:
    target = tmp_path / "out"
    qcow2.write(disk, target)
    data = target.read_bytes()
    table_at, clusters = struct.unpack_from(">QI", data, 48)
    blocks = [b for b in struct.unpack_from(f">{clusters * 8192}Q", data, table_at) if b]
    counts = [n for b in blocks for n in struct.unpack_from(">32768H", data, b)]
    used = len(data) // qcow2.CLUSTER
    assert all(counts[:used])
    assert not any(counts[used:])


def test_vmdk_avoids_reserved_content_ids(tmp_path: Path) -> None:
    empty = tmp_path / "empty"
    empty.write_bytes(b"")
    vmdk.write(Disk(empty, 512), tmp_path / "out", b"\xff" * 16)
    assert b"CID=7fffffff\nparentCID=ffffffff\n" in (tmp_path / "out").read_bytes()


def test_vmdk_rejects_partial_sectors(tmp_path: Path) -> None:
    empty = tmp_path / "empty"
    empty.write_bytes(b"")
    with pytest.raises(FormatError, match="not a multiple of the sector size"):
        vmdk.write(Disk(empty, 100), tmp_path / "out", bytes(16))


def test_footer_of_a_vhd(tmp_path: Path) -> None:
    path = tmp_path / "disk"
    path.write_bytes(b"x" * MIB)
    identifier = UUID("f47ac10b-58cc-4372-a567-0e02b2c3d479")
    vhd.append_footer(path, identifier, 1_700_000_000)
    data = path.read_bytes()
    footer = data[-512:]
    assert data[:-512] == b"x" * MIB
    assert footer[:8] == b"conectix"
    assert struct.unpack_from(">IIQI", footer, 8) == (2, 0x10000, 2**64 - 1, 753_315_200)
    assert struct.unpack_from(">QQ", footer, 40) == (MIB, MIB)
    assert struct.unpack_from(">I", footer, 60) == (2,)
    assert footer[68:84] == identifier.bytes
    (checksum,) = struct.unpack_from(">I", footer, 64)
    assert checksum == ~sum(footer[:64] + footer[68:]) & 0xFFFFFFFF


@pytest.mark.parametrize("size", [0, 512, MIB + 512])
def test_vhd_rejects_unaligned_sizes(size: int, tmp_path: Path) -> None:
    path = tmp_path / "disk"
    path.write_bytes(bytes(size))
    with pytest.raises(FormatError, match="multiple of 1 MiB"):
        vhd.append_footer(path, UUID(int=0), 1_700_000_000)


@pytest.mark.parametrize(
    ("mib", "heads", "sectors"),
    [(1, 4, 17), (100, 12, 17), (1024, 16, 63), (200_000, 16, 255)],
)
def test_geometry_of_a_vhd(mib: int, heads: int, sectors: int) -> None:
    found = vhd.geometry(mib * 2048)
    assert found[1:] == (heads, sectors)
    assert found[0] == min(mib * 2048, 65535 * 16 * 255) // (heads * sectors)
