"""Orders the records of a first-boot config, so that no disk is wiped twice.

    prepare the records ─► disks ─► record the wipes ─► files, units ─► "applied" ─► start units

There are two records: the list of the entries that have wiped a disk, and the marker "applied".
Both are prepared before any work, so a full disk stops the run before anything is wiped. The list
is written without new entries, and the marker under a staged name that ends in `.new`.

Each is committed after the work that it records is on disk, and before anything can depend on that
work. After a power cut or a failure, the next boot resumes without wiping again.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from services.config.apply import record, wipes
from services.config.apply.steps import (
    Commit,
    EnsureArray,
    EnsureFilesystem,
    EnsureVolume,
    RecordWipes,
    Run,
    Step,
    Write,
)
from services.config.desired import DesiredState
from services.config.machine import MachineView
from services.lib.systemd import systemctl

_APPLIED = str(record.APPLIED)
_STAGED = ".new"
_DISK_PROGRAMS = ("sfdisk", "wipefs", "mkfs.", "mkswap")


def remaining(desired: DesiredState, machine: MachineView, used: wipes.UsedWipes) -> DesiredState:
    """Adapt a config to what an earlier attempt, or an earlier config, has done already."""
    desired = wipes.without_used(desired, machine, used)
    if machine.node(_APPLIED + _STAGED):  # the attempt was interrupted, and so not rolled back
        # With `once`, fragments that already end a file are not appended again. With `overwrite`,
        # the hard links that the attempt has made are not refused.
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
    if entries := wipes.wiping(desired):
        last_change = max((n for n, step in enumerate(result) if _changes_disk(step)), default=-1)
        result.insert(last_change + 1, RecordWipes(entries))
        staging.append(RecordWipes(()))
    return [*staging, *result]


def _starts_units(step: Step) -> bool:
    return isinstance(step, Run) and step.argv[:2] == systemctl.command("--no-block")


def _changes_disk(step: Step) -> bool:
    is_program = isinstance(step, Run) and step.argv[0].startswith(_DISK_PROGRAMS)
    return is_program or isinstance(step, EnsureArray | EnsureFilesystem | EnsureVolume)
