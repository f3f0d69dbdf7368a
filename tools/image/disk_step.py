"""Build step that assembles the bootable disk image from the UKI and the root slot.

Inputs: `uki`, `slot` and `bios` (the outputs of those steps), `kernel`, `layout.toml`,
`loader.conf` and `startup.nsh`. Parameters: `flavor` and `architecture`. Only x86-64 has `bios`.

Outputs: disk.raw.zst, image.json (partitions and digests), and copies of root.slot, slot.json,
strake.efi, uki.json, bzImage and the kernel's initrd, if it has one.

The UKI (unified kernel image) is strake.efi, and the *root slot* is the root partition's content.
The step needs no mount, no loop device and no root privileges.
"""

from __future__ import annotations

import json
import os
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from uuid import UUID

from services.lib.disk import gpt, partition_types
from services.lib.files import sha256
from services.lib.release import architectures
from services.lib.release.architectures import Architecture
from services.lib.secureboot import boot_files
from services.lib.text.sizes import mebibytes
from tools.image import flavor
from tools.image.boot import bios
from tools.image.disk import derive, layout, sparse
from tools.image.disk.filesystems import Target
from tools.image.errors import ImageError
from tools.sandbox import guest

BOOT_TRIES = 3
"""Boot attempts that a release has to be marked good before the boot loader falls back."""

FIRST_BOOT_DIRECTORIES = ("coreos", "flatcar")
"""ESP directories in which CoreOS and Flatcar guides create `first_boot`. preinit reads it."""

_COPIED_INPUTS = (
    ("slot", "root.slot"),
    ("slot", "slot.json"),
    ("uki", "strake.efi"),
    ("uki", "uki.json"),
    ("kernel", "bzImage"),
)
_ALIGN = layout.MIB // gpt.SECTOR
_ATTRIBUTES = {"root": gpt.READ_ONLY, "spare": gpt.READ_ONLY | gpt.NO_AUTO}
"""GPT attributes by partition content.

If a disk has several root partitions, disk image tools open the one whose label sorts last
(UAPI.2). That would be the empty spare slot, so the spare slot is marked no-auto, which makes tools
skip it. The filled slot is not marked no-auto, because some tools would then mistake STATE for the
root.
"""


def build(step: guest.Step) -> None:
    """Build the disk image and image.json."""
    step = flavor.with_plain_inputs(step)  # An input such as `metal-slot` is now called `slot`.
    disk_layout = layout.load(step.inputs["layout.toml"])
    uki = json.loads((step.inputs["uki"] / "uki.json").read_text())
    slot = json.loads((step.inputs["slot"] / "slot.json").read_text())
    if "slot_mib" in slot:  # The brand has set its own slot size.
        disk_layout = disk_layout.with_slot_size(slot["slot_mib"])
    table = partition_table(disk_layout, slot["partition_uuid"], flavor.architecture(step))
    disk = step.build / "disk.raw"
    guest.progress(f"partition a disk of {mebibytes(table.sectors * gpt.SECTOR)}")
    grub = step.inputs.get("bios")
    write_table(table, disk, (grub / "bios.img").read_bytes() if grub else b"")
    for spec, partition in zip(disk_layout.partitions, table.partitions, strict=True):
        target = Target(disk, partition, disk_layout.seed, step.epoch)
        if spec.content == "esp":
            target.make_fat(esp_files(step, uki["name"]), FIRST_BOOT_DIRECTORIES)
        elif spec.content == "root":
            write_partition(step.inputs["slot"] / "root.slot", disk, partition)
        elif spec.content == "ext4":
            target.make_ext4()
    guest.progress("compress the disk")
    with ThreadPoolExecutor() as pool:
        compression = pool.submit(sparse.compress, disk, step.out / "disk.raw.zst", step.jobs)
        for name, source in _COPIED_INPUTS:
            shutil.copyfile(step.inputs[name] / source, step.out / source)
        if (initrd := step.inputs["kernel"] / "initrd").exists():
            shutil.copyfile(initrd, step.out / "initrd")
        raw_digest = sparse.digest(disk)
        compression.result()
    metadata = describe(step.out, raw_digest, table, uki, slot)
    if "architecture" in uki:  # uki.json leaves it out for x86-64, and so does image.json.
        metadata["architecture"] = uki["architecture"]
    (step.out / "image.json").write_text(json.dumps(metadata, indent=1, sort_keys=True) + "\n")


