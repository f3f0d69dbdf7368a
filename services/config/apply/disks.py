"""Plans the partitioning (sfdisk), RAID arrays, encryption and formatting of disks."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace

from services.config.apply import arrays, mirrored_disk, separate_var, system_disk
from services.config.apply.steps import (
    ConfigureState,
    EnsureArray,
    EnsureFilesystem,
    EnsureVolume,
    MakeDirectory,
    Run,
    Step,
)
from services.config.desired import DesiredState, Disk, Filesystem, Luks, Partition
from services.config.encryption import volumes
from services.config.machine import STATE_NUMBER, MachineView, Volume

_LINUX = "0FC63DAF-8483-4772-8E79-3D69D8477DE4"
_MIB = 1 << 20
_SFDISK = ("sfdisk", "--quiet", "--lock", "--wipe-partitions", "never")
_SETTLE = Run(("udevadm", "settle"), critical=False)
_GROW_STATE = Run(("/usr/lib/systemd/systemd-growfs", "/state"))


@dataclass(frozen=True, slots=True)
class DiskPlan:
    """The disk steps to run before and after files are written."""

    before: tuple[Step, ...] = ()
    after: tuple[Step, ...] = ()


def plan(desired: DesiredState, machine: MachineView, refusals: list[str]) -> DiskPlan:
    """Plan partitions, RAID arrays, encrypted volumes and filesystems.

    A filesystem that has a path is mounted there while files are written.
    """
    separate_var.check(desired, machine, refusals)
    before = _partition_disks(desired, machine, refusals)
    if refusals:
        return DiskPlan()  # do not wait for the partitions of a missing disk
    # `_GROW_STATE` only grows a file system, so by itself it changes no partition.
    changes_partitions = any(step != _GROW_STATE for step in before)
    repartitioned = desired.disks if changes_partitions else ()
    before += _arrays(desired, machine, repartitioned, refusals)
    # A device that an earlier step creates cannot be examined yet; its own step does that.
    created_paths = {path for array in desired.arrays for path in array.paths}

    def is_new(device: str) -> bool:
        return device in created_paths or any(is_on(device, disk) for disk in repartitioned)

    before += mirrored_disk.steps(desired)
    if desired.state_volume:
        before.insert(0, ConfigureState(desired.state_volume))
    for luks in desired.volumes:
        reason = "" if is_new(luks.device) else volumes.obstacle(luks, machine.volume(luks.device))
        if reason:
            refusals.append(reason)
        before.append(EnsureVolume(luks))
    created_paths.update(path for luks in desired.volumes for path in Luks.paths(luks.name))
    for filesystem in desired.filesystems:
        device = filesystem.device
        if is_new(device):
            before.append(EnsureFilesystem(filesystem))
        else:
            before += format_steps(filesystem, machine.volume(device), refusals)
    mounts = _temporary_mounts(desired)
    return DiskPlan((*before, *mounts.before), mounts.after)


def _partition_disks(
    desired: DesiredState, machine: MachineView, refusals: list[str]
) -> list[Step]:
    planned: list[Step] = []
    for disk in desired.disks:
        volume = machine.volume(disk.device)
        if volume is None:
            refusals.append(f"{disk.device} does not exist on this machine")
        elif volume.system:
            planned += _system_partitions(disk, volume, refusals)
        elif steps := list(partition_steps(disk, volume, refusals)):
            if disk.wipe or desired.arrays:
                planned.append(arrays.release(disk.device))
            planned += steps
    return planned


def _temporary_mounts(desired: DesiredState) -> DiskPlan:
    """Plan to mount the filesystems that have a path, parents first, and to unmount them again."""
    before: list[Step] = []
    after: list[Step] = []
    for filesystem in sorted(desired.filesystems, key=lambda entry: entry.path):
        if filesystem.path in ("", separate_var.PATH) or filesystem.kind in ("none", "swap"):
            continue
        options = (
            ("--options", ",".join(filesystem.mount_options)) if filesystem.mount_options else ()
        )
        mount = ("mount", *options, filesystem.device, filesystem.path)
        umount = ("umount", filesystem.path)
        before += (MakeDirectory(filesystem.path), Run(mount, undo=umount))
        after.insert(0, Run(umount, undo=mount))
    return DiskPlan(tuple(before), tuple(after))


def _arrays(
    desired: DesiredState,
    machine: MachineView,
    repartitioned: tuple[Disk, ...],
    refusals: list[str],
) -> Iterator[EnsureArray]:
    """Yield a step for each array. Devices that exist already are checked before any change."""
    array_paths = {path for array in desired.arrays for path in array.paths}
    for array in desired.arrays:
        # For each member, this has its disk if that is repartitioned first, and otherwise None.
        disks = [
            next((disk for disk in repartitioned if is_on(device, disk)), None)
            for device in array.devices
        ]
        # Members can be examined now unless one is on such a disk or is itself a new array.
        if not any(disks) and array_paths.isdisjoint(array.devices):
            members = [machine.volume(device) for device in array.devices]
            arrays.commands(array, members, refusals, overwrite=False)  # only for its refusals
        yield EnsureArray(array, overwrite=all(disk and disk.wipe for disk in disks))


def is_on(device: str, disk: Disk) -> bool:
    """Return whether `device` is on `disk`, judging by its name, partition label or GUID."""
    names = {name for part in disk.partitions for name in (part.label, part.guid.lower())}
    return device.startswith(disk.device) or device.rpartition("/")[2] in names


def _system_partitions(disk: Disk, volume: Volume, refusals: list[str]) -> list[Step]:
    """Return the commands for the system disk. It is in use, so partx updates the kernel."""
    state_mib, added = system_disk.divide(disk, volume, refusals)
    sfdisk = (*_SFDISK, "--no-reread", "--no-tell-kernel")
    steps: list[Step] = []
    if state_mib:
        resize = (*sfdisk, "-N", str(STATE_NUMBER), disk.device)
        steps.append(Run(resize, stdin=f",{state_mib}MiB\n"))
    steps += partition_steps(
        added, replace(volume, partitions=volume.partitions[STATE_NUMBER:]), refusals, sfdisk
    )
    if steps:
        # partx deletes and re-adds unused partitions, which lose the labels that udev needs.
        steps += (Run(("partx", "--update", f"--nr={STATE_NUMBER}:", disk.device)), _SETTLE)
    if steps or added.partitions:  # the first attempt may have ended before this step
        steps.append(_GROW_STATE)
    return steps


def partition_steps(
    disk: Disk, volume: Volume, refusals: list[str], sfdisk: tuple[str, ...] = _SFDISK
) -> Iterator[Step]:
    """Yield the sfdisk commands for a disk.

    Only the partition table changes, so a partition that is recreated at the same offset keeps its
    data.
    """
    steps, create = _partition_changes(disk, volume, refusals, sfdisk)
    if create and volume.kind and not (volume.table or disk.wipe):
        hint = "set `wipe_table` to replace it with partitions"
        refusals.append(f"{disk.device} contains {volume.kind} {volume.label!r}; {hint}")
    elif disk.wipe or (create and not volume.table):
        script = "label: gpt\n" + "".join(create)
        steps.append(Run((*sfdisk, "--wipe", "always", disk.device), stdin=script))
    elif create:
        steps.append(Run((*sfdisk, "--append", disk.device), stdin="".join(create)))
    if steps:
        yield from (*steps, _SETTLE)


def _partition_changes(
    disk: Disk, volume: Volume, refusals: list[str], sfdisk: tuple[str, ...]
) -> tuple[list[Step], list[str]]:
    """Return the steps that resize or delete partitions, and sfdisk's lines for the new ones."""
    present = {} if disk.wipe else {_partition_number(entry): entry for entry in volume.partitions}
    steps: list[Step] = []
    create: list[str] = []
    for part in disk.partitions:
        number = _find_existing(part, present)
        if number is None:
            create += [_sfdisk_line(part)] if part.exists else []
            continue
        differences = _differences(part, present[number], volume.sector_size)
        if part.exists and part.resize and part.size is not None and differences <= {"size"}:
            # sfdisk reads `START,SIZE`. An empty start stays as it is, and `+` is all free space.
            size = f"{part.size}MiB" if part.size else "+"
            steps.append(Run((*sfdisk, "-N", str(number), disk.device), stdin=f",{size}\n"))
        elif part.exists and not differences:
            continue
        elif part.replace:
            steps.append(Run((*sfdisk, "--delete", disk.device, str(number))))
            create += [_sfdisk_line(part)] if part.exists else []
        else:
            hint = "set `wipe_partition_entry` to replace it"
            refusals.append(f"partition {number} of {disk.device} does not match; {hint}")
    return steps, create


