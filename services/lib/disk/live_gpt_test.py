"""Tests of changing a partition UUID on a live disk, including power failures at any sector."""

from __future__ import annotations

import ctypes
import os
from contextlib import suppress
from pathlib import Path
from uuid import UUID

import pytest

from services.lib.disk import gpt, live_gpt
from services.lib.disk.live_gpt import PartitionTable

SECTORS = 4096
NEW = UUID(int=77)


@pytest.fixture
def disk(tmp_path: Path) -> Path:
    parts = tuple(
        gpt.Partition(UUID(int=1), UUID(int=10 + at), 100 * at, 100 * at + 99, f"PART-{at}")
        for at in (1, 2, 3, 4, 5)
    )
    start, end = gpt.encode(gpt.Table(UUID(int=9), SECTORS, parts))
    path = tmp_path / "disk"
    path.write_bytes(start.ljust(SECTORS * gpt.SECTOR - len(end), b"\0") + end)
    return path


def primary_uuids(disk: Path) -> dict[str, UUID]:
    """Return the partition UUIDs in the primary table, as the kernel would read them."""
    start = disk.read_bytes()[: gpt.FIRST_USABLE * gpt.SECTOR]
    return {part.label: part.uuid for part in gpt.decode(start, SECTORS).partitions}


def test_a_partition_gets_another_uuid(disk: Path) -> None:
    before = primary_uuids(disk)
    table = PartitionTable(disk)
    third = table.partitions[3]
    assert (third.label, third.offset, third.bytes) == ("PART-3", 300 * 512, 100 * 512)
    table.set_uuid(3, NEW)
    assert primary_uuids(disk) == before | {"PART-3": NEW}
    with disk.open("r+b") as file:
        os.pwrite(file.fileno(), bytes(512), 512)  # destroy the primary header
    assert PartitionTable(disk).partitions[3].uuid == NEW
    assert primary_uuids(disk) == before | {"PART-3": NEW}  # the primary copy was repaired


def test_a_disk_with_large_sectors(disk, monkeypatch):
    small = gpt.TableCopy.read(lambda size, at: disk.read_bytes()[at : at + size], 1)
    large = gpt.TableCopy(small.header, small.entries, 4096)
    disk.write_bytes((bytes(4096) + large.as_primary(SECTORS - 1)).ljust(SECTORS * 4096, b"\0"))
    monkeypatch.setattr(live_gpt, "sector_size", lambda _: 4096)
    PartitionTable(disk).set_uuid(3, NEW)
    assert disk.read_bytes()[-4096:].startswith(b"EFI PART")
    with disk.open("r+b") as file:
        os.pwrite(file.fileno(), bytes(4096), 4096)  # destroy the primary header
    third = PartitionTable(disk).partitions[3]
    assert (third.uuid, third.offset, third.bytes) == (NEW, 300 * 4096, 100 * 4096)


def test_power_failure_leaves_a_valid_copy(disk: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """After a power failure at any sector, the UUID is the old or the new, and a retry succeeds."""
    before = disk.read_bytes()
    write = os.pwrite
    for left in range(68):
        disk.write_bytes(before)
        budget = [left]

        def cut(handle: int, data: bytes, at: int, budget: list[int] = budget) -> int:
            part = data[: budget[0] * 512]
            budget[0] -= len(data) // 512
            write(handle, part, at)
            if budget[0] < 0:
                raise OSError("power failure")
            return len(data)

        with monkeypatch.context() as patch:
            patch.setattr(os, "pwrite", cut)
            with suppress(OSError):
                PartitionTable(disk).set_uuid(2, NEW)
        assert PartitionTable(disk).partitions[2].uuid in (UUID(int=12), NEW)
        PartitionTable(disk).set_uuid(2, NEW)
        assert primary_uuids(disk)["PART-2"] == NEW


def test_a_disk_without_a_table(tmp_path: Path) -> None:
    path = tmp_path / "blank"
    path.write_bytes(bytes(1 << 20))
    with pytest.raises(gpt.GptError):
        PartitionTable(path)


def test_only_writes_trigger_udev(disk: Path) -> None:
    libc, in_close_write = ctypes.CDLL(None), 8
    with open(libc.inotify_init1(os.O_NONBLOCK), "rb", buffering=0) as events:
        libc.inotify_add_watch(events.fileno(), bytes(disk), in_close_write)
        table = PartitionTable(disk)
        assert not events.read(1024)
        table.set_uuid(2, NEW)
        assert events.read(1024)
