"""Further disks: partitions by sfdisk, file systems by their own programs."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from services.config.apply.machine import Machine, Volume
from services.config.apply.steps import EnsureFilesystem, MakeDirectory, Run, Step
from services.config.desired import Desired, Disk, Filesystem, Partition

_LINUX = "0FC63DAF-8483-4772-8E79-3D69D8477DE4"
_MIB = 1 << 20


@dataclass(frozen=True, slots=True)
class Prepared:
    """Steps before files are written, and after."""

    before: tuple[Step, ...] = ()
    after: tuple[Step, ...] = ()


def plan(desired: Desired, machine: Machine, refusals: list[str]) -> Prepared:
    """Partitions and file systems; one with a path is mounted there while files are written."""
    before: list[Step] = []
    after: list[Step] = []
    for disk in desired.disks:
        found = machine.volume(disk.device)
        if found is None:
            refusals.append(f"{disk.device} is no disk of this machine")
        elif found.system:
            refusals.append(f"{disk.device} holds this system: its partitions are the image's")
        else:
            before += _partitions(disk, found, refusals)
    if refusals:
        return Prepared()  # partitions of a missing disk would be waited for
    repartitioned = bool(before)
    for wanted in desired.filesystems:
        if repartitioned and any(_is_on(wanted.device, disk) for disk in desired.disks):
            before.append(EnsureFilesystem(wanted))
        else:
            before += format_steps(wanted, machine.volume(wanted.device), refusals)
    for wanted in sorted(desired.filesystems, key=lambda one: one.path):
        if wanted.path and wanted.kind != "swap":
            options = ("--options", ",".join(wanted.mount_options)) if wanted.mount_options else ()
            mount, umount = ("mount", *options, wanted.device, wanted.path), ("umount", wanted.path)
            before += (MakeDirectory(wanted.path), Run(mount, undo=umount))
            after.insert(0, Run(umount, undo=mount))
    return Prepared(tuple(before), tuple(after))


def _is_on(device: str, disk: Disk) -> bool:
    """Partitions appear under the disk's name, or under their label or GUID."""
    names = {name for part in disk.partitions for name in (part.label, part.guid.lower())}
    return device.startswith(disk.device) or device.rpartition("/")[2] in names


def _partitions(disk: Disk, found: Volume, refusals: list[str]) -> Iterator[Step]:
    """Only the table changes: a partition that comes back in its place still has its data."""
    sfdisk = ("sfdisk", "--quiet", "--lock", "--wipe-partitions", "never")
    present = {} if disk.wipe else {_number(one): one for one in found.partitions}
    steps: list[Step] = []
    create: list[str] = []
    for part in disk.partitions:
        number = _same(part, present)
        if number is None:
            create += [_line(part)] if part.exists else []
            continue
        differences = _differences(part, present[number], found.sector_size)
        if part.exists and part.resize and part.size is not None and differences <= {"size"}:
            size = f"{part.size}MiB" if part.size else "+"
            steps.append(Run((*sfdisk, "-N", str(number), disk.device), text=f",{size}\n"))
        elif part.exists and not differences:
            continue
        elif part.replace:
            steps.append(Run((*sfdisk, "--delete", disk.device, str(number))))
            create += [_line(part)] if part.exists else []
        else:
            cure = "`wipe_partition_entry` replaces it"
            refusals.append(f"{disk.device} has another partition {number}; {cure}")
    if disk.wipe or (create and not found.table):
        script = "label: gpt\n" + "".join(create)
        steps.append(Run((*sfdisk, "--wipe", "always", disk.device), text=script))
    elif create:
        steps.append(Run((*sfdisk, "--append", disk.device), text="".join(create)))
    if steps:
        yield from (*steps, Run(("udevadm", "settle"), vital=False))


def _number(partition: dict[str, object]) -> int:
    """From its device's name: sda3, nvme0n1p3."""
    digits = ""
    for letter in reversed(str(partition.get("node", ""))):
        if not letter.isdigit():
            break
        digits = letter + digits
    return int(digits or 0)


def _same(part: Partition, present: dict[int, dict[str, object]]) -> int | None:
    """The number of the partition that is meant: by number, else by label."""
    if part.number:
        return part.number if part.number in present else None
    return next(
        (n for n, one in present.items() if part.label and one.get("name") == part.label), None
    )


def _differences(part: Partition, there: dict[str, object], sector_size: int) -> set[str]:
    """The fields of sfdisk in which a partition is not as wanted."""
    wanted = {
        "name": part.label,
        "start": (part.start or 0) * _MIB // sector_size,
        "size": (part.size or 0) * _MIB // sector_size,
        "type": part.kind.upper(),
        "uuid": part.guid.upper(),
    }
    return {name for name, value in wanted.items() if value and value != there.get(name)}


def _line(part: Partition) -> str:
    """A partition as sfdisk reads it."""
    fields = [f"type={part.kind or _LINUX}"]
    if part.start:
        fields.append(f"start={part.start}MiB")
    if part.size:
        fields.append(f"size={part.size}MiB")
    if part.label:
        fields.append(f'name="{part.label}"')
    if part.guid:
        fields.append(f"uuid={part.guid}")
    return (f"{part.number}: " if part.number else "") + ", ".join(fields) + "\n"


def format_steps(wanted: Filesystem, found: Volume | None, refusals: list[str]) -> Iterator[Run]:
    """The command that makes a file system, unless it is there or other data would be lost."""
    if found is None or found.system:
        why = "belongs to this system" if found else "is no disk or partition of this machine"
        refusals.append(f"{wanted.device} {why}")
        return
    same = (
        found.kind == wanted.kind
        and wanted.label in (None, found.label)
        and wanted.uuid in (None, found.uuid)
    )
    if same and not wanted.wipe:
        return
    if found.kind and not wanted.wipe:
        refusals.append(
            f"{wanted.device} holds {found.kind} {found.label!r}; `wipe_filesystem` replaces it"
        )
        return
    program, label, uuid, more = {
        "ext4": ("mkfs.ext4", "-L", "-U", ("-q", "-F")),
        "vfat": ("mkfs.vfat", "-n", "-i", ()),
        "swap": ("mkswap", "-L", "-U", ("--quiet", "--force")),
    }[wanted.kind]
    argv = [program, *more, *wanted.options]
    if wanted.label:
        argv += [label, wanted.label]
    if wanted.uuid:
        argv += [uuid, wanted.uuid.replace("-", "") if wanted.kind == "vfat" else wanted.uuid]
    yield Run((*argv, wanted.device))
