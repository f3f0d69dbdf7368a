"""Reproducible creation of file systems directly inside a disk image, without root."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path

from services.lib.disk.gpt import SECTOR, Partition
from services.lib.proc import run
from tools.image.disk import derive

_JOURNAL_MIB = 32
_ENV = {"MTOOLS_SKIP_CHECK": "1", "MTOOLSRC": "/dev/null"}


@dataclass(frozen=True, slots=True)
class Target:
    """A partition of a disk image in which to create a file system."""

    disk: Path
    partition: Partition
    seed: str
    epoch: int

    @property
    def _epoch_env(self) -> dict[str, str]:
        return {"SOURCE_DATE_EPOCH": str(self.epoch)}

    def make_fat(self, files: Mapping[str, Path], folders: Iterable[str] = ()) -> None:
        """Create a FAT32 file system with `files` (sources by path) and empty `folders`."""
        part = self.partition
        run(
            [
                "mkfs.vfat",
                "--invariant",
                "-F32",
                "-s8",  # sectors per cluster
                f"-n{part.label}",
                f"-i{derive.serial(self.seed, part.label)}",
                f"-h{part.first}",  # "hidden" sectors, which precede the partition
                f"--offset={part.first}",
                self.disk,
                str(part.bytes // 1024),  # the size in KiB
            ],
            env=self._epoch_env,
        )
        image_at_offset = f"{self.disk}@@{part.first * SECTOR}"  # the syntax of mtools
        env = {**_ENV, **self._epoch_env}
        parents = {str(folder) for path in files for folder in Path(path).parents} - {"."}
        directories = sorted({*parents, *folders})
        run(["mmd", "-i", image_at_offset, *(f"::/{folder}" for folder in directories)], env=env)
        for path in sorted(files):
            run(["mcopy", "-i", image_at_offset, files[path], f"::/{path}"], env=env)

    def make_ext4(self) -> None:
        """Create an empty ext4 file system with 4 KiB blocks, so that it can grow a
        thousandfold.
        """
        part = self.partition
        name = self.partition.label
        # A partition on which the usual journal would take an eighth or more gets a small one.
        is_large = part.bytes > 8 * (_JOURNAL_MIB << 20)
        journal_mib = _JOURNAL_MIB if is_large else 4
        options = ",".join(
            (
                f"offset={part.offset}",
                f"hash_seed={derive.uuid(self.seed, f'{name} hash seed')}",
                "lazy_itable_init=1",
                "lazy_journal_init=1",
                "nodiscard",
                "root_owner=0:0",
            )
        )
        run(
            [
                "mkfs.ext4",
                "-q",
                "-F",
                "-b4096",
                "-i16384",  # bytes per inode
                "-I256",  # the size of an inode
                "-m0",  # no blocks are reserved for root
                f"-Jsize={journal_mib}",
                f"-L{name}",
                f"-U{derive.uuid(self.seed, f'{name} file system')}",
                f"-E{options}",
                self.disk,
                str(part.bytes // 4096),
            ],
            env=self._epoch_env,
        )
