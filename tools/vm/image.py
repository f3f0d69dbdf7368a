"""Locate the files of a built image and prepare its disk for a VM.

An image is a directory with `disk.raw.zst`, as written by `./pants package os/image:strake`. A
direct kernel boot also needs `bzImage`, and the kernel command line in `uki.json`. The
architecture is in `image.json`.
"""

import json
import os
from dataclasses import dataclass
from pathlib import Path

from services.lib.files import sha256
from services.lib.release import architectures
from services.lib.release.architectures import Architecture
from services.lib.runtime import locks
from services.lib.text.sizes import mebibytes
from tools.vm.errors import VmError
from tools.vm.programs import Programs
from tools.vm.spec import DirectBoot, Disk

_BUILD_HINT = "build the image"
_BUILD_COMMAND = "./strake build os/image:strake"
_CACHED_DISKS = 4
MIB = 1 << 20


@dataclass(frozen=True, slots=True)
class Image:
    """The files of a built image. An optional file that is missing is None."""

    disk: Path
    kernel: Path | None
    uki: Path | None
    slot: Path | None
    cmdline: str
    architecture: Architecture = architectures.DEFAULT
    brand: str = ""
    """The brand's ID, or "" if it is not known."""

    @classmethod
    def load(cls, directory: Path) -> Image:
        """Find the image's files in a directory.

        Raises:
            VmError: the directory has no disk image.
        """
        disk = _optional_file(directory, "disk.raw.zst") or _optional_file(directory, "disk.raw")
        if disk is None:
            raise VmError(f"no disk.raw.zst in {directory}", _BUILD_HINT, command=_BUILD_COMMAND)
        description = _optional_file(directory, "uki.json")
        return cls(
            disk=disk,
            kernel=_optional_file(directory, "bzImage"),
            uki=_optional_file(directory, "strake.efi"),
            slot=_optional_file(directory, "root.slot"),
            cmdline=_cmdline(description) if description else "",
            architecture=_architecture(directory / "image.json"),
            brand=_brand(description) if description else "",
        )

    def direct(self) -> DirectBoot:
        """Return the settings for a direct kernel boot, without firmware.

        Raises:
            VmError: the kernel or its command line is missing.
        """
        if self.kernel is None or not self.cmdline:
            raise VmError(
                f"no bzImage and uki.json next to {self.disk}", _BUILD_HINT, command=_BUILD_COMMAND
            )
        return DirectBoot(self.kernel, self.cmdline, _optional_file(self.kernel.parent, "initrd"))


def raw_disk(image: Image, cache: Path, programs: Programs) -> Path:
    """Return the image's raw disk, decompressing it into `cache` as a sparse file if needed.

    The file is shared and must not be modified.

    Raises:
        VmError: decompression failed.
    """
    if image.disk.suffix != ".zst":
        return image.disk
    digest = sha256(image.disk)
    target = cache / f"{digest[:32]}.raw"
    cache.mkdir(parents=True, exist_ok=True)
    with locks.held(cache / "lock", create=0o666):
        if target.exists():
            os.utime(target)
            return target
        temporary = target.with_suffix(".new")
        temporary.unlink(missing_ok=True)
        try:
            programs.run("zstd", "-q", "-d", "--sparse", image.disk, "-o", temporary)
        except VmError:
            temporary.unlink(missing_ok=True)
            raise
        temporary.chmod(0o444)
        temporary.replace(target)
        _prune(cache)
    return target


def overlay(base: Path, target: Path, programs: Programs, size: int | None = None) -> Disk:
    """Create a qcow2 copy-on-write overlay of `base`. `size`, in bytes, enlarges the disk.

    Raises:
        VmError: `size` is smaller than the base.
    """
    if size is not None and size < base.stat().st_size:
        raise VmError(
            f"a disk of {mebibytes(size)} is smaller than its image",
            f"use {mebibytes(base.stat().st_size)} or more",
        )
    target.unlink(missing_ok=True)
    args = ("create", "-q", "-f", "qcow2", "-b", base.resolve(), "-F", "raw", target)
    programs.run("qemu-img", *args, *([str(size)] if size else []))
    return Disk(target)


def _optional_file(directory: Path, name: str) -> Path | None:
    path = directory / name
    return path if path.is_file() else None


def _cmdline(path: Path) -> str:
    try:
        return str(json.loads(path.read_text(encoding="utf-8"))["cmdline"]).strip()
    except (ValueError, KeyError, TypeError) as error:
        raise VmError(
            f"{path} has no kernel command line", _BUILD_HINT, command=_BUILD_COMMAND
        ) from error


def _brand(path: Path) -> str:
    """Return the brand's ID, which begins the UKI's name in uki.json: `BRAND_VERSION`."""
    name = json.loads(path.read_text(encoding="utf-8")).get("name", "")
    return str(name).rpartition("_")[0]


def _architecture(path: Path) -> Architecture:
    """Return the architecture in image.json. An image that names none is for x86-64."""
    if not path.is_file():
        return architectures.DEFAULT
    try:
        name = json.loads(path.read_bytes()).get("architecture", architectures.DEFAULT.name)
    except (ValueError, AttributeError) as error:
        raise VmError(f"{path} is damaged", _BUILD_HINT, command=_BUILD_COMMAND) from error
    if (found := architectures.find(str(name))) is None:
        known = " and ".join(architectures.NAMES)
        raise VmError(f"{path} is for {name}, but only images for {known} can be booted")
    return found


def _prune(cache: Path) -> None:
    """Delete the cached disks that were used longest ago, so that `_CACHED_DISKS` remain.

    A VM that is kept between runs has a qcow2 overlay, which needs its cached disk to stay. The
    module `kept` marks such a cached disk with a second hard link. A disk with that mark is not
    deleted, and does not count towards the limit.
    """
    unheld = (path for path in cache.glob("*.raw") if path.stat().st_nlink == 1)
    newest = sorted(unheld, key=lambda path: path.stat().st_mtime, reverse=True)
    for old in newest[_CACHED_DISKS:]:
        old.unlink()
