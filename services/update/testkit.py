"""Miniature machines and releases for tests, with real partition tables, hash trees and UKIs."""

from __future__ import annotations

import os
import random
import struct
from dataclasses import dataclass
from pathlib import Path
from uuid import UUID

from services.lib.disk import gpt, verity
from services.update.delta import hashtree
from services.update.delta import uki as images
from services.update.machine.disk import UKI_DIR, BootDisk, DiskPaths
from services.update.machine.slots import boot_order

SALT = bytes(range(32))
BLOCKS = 300
"""Size of the root file system, in blocks."""
_MIB = 1 << 20
_PE_AT = 0x80
"""The offset of the PE header. The DOS header states it at offset 0x3C."""


@dataclass(frozen=True, slots=True)
class SmallRelease:
    """A root slot image with its hash tree, and the UKI that boots it."""

    version: str
    slot: bytes
    kernel: bytes
    command_line: str
    partition: UUID

    @property
    def files(self) -> dict[str, bytes]:
        """The release artifacts, by file name."""
        return {"strake.root.erofs": self.slot, "strake.efi": self.kernel}


def small_release(
    directory: Path, version: str, changed: int = 3, arguments: str = ""
) -> SmallRelease:
    """Build a release in which `changed` blocks differ from those of every other release.

    `arguments` is appended to the kernel command line, and so has to begin with a space.
    """
    common = random.Random(0)
    own = random.Random(version + arguments)
    path = directory / f"{version}.slot"
    blocks = [common.randbytes(verity.BLOCK) for _ in range(BLOCKS)]
    for at in own.sample(range(BLOCKS), changed):
        blocks[at] = own.randbytes(verity.BLOCK)
    path.write_bytes(b"".join(blocks))
    params = verity.append(path, SALT, UUID(int=5))
    part = f"PARTUUID={params.partition_uuid}"
    line = (
        f'dm-mod.create="root,,,ro,0 {params.data_blocks * 8} verity 1 {part} {part} 4096 4096'
        f" {params.data_blocks} {params.hash_start} sha256 {params.root_hash} {params.salt}"
        f' 1 panic_on_corruption" strake.version={version}{arguments}'
    )
    return SmallRelease(version, path.read_bytes(), minimal_uki(line), line, params.partition_uuid)


def minimal_uki(command_line: str) -> bytes:
    """Return a minimal UKI: a PE file that has only a `.cmdline` section."""
    text = command_line.encode()
    # The text follows the PE signature with the COFF header (24 bytes), and one section header
    # (40).
    at = _PE_AT + 24 + 40
    coff = struct.pack("<4sHHIIIHH", b"PE\0\0", 0x8664, 1, 0, 0, 0, 0, 0)
    section = struct.pack("<8sIIIIIIHHI", b".cmdline", len(text), 0, len(text), at, 0, 0, 0, 0, 0)
    return (
        b"MZ".ljust(0x3C, b"\0")
        + struct.pack("<I", _PE_AT).ljust(_PE_AT - 0x3C, b"\0")
        + (coff + section + text)
    )


class SmallMachine:
    """A file-backed A/B disk with a running release. `reboot` simulates the boot loader."""

    def __init__(self, directory: Path, release: SmallRelease) -> None:
        directory.mkdir(exist_ok=True)
        self.root = directory / "root"
        """Mount point of the running root file system. Tests that need it must create it."""
        self.disk = directory / "disk"
        self.esp = directory / "esp"
        (self.esp / UKI_DIR).mkdir(parents=True)
        (self.esp / UKI_DIR / f"strake_{release.version}.efi").write_bytes(release.kernel)
        self._parts = []
        at = 1
        slot_mib = max(4, 2 * len(release.slot) // _MIB)
        sizes = {"ESP": 1, "ROOT-A": slot_mib, "ROOT-B": slot_mib, "STATE": 1}
        for number, (label, size) in enumerate(sizes.items(), 1):
            uuid = release.partition if label == "ROOT-A" else UUID(int=number)
            first = at * _MIB // gpt.SECTOR
            last = (at + size) * _MIB // gpt.SECTOR - 1
            self._parts.append(gpt.Partition(UUID(int=99), uuid, first, last, label))
            at += size
        table = gpt.Table(UUID(int=98), (at + 1) * _MIB // gpt.SECTOR, tuple(self._parts))
        start, end = gpt.encode(table)
        with self.disk.open("wb") as disk:
            disk.write(start)
            disk.seek((at + 1) * _MIB - len(end))
            disk.write(end)
        for number, part in enumerate(self._parts, 1):
            self.partition(number).write_bytes(release.slot if part.label == "ROOT-A" else b"")
            os.truncate(self.partition(number), part.bytes)
        self._running = release.command_line

    def partition(self, number: int) -> Path:
        """Return the file that represents a partition's block device."""
        return self.disk.with_name(f"disk{number}")

    @property
    def machine(self) -> BootDisk:
        """The agent's view of this machine."""
        return BootDisk(DiskPaths(self.disk, self.partition, self.esp, self.root), self._running)

    def reboot(self) -> BootDisk:
        """Boot the entry that systemd-boot would choose, after verifying its slot's root hash."""
        disk = self.machine.read_disk_state()
        first = boot_order(disk.entries)[0]
        with (self.esp / UKI_DIR / first.file).open("rb") as image:
            self._running = images.command_line(image)
        label = next(slot.label for slot in disk.slots if slot.partition == first.partition)
        with self.machine.slot(label) as slot:
            found = hashtree.VerityParams.from_command_line(self._running)
            slot.seek(found.start * verity.BLOCK)
            leaves = found.leaves(slot.read(sum(found.level_sizes) * verity.BLOCK))
            slot.seek(0)
            assert b"".join(found.digests(slot.read(found.blocks * verity.BLOCK))) == leaves
        # Count the try in the file name, as the boot loader does: `+3` becomes `+2-1`.
        if first.tries_left:
            left = first.tries_left - 1
            new = f"{first.stem}+{left}-{3 - left}.efi"
            (self.esp / UKI_DIR / first.file).rename(self.esp / UKI_DIR / new)
        return self.machine

    def mark_good(self) -> None:
        """Mark the current boot good, as systemd-bless-boot does."""
        entry = self.machine.read_disk_state().entry(self.machine.running.partition)
        assert entry is not None
        (self.esp / UKI_DIR / entry.file).rename(self.esp / UKI_DIR / f"{entry.stem}.efi")
