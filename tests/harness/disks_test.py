import os
from dataclasses import replace
from pathlib import Path
from uuid import UUID

import pytest

from services.lib.disk import gpt
from services.lib.release.version import Version
from tests.harness.disks import RawDisk, sparse_copy
from tests.harness.releases.derived import BootableRelease, retarget_uki
from tools.vm.programs import Programs

VERSION = Version(324, 0, 0)
OLD = BootableRelease(VERSION, Path("/s"), b"", "ab" * 32, "cd" * 32, 0)


def test_a_command_line_is_retargeted() -> None:
    cmdline = f"PARTUUID={OLD.partition} sha256 {OLD.root_hash} {OLD.salt} end".encode()
    new = retarget_uki(b"MZ" + cmdline, OLD, "12" * 32, "34" * 32)
    partition = UUID("12" * 16)
    assert new == b"MZ" + f"PARTUUID={partition} sha256 {'12' * 32} {'34' * 32} end".encode()


def test_uki_of_another_release_is_rejected() -> None:
    with pytest.raises(ValueError, match="does not contain"):
        retarget_uki(b"MZ", OLD, "12" * 32, "34" * 32)


def test_another_release_verifies_the_same_files(tmp_path: Path) -> None:
    slot = tmp_path / "root.slot"
    slot.write_bytes(b"\x07" * 8192 + b"old tree")
    cmdline = f"{OLD.partition} {OLD.root_hash} {OLD.salt}".encode()
    release = BootableRelease(VERSION, slot, cmdline, OLD.root_hash, OLD.salt, 8192)
    other = release.derive(tmp_path)
    assert other.slot.read_bytes()[:8192] == b"\x07" * 8192
    assert other.root_hash != release.root_hash
    assert other.uki == f"{other.partition} {other.root_hash} {other.salt}".encode()
    assert slot.read_bytes().endswith(b"old tree")
    named = replace(release, uki=b"strake.version=324.0.0 " + cmdline)
    newer = named.derive(tmp_path, Version(325, 0, 0))
    assert newer.uki.startswith(b"strake.version=325.0.0 ")
    with pytest.raises(ValueError, match="differs in length"):
        named.derive(tmp_path, Version(1325, 0, 0))


@pytest.fixture
def disk(tmp_path: Path) -> RawDisk:
    parts = (
        gpt.Partition(UUID(int=1), UUID(int=2), 40, 47, "ESP"),
        gpt.Partition(UUID(int=1), UUID(int=3), 48, 63, "ROOT-A"),
    )
    start, end = gpt.encode(gpt.Table(UUID(int=9), 128, parts))
    path = tmp_path / "disk.raw"
    path.write_bytes(start.ljust(128 * 512 - len(end), b"\0") + end)
    return RawDisk(path, Programs(Path("/")))


def test_write_flip_and_wipe_a_partition(disk: RawDisk) -> None:
    disk.write("ROOT-A", b"abc", 512)
    disk.flip("ROOT-A", 513)
    assert disk.path.read_bytes()[49 * 512 :][:4] == b"acc\0"
    disk.wipe("ROOT-A")
    assert not any(disk.path.read_bytes()[48 * 512 : 64 * 512])
    with pytest.raises(ValueError, match="outside"):
        disk.flip("ROOT-A", 16 * 512)


def test_sparse_copy_preserves_holes(tmp_path: Path) -> None:
    source, target = tmp_path / "a", tmp_path / "b"
    with source.open("wb") as file:
        file.seek(8 << 20)
        file.write(b"x" * 4096)
        file.truncate(32 << 20)
    sparse_copy(source, target)
    assert target.stat().st_size == 32 << 20
    assert target.stat().st_blocks * 512 < 1 << 20
    with target.open("rb") as file:
        assert os.pread(file.fileno(), 4097, 8 << 20) == b"x" * 4096 + b"\0"
