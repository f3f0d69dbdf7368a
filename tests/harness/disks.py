"""Helpers that modify disk images for A/B tests: add a release, corrupt or wipe partitions."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import IO

from services.lib.disk import gpt
from services.lib.proc import run
from tests.harness.releases.derived import BootableRelease
from tools.vm.programs import Programs

LINUX = "::/EFI/Linux"
_WIPE_CHUNK_BYTES = 1 << 20


@dataclass(frozen=True, slots=True)
class RawDisk:
    """A writable raw disk image."""

    path: Path
    programs: Programs

    @property
    def table(self) -> gpt.Table:
        """The GPT of the disk."""
        with self.path.open("rb") as disk:
            start = disk.read(gpt.FIRST_USABLE * gpt.SECTOR)
            return gpt.decode(start, disk.seek(0, os.SEEK_END) // gpt.SECTOR)

    def partition(self, label: str) -> gpt.Partition:
        """Return the partition with the given GPT label."""
        return next(part for part in self.table.partitions if part.label == label)

    def install(self, label: str, release: BootableRelease, entry: str) -> None:
        """Write a release to the slot `label`, and its UKI to the ESP under the name `entry`."""
        self.write(label, release.slot.read_bytes())
        table = self.table
        parts = tuple(
            replace(part, uuid=release.partition) if part.label == label else part
            for part in table.partitions
        )
        start, end = gpt.encode(replace(table, partitions=parts))
        with self.path.open("r+b") as disk:
            disk.write(start)
            disk.seek(-len(end), os.SEEK_END)
            disk.write(end)
        self.mtools("mcopy", "-o", "-", f"{LINUX}/{entry}", stdin=release.uki)

    def write(self, label: str, data: bytes, offset: int = 0) -> None:
        """Overwrite bytes of a partition."""
        with self._open_at(label, offset) as disk:
            disk.write(data)

    def wipe(self, label: str) -> None:
        """Fill a partition with zeros."""
        left = self.partition(label).bytes
        with self._open_at(label, 0) as disk:
            while left:
                left -= disk.write(bytes(min(left, _WIPE_CHUNK_BYTES)))

    def flip(self, label: str, offset: int) -> None:
        """Flip the lowest bit of one byte of a partition."""
        with self._open_at(label, offset) as disk:
            byte = disk.read(1)[0]
            disk.seek(-1, os.SEEK_CUR)
            disk.write(bytes([byte ^ 1]))

    def entries(self) -> tuple[str, ...]:
        """Return the sorted file names of the UKIs on the ESP."""
        listing = self.mtools("mdir", "-b", LINUX)
        return tuple(sorted(line.rpartition("/")[2] for line in listing.splitlines() if line))

    def rename(self, entry: str, new: str) -> None:
        """Rename a UKI on the ESP."""
        self.mtools("mren", f"{LINUX}/{entry}", f"{LINUX}/{new}")

    def mtools(self, name: str, *args: str, stdin: bytes = b"") -> str:
        """Run an mtools command on the ESP and return its output."""
        image_spec = f"{self.path}@@{self.partition('ESP').offset}"
        env = {**self.programs.env, "MTOOLS_SKIP_CHECK": "1"}
        argv = self.programs.argv("mtools", "-c", name, "-i", image_spec, *args)
        return run(argv, env=env, stdin=stdin).text

    @contextmanager
    def _open_at(self, label: str, offset: int) -> Iterator[IO[bytes]]:
        part = self.partition(label)
        if not 0 <= offset < part.bytes:
            raise ValueError(f"{offset} is outside of {label}")
        with self.path.open("r+b") as disk:
            disk.seek(part.offset + offset)
            yield disk


def sparse_copy(source: Path, target: Path) -> None:
    """Copy a sparse file, preserving its holes."""
    with source.open("rb") as reader, target.open("wb") as writer:
        end = reader.seek(0, os.SEEK_END)
        offset = 0
        while offset < end:
            try:
                offset = os.lseek(reader.fileno(), offset, os.SEEK_DATA)
            except OSError:
                break  # The rest of the file is a hole.
            stop = os.lseek(reader.fileno(), offset, os.SEEK_HOLE)
            while offset < stop:
                offset += os.copy_file_range(
                    reader.fileno(), writer.fileno(), stop - offset, offset, offset
                )
        writer.truncate(end)