def replaced(disk: Disk, volume: Volume) -> Iterator[tuple[int, str]]:
    """Yield the number and the label of each partition that `wipe_partition_entry` deletes."""
    present = {_partition_number(entry): entry for entry in volume.partitions}
    for part in disk.partitions:
        # A partition is deleted exactly if it would be refused without that permission.
        refusals: list[str] = []
        alone = Disk(disk.device, False, (replace(part, replace=False),))
        list(partition_steps(alone, volume, refusals))
        if part.replace and refusals and (number := _find_existing(part, present)):
            yield number, str(present[number].get("name", ""))


def _partition_number(partition: dict[str, object]) -> int:
    """Return the partition number from a device name such as sda3 or nvme0n1p3."""
    digits = ""
    for letter in reversed(str(partition.get("node", ""))):
        if not letter.isdigit():
            break
        digits = letter + digits
    return int(digits or 0)


def _find_existing(part: Partition, present: dict[int, dict[str, object]]) -> int | None:
    """Return the number of the existing partition that matches by number, or else by label."""
    if part.number:
        return part.number if part.number in present else None
    return next(
        (n for n, entry in present.items() if part.label and entry.get("name") == part.label), None
    )


def _differences(part: Partition, existing: dict[str, object], sector_size: int) -> set[str]:
    """Return the sfdisk fields in which an existing partition differs from the config."""
    expected = {
        "name": part.label,
        "start": (part.start or 0) * _MIB // sector_size,
        "size": (part.size or 0) * _MIB // sector_size,
        "type": part.type_guid.upper(),
        "uuid": part.guid.upper(),
    }
    return {name for name, value in expected.items() if value and value != existing.get(name)}


