"""A config's permission to wipe a device is used once.

An *entry* is a disk, a LUKS volume or a file system of a config. The machine remembers each entry
that has wiped, and the UUID that its device got, so that the entry may later call the device by
another name. The record is on the EFI system partition (ESP), which a factory reset keeps. A
machine without an ESP, such as a live system, remembers only as long as it has /var.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

from services.config.apply import disks, record
from services.config.desired import DesiredState, Disk, Filesystem, Luks
from services.config.encryption import volumes
from services.config.errors import ConfigError
from services.config.esp import has_esp, mounted_esp
from services.config.machine import MachineView, Volume
from services.lib import files

Entry = Disk | Luks | Filesystem

_FILE = "wiped.json"


@dataclass(frozen=True, slots=True)
class UsedWipes:
    """The wipes that have happened.

    Attributes:
        names: the digests of their entries, and the UUIDs of their devices.
        is_incomplete: whether a release that kept no record (base 2027-01-04 or earlier) may have
            provisioned the machine. Every device that matches its entry is then kept.
    """

    names: frozenset[str] = frozenset()
    is_incomplete: bool = False

    def covers(self, entry: Entry, found: Volume | None) -> bool:
        """Return whether an entry has used its permission. `found` is what its device holds.

        An entry that is not recorded has used it too, if the device is already as the entry wants
        it, and either its UUID is recorded or the record is incomplete.
        """
        if _digest(entry) in self.names:
            return True
        has_recorded_uuid = found is not None and found.uuid in self.names
        return (has_recorded_uuid or self.is_incomplete) and _matches(entry, found)


def wiping(desired: DesiredState) -> tuple[Entry, ...]:
    """Return the entries that permit a wipe."""
    return (
        *(disk for disk in desired.disks if disk.wipe or any(p.replace for p in disk.partitions)),
        *(volume for volume in desired.volumes if volume.wipe),
        *(filesystem for filesystem in desired.filesystems if filesystem.wipe),
    )


def without_used(desired: DesiredState, machine: MachineView, used: UsedWipes) -> DesiredState:
    """Take the permissions that have been used out of a config."""
    found = {entry: _probe(entry.device, desired, machine) for entry in wiping(desired)}
    spent = {
        entry
        for entry, volume in found.items()
        if used.covers(entry, volume) and not (volume and volume.system)
    }
    return replace(
        desired,
        disks=tuple(_without_wipes(disk) if disk in spent else disk for disk in desired.disks),
        volumes=tuple(replace(v, wipe=False) if v in spent else v for v in desired.volumes),
        filesystems=tuple(replace(f, wipe=False) if f in spent else f for f in desired.filesystems),
    )


def erased(desired: DesiredState, machine: MachineView) -> dict[str, str]:
    """Map each device or partition that a config erases to a description of its content, or ""."""
    contents: dict[str, str] = {}
    for entry in wiping(desired):
        found = _probe(entry.device, desired, machine) or Volume()
        if isinstance(entry, Disk) and not entry.wipe:
            contents |= _erased_partitions(entry, found)
        elif found.kind and not found.system:
            contents[entry.device] = f"{found.kind} {found.label!r}"
        elif not found.system:
            contents[entry.device] = "partitions" if found.partitions else ""
    return contents


def _erased_partitions(disk: Disk, found: Volume) -> dict[str, str]:
    contents: dict[str, str] = {}
    if not found.partitions:  # They are unknown on a workstation.
        names = (part.number or part.label for part in disk.partitions if part.replace)
        contents |= {f"partition {name} of {disk.device}": "" for name in names}
    for number, label in disks.replaced(disk, found):
        contents[f"partition {number} of {disk.device}"] = f"data labelled {label!r}"
    return contents


def loss(device: str, content: str) -> str:
    """Describe an item of `erased`."""
    return f"the config erases {device}, which contains {content}"


def losses(desired: DesiredState, machine: MachineView) -> list[str]:
    """Return a sentence for each device with data that a config erases."""
    return [loss(name, content) for name, content in erased(desired, machine).items() if content]


def kept(given: DesiredState, remaining: DesiredState, machine: MachineView) -> Iterator[str]:
    """Yield a sentence for each device with data that a config no longer erases."""
    erasing = {entry.device for entry in wiping(remaining)}
    contents = erased(given, machine)
    for device in dict.fromkeys(entry.device for entry in wiping(given)):
        if contents.get(device) and device not in erasing:
            yield (
                f"{device} is kept, because the config has wiped it before;"
                f" to erase it again, first run: sudo wipefs --all {device}"
            )


def load(root: Path) -> UsedWipes:
    """Read the record. Raises ConfigError or OSError."""
    with _directory(root) as directory:
        return _read(directory)


def load_for(desired: DesiredState, root: Path) -> UsedWipes:
    """Like `load`, but leave the ESP alone for a config that wipes nothing."""
    return load(root) if wiping(desired) else UsedWipes()


def add(entries: tuple[Entry, ...], machine: MachineView, root: Path) -> None:
    """Record that entries have wiped their devices. Raises ConfigError or OSError."""
    names = {_digest(entry) for entry in entries}
    names |= {found.uuid for entry in entries if (found := machine.volume(entry.device))}
    with _directory(root) as directory:
        used = _read(directory)
        document = {
            "format": 1,
            "incomplete": used.is_incomplete,
            "names": sorted((used.names | names) - {""}),
        }
        directory.mkdir(parents=True, exist_ok=True)
        files.write(directory / _FILE, json.dumps(document).encode())


@contextmanager
def _directory(root: Path) -> Iterator[Path]:
    if not has_esp(root):
        yield root / record.APPLIED.parent.relative_to("/")
        return
    with mounted_esp(root) as esp:
        yield esp


def _read(directory: Path) -> UsedWipes:
    try:
        document = json.loads((directory / _FILE).read_bytes())
        return UsedWipes(frozenset(document["names"]), document["incomplete"])
    except FileNotFoundError:
        # A second kernel image means an update, so an older release may have wiped disks.
        has_been_updated = len(list(directory.glob("EFI/Linux/*.efi"))) > 1
        return UsedWipes(is_incomplete=has_been_updated)
    except (ValueError, LookupError, TypeError) as error:
        raise ConfigError(
            f"/boot/{_FILE} is damaged, so it is unknown which disks were wiped before; delete it"
        ) from error


def _probe(device: str, desired: DesiredState, machine: MachineView) -> Volume | None:
    """Probe a device. There is no waiting for one that the config itself has yet to create."""
    mapped = {path for array in desired.arrays for path in array.paths}
    mapped |= {path for volume in desired.volumes for path in Luks.paths(volume.name)}
    others = (disk for disk in desired.disks if disk.device != device)
    is_made_by_config = device in mapped or any(disks.is_on(device, disk) for disk in others)
    return None if is_made_by_config and not machine.node(device) else machine.volume(device)


def _digest(entry: Entry) -> str:
    layout: tuple[object, ...]
    if isinstance(entry, Disk):
        layout = tuple((p.number, p.label, p.start, p.size, p.guid) for p in entry.partitions)
    else:
        layout = (entry.kind if isinstance(entry, Filesystem) else "", entry.label, entry.uuid)
    return record.digest(json.dumps([type(entry).__name__, entry.device, layout]).encode())


def _without_wipes(disk: Disk) -> Disk:
    partitions = tuple(replace(partition, replace=False) for partition in disk.partitions)
    return replace(disk, wipe=False, partitions=partitions)


def _matches(entry: Entry, found: Volume | None) -> bool:
    """Return whether a device needs no wipe to become what its entry asks for."""
    if found is None:  # It appears once its array or its encrypted volume is set up.
        return True
    if isinstance(entry, Luks):
        return not volumes.obstacle(replace(entry, wipe=False), found)
    refusals: list[str] = []
    # The steps are planned only to see whether they are refused without the wipe.
    if isinstance(entry, Filesystem):
        list(disks.format_steps(replace(entry, wipe=False), found, refusals))
    elif entry.partitions:
        list(disks.partition_steps(_without_wipes(entry), found, refusals))
    else:
        return not found.partitions
    return not refusals
