"""Decides whether a software RAID array is created or reused, and with which mdadm commands."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from services.config.apply.steps import Run
from services.config.desired import Raid
from services.config.machine import Volume

RELEASE_DISK = "/usr/lib/strake/release-disk"
_MEMBER = "linux_raid_member"


def release(*devices: str) -> Run:
    """Stop the arrays and volumes that udev has started on devices, which are busy until then."""
    return Run((RELEASE_DISK, *devices))


def commands(
    array: Raid, found: Sequence[Volume | None], refusals: list[str], *, overwrite: bool
) -> list[Run]:
    """Return the commands that provide an array. `found` describes each of its devices.

    The array of an earlier run is reused, which needs no commands. Other data is replaced only with
    `overwrite`. After a refusal, there are no commands either.
    """
    volumes = {}
    for device, volume in zip(array.devices, found, strict=True):
        if volume is None or volume.system:
            reason = "is on the system disk" if volume else "does not exist on this machine"
            refusals.append(f"{device} {reason}")
            return []
        volumes[device] = volume
    uuids = {volume.uuid for volume in volumes.values()}
    if len(uuids) == 1 and all(_is_member(volume, array) for volume in volumes.values()):
        return []
    if not overwrite and (refusal := _foreign_data_refusal(volumes)):
        refusals.append(refusal)
        return []
    return _creation_commands(array)


def _foreign_data_refusal(volumes: Mapping[str, Volume]) -> str:
    for device, volume in volumes.items():
        if volume.kind or volume.partitions:
            content = f"{volume.kind} {volume.label!r}" if volume.kind else "partitions"
            return (
                f"{device} contains {content}, and not the array of the config; "
                "set `wipe_table` for its disk to replace it"
            )
    return ""


def _creation_commands(array: Raid) -> list[Run]:
    shape = ("--level", array.level, "--raid-devices", str(array.active_devices))
    spares = ("--spare-devices", str(array.spares)) if array.spares else ()
    create = ("mdadm", "--create", array.path, "--force", "--run", "--homehost", "any")
    return [
        release(*array.devices),
        Run(("wipefs", "--all", "--quiet", *array.devices)),
        Run((*create, *shape, *spares, *array.options, *array.devices)),
    ]


def _is_member(volume: Volume, array: Raid) -> bool:
    """Return whether a device belongs to such an array. Its label is `HOMEHOST:NAME`."""
    return (
        volume.kind == _MEMBER
        and volume.label.rpartition(":")[2] == array.name
        and volume.array == (array.level, array.active_devices)
    )