def _sfdisk_line(part: Partition) -> str:
    """Format a partition as a line of an sfdisk script."""
    fields = [f"type={part.type_guid or _LINUX}"]
    if part.start:
        fields.append(f"start={part.start}MiB")
    if part.size:
        fields.append(f"size={part.size}MiB")
    if part.label:
        fields.append(f'name="{part.label}"')
    if part.guid:
        fields.append(f"uuid={part.guid}")
    return (f"{part.number}: " if part.number else "") + ", ".join(fields) + "\n"


def format_steps(
    filesystem: Filesystem, volume: Volume | None, refusals: list[str]
) -> Iterator[Run]:
    """Yield the mkfs command, unless the filesystem exists or other data would be lost."""
    if volume is None or volume.system:
        reason = "is on the system disk" if volume else "does not exist on this machine"
        refusals.append(f"{filesystem.device} {reason}")
        return
    if filesystem.wipe:
        yield arrays.release(filesystem.device)
        yield Run(("wipefs", "--all", "--quiet", filesystem.device))
    elif volume.kind == filesystem.kind and not _mismatch(filesystem, volume):
        return
    elif volume.kind or (volume.partitions and filesystem.kind != "none"):
        refusals.append(_occupied(filesystem, volume))
        return
    if filesystem.kind != "none":
        yield _mkfs(filesystem)


def _occupied(filesystem: Filesystem, volume: Volume) -> str:
    """Return the refusal for a device that has other data."""
    found = f"{volume.kind} {volume.label!r}" if volume.kind else "partitions"
    advice = "set `wipe_filesystem` to replace it"
    if volume.kind == filesystem.kind:
        found += f", {_mismatch(filesystem, volume)}"
        advice = "correct the config to keep its data, or set `wipe_filesystem` to erase it"
    return f"{filesystem.device} contains {found}; {advice}"


def _mkfs(filesystem: Filesystem) -> Run:
    program, label_option, uuid_option, flags = {
        "ext4": ("mkfs.ext4", "-L", "-U", ("-q", "-F")),
        "btrfs": ("mkfs.btrfs", "-L", "-U", ("--quiet", "--force")),
        "xfs": ("mkfs.xfs", "-L", "-m", ("-q", "-f")),
        "vfat": ("mkfs.vfat", "-n", "-i", ()),
        "swap": ("mkswap", "-L", "-U", ("--quiet", "--force")),
    }[filesystem.kind]
    argv = [program, *flags, *filesystem.options]
    if filesystem.label:
        argv += [label_option, filesystem.label]
    if filesystem.uuid:
        prefix = "uuid=" if filesystem.kind == "xfs" else ""
        argv += [uuid_option, prefix + _canonical_uuid(filesystem.kind, filesystem.uuid)]
    return Run((*argv, filesystem.device))


def _mismatch(filesystem: Filesystem, volume: Volume) -> str:
    """Return how a filesystem of the right type differs from the config, or ""."""
    if filesystem.label not in (None, volume.label):
        return f"but the config has the label {filesystem.label!r}"
    wanted = _canonical_uuid(volume.kind, filesystem.uuid or volume.uuid)
    if wanted != _canonical_uuid(volume.kind, volume.uuid):
        return f"whose UUID is {volume.uuid} and not {filesystem.uuid}"
    return ""


def _canonical_uuid(kind: str, uuid: str) -> str:
    """Ignore case, and the dash in a FAT volume ID, which blkid prints and mkfs.vfat rejects."""
    return (uuid.replace("-", "") if kind == "vfat" else uuid).lower()
