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
                "-s8",
                f"-n{part.label}",
                f"-i{derive.serial(self.seed, part.label)}",
                f"-h{part.first}",
                f"--offset={part.first}",
                self.disk,
                str(part.bytes // 1024),
            ],
            env=self._epoch_env,
        )
        at = f"{self.disk}@@{part.first * SECTOR}"
        env = {**_ENV, **self._epoch_env}
        parents = {str(folder) for path in files for folder in Path(path).parents} - {"."}
        directories = sorted({*parents, *folders})
        run(["mmd", "-i", at, *(f"::/{folder}" for folder in directories)], env=env)
        for path in sorted(files):
            run(["mcopy", "-i", at, files[path], f"::/{path}"], env=env)

    def make_ext4(self) -> None:
        """Create an empty ext4 file system with 4 KiB blocks, so that it can grow a
        thousandfold.
        """
        part = self.partition
        name = self.partition.label
        journal = _JOURNAL_MIB if part.bytes > 8 * _JOURNAL_MIB << 20 else 4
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
                "-i16384",
                "-I256",
                "-m0",
                f"-Jsize={journal}",
                f"-L{name}",
                f"-U{derive.uuid(self.seed, f'{name} file system')}",
                f"-E{options}",
                self.disk,
                str(part.bytes // 4096),
            ],
            env=self._epoch_env,
        )