def partition_table(
    disk_layout: layout.Layout, root_uuid: str, architecture: Architecture = architectures.DEFAULT
) -> gpt.Table:
    """Lay out the partitions consecutively, aligned to 1 MiB.

    The root partition gets `root_uuid`, which is derived from the dm-verity root hash.
    """
    first_sector = _ALIGN
    parts = []
    for spec in disk_layout.partitions:
        sectors = spec.bytes // gpt.SECTOR
        uuid = derive.uuid(disk_layout.seed, f"{spec.label} partition")
        if spec.content == "root":
            uuid = UUID(root_uuid)
        attributes = _ATTRIBUTES.get(spec.content, 0)
        last_sector = first_sector + sectors - 1
        # Each architecture has its own partition type for a root, and one layout serves them all.
        is_slot = spec.type in partition_types.ROOT.values()
        kind = partition_types.ROOT[architecture] if is_slot else spec.type
        parts.append(gpt.Partition(kind, uuid, first_sector, last_sector, spec.label, attributes))
        first_sector += sectors
    # The last MiB has the backup of the table. The BIOS loader is before the first usable sector.
    return gpt.Table(
        derive.uuid(disk_layout.seed, "disk"),
        sectors=first_sector + _ALIGN,
        partitions=tuple(parts),
        first_usable=bios.END_SECTOR,
    )


def write_table(table: gpt.Table, disk: Path, bios_loader: bytes = b"") -> None:
    """Create a sparse disk image that contains only the partition table and a BIOS loader."""
    start, end = gpt.encode(table)
    with disk.open("wb") as out:
        out.truncate(table.sectors * gpt.SECTOR)
        out.write(bios.installed(start, bios_loader) if bios_loader else start)
        out.seek(-len(end), os.SEEK_END)
        out.write(end)


def esp_files(step: guest.Step, name: str) -> dict[str, Path]:
    """Return the source of each file on the ESP. The UKI's name has a boot counter (UAPI.1)."""
    # startup.nsh names the loader of x86-64, BOOTX64.EFI. For arm64, that becomes BOOTAA64.EFI.
    script = step.build / "startup.nsh"
    default = architectures.DEFAULT.uefi.upper()
    own = flavor.architecture(step).uefi.upper()
    text = step.inputs["startup.nsh"].read_bytes()
    script.write_bytes(text.replace(f"BOOT{default}.".encode(), f"BOOT{own}.".encode()))
    files = {
        **boot_programs(step),
        f"EFI/Linux/{name}+{BOOT_TRIES}.efi": step.inputs["uki"] / "strake.efi",
        "loader/loader.conf": step.inputs["loader.conf"],
        "startup.nsh": script,
    }
    if "bios" in step.inputs:
        # GRUB records its boot attempts in this file, because it cannot rename a UKI to count them.
        attempts = step.build / "bios.env"
        attempts.write_bytes(bios.environment_block({}))
        files |= {"loader/bios.env": attempts, "loader/bios.img": step.inputs["bios"] / "bios.img"}
    return files


def boot_programs(step: guest.Step, *, always_shim: bool = False) -> dict[str, Path]:
    """Unpack the boot files of the step's UKI, and return their sources by path on the ESP.

    Every disk must boot on firmware that trusts nothing but the brand's key. So the firmware starts
    the shim only if the brand has signed the shim too, and otherwise starts systemd-boot directly.
    With `always_shim`, which is for the ISO, it starts the shim in either case.
    """
    with (step.inputs["uki"] / "strake.efi").open("rb") as uki:
        files = boot_files.of(uki)
    if files is None:
        raise ImageError(f"the UKI has no section {boot_files.SECTION}")
    places = boot_files.Places(flavor.architecture(step))
    contents = files.for_esp(places, with_shim=always_shim or files.signs_shim)
    sources = {path: step.build / path.replace("/", "-") for path in contents}
    for path, data in contents.items():
        sources[path].write_bytes(data)
    return sources


def write_partition(source: Path, disk: Path, partition: gpt.Partition) -> None:
    """Copy a file to the start of a partition."""
    with source.open("rb") as data, disk.open("r+b") as out:
        out.seek(partition.offset)
        left = source.stat().st_size
        position = 0
        while left:
            sent = os.sendfile(out.fileno(), data.fileno(), position, left)
            position += sent
            left -= sent


def describe(
    out: Path,
    raw: sparse.Digest,
    table: gpt.Table,
    uki: dict[str, object],
    slot: dict[str, object],
) -> dict[str, object]:
    """Return the content of image.json: the release, the partitions and the digests of outputs."""
    paths = sorted(out.iterdir())
    with ThreadPoolExecutor() as pool:
        files = {
            path.name: {"bytes": path.stat().st_size, "sha256": digest}
            for path, digest in zip(paths, pool.map(sha256, paths), strict=True)
        }
    return {
        "version": 1,
        "release": uki["release"],
        "kernel": uki["kernel"],
        "cmdline": uki["cmdline"],
        "test_key": uki["test_key"],
        "root_hash": slot["root_hash"],
        "slot": slot,
        "disk": {"bytes": raw.bytes, "chunks_sha256": raw.chunks, "chunk_bytes": sparse.CHUNK},
        "files": files,
        "partitions": [
            {
                "label": part.label,
                "type": str(part.type),
                "uuid": str(part.uuid),
                "offset": part.offset,
                "bytes": part.bytes,
            }
            for part in table.partitions
        ],
    }


if __name__ == "__main__":
    guest.main(build)
