"""Make /etc, or some of its files, what they were in a snapshot. Callers hold `machine.locked()`.

A file that was unchanged then becomes the running release's. Each file is replaced atomically, so
after a power cut the same command completes the work.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Set
from contextlib import suppress
from dataclasses import dataclass, field

from services.etcmerge import disks, history, merge, plan, record
from services.etcmerge.history import Changes
from services.etcmerge.machine import LocalFiles
from services.etcmerge.snapshot import EtcFile, Snapshot
from services.lib.text.controls import valid_utf8

_HOST_KEYS = "/etc/ssh/ssh_host_"
"""These are never removed. They are generated after the snapshot of the first boot."""


@dataclass(frozen=True, slots=True)
class Reverted:
    """The paths that were changed, and those that were left alone as they are not in snapshots.

    Attributes:
        deleted: those of `changed` that no longer exist.
        keys: the keys of encrypted disks, which were left alone too.
        warnings: one for each disk in use that is no longer set up at boot.
    """

    changed: list[str]
    skipped: list[str]
    deleted: list[str] = field(default_factory=list)
    keys: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)

    def lines(self, before: int) -> list[str]:
        """Return the report for the user. `before` is the snapshot that undoes the revert."""
        undo = f"To undo the changes to /etc: sudo strakectl etc revert {before}"
        return [
            *(
                f"{'Deleted' if path in self.deleted else 'Reverted'} {valid_utf8(path)}."
                for path in self.changed
            ),
            *(
                f"Kept {valid_utf8(path)}: it is the key of an encrypted disk."
                for path in self.keys
            ),
            *(f"Left {valid_utf8(path)} alone: snapshots leave it out." for path in self.skipped),
            *(f"warning: {valid_utf8(text)}" for text in self.warnings),
            undo if self.changed else "/etc is as in the snapshot already.",
        ]


def entry_in(saved: Changes, path: str, image: Snapshot) -> EtcFile | None:
    """Return what a path is after going back to a snapshot."""
    return saved.files.get(path, image.get(path))


def revert(machine: LocalFiles, saved: Changes) -> Reverted:
    """Restore all of /etc. The running release keeps its system accounts and its CAs, and
    disks keep their keys.

    The other files stay exactly as in the snapshot until the next merge.

    Raises:
        StrakeError, OSError: a file cannot be written.
    """
    if machine.has_files_in_memory():  # First store what a merge on a full disk could not.
        merge.merge(machine)
    image = record.load_image(machine)
    current = history.capture(machine)
    skipped = {*saved.skipped, *current.skipped} - saved.files.keys()
    wanted = _differing_files(saved, current, image, skipped)
    disk_keys = [path for path, entry in wanted.items() if disks.holds_key(machine, path, entry)]
    wanted = {path: entry for path, entry in wanted.items() if path not in disk_keys}
    disk_warnings = disks.in_use(machine)  # Reported for the disks that /etc sets up no longer.
    deleted = [path for path, entry in wanted.items() if entry is None]
    for path in deleted:
        if machine.path(path).is_symlink() or not machine.path(path).is_dir():
            machine.put(path, None)
    _restore_directories(machine, saved, current, image)
    for path, entry in wanted.items():
        if entry is not None:
            machine.put(path, entry)
    machine.check_stored()
    # With the running release as their base, this merge leaves the restored files alone, and only
    # repairs the accounts and CAs. Their true bases are recorded afterwards, for the next merge.
    record.forget(machine, [*wanted, *saved.files])
    merge.merge(machine)
    rebase(machine, saved, saved.files, image)
    os.sync()
    warnings = [
        disk_warnings[name] for name in sorted(disk_warnings.keys() - disks.in_use(machine).keys())
    ]
    return Reverted(list(wanted), sorted(skipped), deleted, disk_keys, warnings)


def _differing_files(
    saved: Changes, current: Changes, image: Snapshot, skipped: Set[str]
) -> dict[str, EtcFile | None]:
    """Return what each path that has to change is in the snapshot, or None if it is absent."""
    wanted: dict[str, EtcFile | None] = {}
    for path in sorted({*saved.files, *current.files} - skipped):
        entry = entry_in(saved, path, image)
        if entry is None and path.startswith(_HOST_KEYS):
            continue
        if path in current.skipped or entry != entry_in(current, path, image):
            wanted[path] = entry
    return wanted


def rebase(machine: LocalFiles, saved: Changes, paths: Collection[str], image: Snapshot) -> None:
    """Record which release's version the restored files were derived from, for the next merge."""
    stored = record.load(machine)
    for path in paths:
        base = saved.bases.get(path, image.get(path))
        if base != image.get(path) and not plan.is_generated(path):
            stored.bases[path] = base
    record.save(machine, stored)
    machine.check_stored()


def make_directories(machine: LocalFiles, saved: Changes, paths: Collection[str]) -> None:
    """Create directories of a snapshot with their mode and owner, before files go into them."""
    for path in sorted(paths):
        mode, uid, gid = saved.directories[path]
        directory = machine.path(path)
        directory.mkdir(0o700, exist_ok=True)
        if os.geteuid() == 0:
            os.chown(directory, uid, gid)
        directory.chmod(mode)


def _restore_directories(
    machine: LocalFiles, saved: Changes, current: Changes, image: Snapshot
) -> None:
    for path in sorted(current.directories.keys() - saved.directories.keys(), reverse=True):
        if not any(shipped.startswith(f"{path}/") for shipped in image):
            with suppress(OSError):  # it holds something that snapshots leave out
                machine.path(path).rmdir()
    differing = [
        path
        for path, attributes in saved.directories.items()
        if current.directories.get(path) != attributes
    ]
    make_directories(machine, saved, differing)
