"""The disks that a machine keeps between runs, and the move of their data to another image.

    disk-IMAGE.qcow2        what the machine has written, over the image's raw disk in the cache
    disk-IMAGE.SYSTEM.raw   a hard link to that raw disk, so that the cache does not drop it

IMAGE is the start of the image's hash. SYSTEM names the brand and the architecture. Data moves only
between images with the same SYSTEM.

A disk has the ESP and the root slots first, up to ROOT-B. The partitions after ROOT-B, such as
STATE, have the machine's data.
"""

import json
import os
import tempfile
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from services.lib import files
from services.lib.disk import gpt
from tools.vm.errors import VmError
from tools.vm.image import MIB, overlay
from tools.vm.programs import Programs
from tools.vm.state import IMAGES

_ESP = "ESP"
_LAST_SLOT = "ROOT-B"
_BOOT_CODE_BYTES = 446


def path(directory: Path, raw: Path) -> Path:
    """Return the path of the machine's disk for an image's raw disk."""
    return directory / f"disk-{raw.stem[:16]}.qcow2"


def hold(disk: Path, raw: Path, system: str) -> None:
    """Keep the raw disk in the cache for as long as `disk` exists.

    Nothing is done if `system` is "", because the image's brand is unknown, or if the raw disk is
    not in the cache.
    """
    if system and raw.parent.name == IMAGES:
        with suppress(OSError):  # It is held already, or the file system has no hard links.
            disk.with_suffix(f".{system}.raw").hardlink_to(raw)


def latest(directory: Path, system: str) -> Path | None:
    """Return the disk of a system that was used last."""
    links = directory.glob(f"disk-*.{system}.raw")
    disks = (directory / f"{link.name.partition('.')[0]}.qcow2" for link in links)
    found = [disk for disk in disks if disk.exists()]
    return max(found, key=os.path.getmtime) if found else None


def discard(disk: Path) -> None:
    """Delete a disk, and release its raw disk."""
    for file in (disk, *disk.parent.glob(f"{disk.stem}.*.raw")):
        file.unlink(missing_ok=True)


def carry_over(old: Path, raw: Path, target: Path, programs: Programs) -> None:
    """Create the disk `target`, which has the new image `raw` and the data of the disk `old`.

    The root slots and the boot files come from `raw`. The data partitions and the other files on
    the ESP come from `old`, which is not changed.

    Raises:
        VmError: a disk cannot be read or written.
    """
    old_size = json.loads(programs.run("qemu-img", "info", "--output=json", old).text)[
        "virtual-size"
    ]
    with tempfile.TemporaryDirectory(dir=target.parent, prefix="moving-") as scratch:
        work = Path(scratch)
        draft = Path(scratch, "disk.qcow2")
        # The first MiB of each disk has its partition table.
        _export(programs, old, 0, MIB, work / "start")
        try:
            old_table = gpt.decode((work / "start").read_bytes(), old_size // gpt.SECTOR)
            with raw.open("rb") as image:
                start = image.read(MIB)
            new_table = gpt.decode(start, raw.stat().st_size // gpt.SECTOR)
            table, old_data_at, new_data_at = merged(old_table, new_table)
        except (gpt.GptError, LookupError) as error:
            hint = "boot without --keep for a new disk"
            raise VmError(f"cannot keep the data of {old}: {error}", hint) from error
        # Copy the data partitions behind the new image's slots, and write the merged table.
        overlay(raw, draft, programs, table.sectors * gpt.SECTOR)
        data_size = old_size - old_data_at
        _copy(
            programs, _window(old, old_data_at, data_size), _window(draft, new_data_at, data_size)
        )
        head, tail = gpt.encode(table)
        # Keep the new image's boot code for a BIOS.
        for at, data in (
            (0, start[:_BOOT_CODE_BYTES] + head[_BOOT_CODE_BYTES:]),
            (table.sectors * gpt.SECTOR - len(tail), tail),
        ):
            (work / "part").write_bytes(data)
            _import(programs, work / "part", draft, at)
        # Keep the old ESP, but with the new image's boot files.
        old_esp = _labelled(old_table, _ESP)
        new_esp = _labelled(new_table, _ESP)
        _export(programs, old, old_esp.offset, old_esp.bytes, work / "esp")
        _replace_boot_files(programs, work / "esp", f"{raw}@@{new_esp.offset}", work / "files")
        _import(programs, work / "esp", draft, new_esp.offset)
        draft.replace(target)
    files.sync_directory(target.parent)


def merged(old: gpt.Table, new: gpt.Table) -> tuple[gpt.Table, int, int]:
    """Return a table with the ESP and the slots of `new`, followed by the data partitions of `old`.

    Also return the byte offsets at which the data partitions begin, on the old disk and on the new
    one. They differ if the size of the slots has changed. Raises LookupError if a table lacks the
    ESP or ROOT-B, or if the two ESPs differ in size.
    """
    if _labelled(old, _ESP).bytes != _labelled(new, _ESP).bytes:
        raise LookupError("the size of the ESP has changed")
    old_data_sector = _labelled(old, _LAST_SLOT).last + 1
    new_data_sector = _labelled(new, _LAST_SLOT).last + 1
    shift = new_data_sector - old_data_sector
    system = [part for part in new.partitions if part.last < new_data_sector]
    data = [
        replace(part, first=part.first + shift, last=part.last + shift)
        for part in old.partitions
        if part.first >= old_data_sector
    ]
    sectors = max(new.sectors, old.sectors + shift)
    table = replace(new, sectors=sectors, partitions=(*system, *data))
    return table, old_data_sector * gpt.SECTOR, new_data_sector * gpt.SECTOR


def _labelled(table: gpt.Table, label: str) -> gpt.Partition:
    for part in table.partitions:
        if part.label == label:
            return part
    raise LookupError(f"there is no partition {label}")


def _replace_boot_files(programs: Programs, esp: Path, image: str, scratch: Path) -> None:
    """Give an ESP the loaders and the UKI of an image. The owner's files stay, such as add-ons.

    `image` names the image's ESP in the syntax of mtools, `FILE@@OFFSET`.
    """
    scratch.mkdir()
    programs.run("mcopy", "-s", "-i", image, "::/EFI", "::/loader", scratch)
    programs.run("mdeltree", "-i", esp, "::/EFI/Linux")
    programs.run("mcopy", "-s", "-o", "-i", esp, scratch / "EFI", scratch / "loader", "::/")


def _window(disk: Path, offset: int, size: int) -> str:
    """Return QEMU's name for a part of a qcow2 disk."""
    file = {"driver": "qcow2", "file": {"driver": "file", "filename": str(disk)}}
    return "json:" + json.dumps({"driver": "raw", "offset": offset, "size": size, "file": file})


def _export(programs: Programs, disk: Path, offset: int, size: int, file: Path) -> None:
    programs.run("qemu-img", "convert", "-O", "raw", _window(disk, offset, size), file)


def _import(programs: Programs, file: Path, disk: Path, offset: int) -> None:
    _copy(programs, str(file), _window(disk, offset, file.stat().st_size))


def _copy(programs: Programs, source: str, target: str) -> None:
    programs.run(
        "qemu-img", "convert", "-n", "-t", "writeback", "-f", "raw", "-O", "raw", source, target
    )
