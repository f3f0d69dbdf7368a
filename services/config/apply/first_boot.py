"""Orders the markers of a first-boot config, so that no disk is wiped twice.

    stage the markers ─► disks ─► commit "wiped" ─► files, units ─► commit "applied" ─► start units

The markers are written under temporary names first, so a full disk stops the run before anything
is wiped. Each is committed after the work that it records is on disk, and before anything can
depend on that work. After a power cut or a failure, the next boot resumes without wiping again.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from services.config.apply import record
from services.config.apply.steps import (
    Commit,
    EnsureArray,
    EnsureFilesystem,
    EnsureVolume,
    Remove,
    Run,
    Step,
    Write,
)
from services.config.desired import DesiredState
from services.config.machine import MachineView
from services.lib.systemd import systemctl

_APPLIED = str(record.APPLIED)
_DIRECTORY = str(record.APPLIED.parent)
_WIPED = "wiped-"
_STAGED = ".new"
_DISK_PROGRAMS = ("sfdisk", "wipefs", "mkfs.", "mkswap")


def _wiped_marker(desired: DesiredState) -> str:
    """Return the marker for a config's disks. It still applies if a file in it is corrected."""
    devices = [(disk.device, disk.wipe, disk.partitions) for disk in desired.disks]
    formats = [(fs.device, fs.wipe, fs.kind, fs.label, fs.uuid) for fs in desired.filesystems]
    formats += [(v.device, v.wipe, v.name, v.label, v.uuid) for v in desired.volumes]
    return f"{_DIRECTORY}/{_WIPED}{record.digest(repr((devices, formats)).encode())}"


def remaining(desired: DesiredState, machine: MachineView) -> DesiredState:
    """Adapt a config to what an earlier attempt has done already."""
    if machine.node(_wiped_marker(desired)):
        desired = replace(
            desired,
            disks=tuple(replace(disk, wipe=False) for disk in desired.disks),
            volumes=tuple(replace(volume, wipe=False) for volume in desired.volumes),
            filesystems=tuple(replace(entry, wipe=False) for entry in desired.filesystems),
        )
    if machine.node(_APPLIED + _STAGED):  # the attempt was interrupted, and so not rolled back
        desired = replace(
            desired,
            files=tuple(replace(file, once=file.keep_existing) for file in desired.files),
            links=tuple(
                replace(link, overwrite=link.overwrite or link.hard) for link in desired.links
            ),
        )
    return desired


def with_markers(
    steps: Sequence[Step], desired: DesiredState, data: bytes, *, is_last: bool
) -> list[Step]:
    """Add the markers to the steps of a config. Only the last of several is marked as applied."""
    result = list(steps)
    staging: list[Step] = []
    if is_last:
        start = next((n for n, step in enumerate(steps) if _starts_units(step)), len(steps))
        result.insert(start, Commit(_APPLIED + _STAGED, _APPLIED))
        staging.append(Write(_APPLIED + _STAGED, record.applied_content(data), 0o644))
    if changes := [n for n, step in enumerate(result) if _changes_disk(step)]:
        wiped = _wiped_marker(desired)
        result.insert(changes[-1] + 1, Commit(wiped + _STAGED, wiped))
        staging.append(Write(wiped + _STAGED, b"", 0o644))
    return [*staging, *result]


def cleanup(machine: MachineView) -> Iterator[Remove]:
    """Remove the markers of disks once a config is applied: reprovisioning wipes them again."""
    for name in machine.listdir(_DIRECTORY) if machine.node(_APPLIED) else ():
        if name.startswith(_WIPED):
            yield Remove(f"{_DIRECTORY}/{name}")


def _starts_units(step: Step) -> bool:
    return isinstance(step, Run) and step.argv[:2] == systemctl.command("--no-block")


def _changes_disk(step: Step) -> bool:
    is_program = isinstance(step, Run) and step.argv[0].startswith(_DISK_PROGRAMS)
    return is_program or isinstance(step, EnsureArray | EnsureFilesystem | EnsureVolume)
