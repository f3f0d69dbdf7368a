"""The A/B update state machine: compute the next step from the disk state. It does no I/O.

The disk itself records the progress of an update. While a slot is being written, its partition UUID
is `UNFINISHED`. Once the slot has been read back and verified, the UUID is set to the first half of
its dm-verity root hash. Each unified kernel image (UKI) in `EFI/Linux` names its root partition by
that UUID, so it can only boot a complete slot. An interrupted update therefore resumes by reading
the disk state again.

With boot counting, systemd-boot orders entries by file name: UKIs with no tries left (`+0`) come
last, and the others are sorted by version, newest first. To boot an older release, the running
release's tries are set to zero. The running release then remains the fallback if the older release
fails.

For example, an update from 400.0.0 to 401.0.0 takes these steps: `Remove` the inactive slot's old
UKI, `InvalidateSlot`, `WriteSlot`, and `InstallUki` as `os_401.0.0+3.efi`. The boot loader renames
that file to `os_401.0.0+2-1.efi` (two tries left, one done) when it tries it. Once the boot is
marked good, the name is `os_401.0.0.efi`.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass
from uuid import UUID

from services.lib.release.version import Version
from services.lib.text.sizes import mebibytes
from services.update.errors import NoSpaceError, NotMarkedGoodError
from services.update.machine.status import Result

UNFINISHED = UUID("7a1d6c0e-0000-4000-8000-756e66696e69")
"""Partition UUID of a slot that is being written. In practice no root hash starts with it."""
TRIES = 3
"""Boot attempts that a new release gets before systemd-boot falls back to the other slot."""
RESERVED_BYTES = 4 << 20
"""Bytes to keep free on the ESP."""

_FILE = re.compile(r"(?P<stem>.+?)(\+(?P<left>\d+)(-(?P<done>\d+))?)?\.efi", re.I | re.S)


@dataclass(frozen=True, slots=True)
class Slot:
    """One of the two root partitions, ROOT-A or ROOT-B."""

    label: str
    partition: UUID
    size: int


@dataclass(frozen=True, slots=True)
class Entry:
    """A boot entry: a UKI in `EFI/Linux`. `partition` is the UUID of its root slot."""

    file: str
    version: Version
    partition: UUID
    size: int = 0
    is_development: bool = False

    @property
    def stem(self) -> str:
        """The file name without the boot counters and the extension."""
        return self._parts["stem"] or self.file

    @property
    def tries_left(self) -> int | None:
        """The remaining boot attempts, or None if the entry has been marked good."""
        left = self._parts["left"]
        return int(left) if left else None

    @property
    def boot_unconfirmed(self) -> bool:
        """Whether boot counting is in progress for the entry, including during its last try.

        That is so for `+3`, `+2-1` and `+0-3`. It is not so for a plain `+0`, which this module
        gives to an entry only to move it to the end of the boot order.
        """
        return bool(self.tries_left or self._parts["done"])

    @property
    def was_tried(self) -> bool:
        """Whether the boot loader has counted an attempt to boot the entry."""
        return int(self._parts["done"] or 0) > 0

    @property
    def failed(self) -> bool:
        """Whether the entry has used up all of its tries."""
        return self.tries_left == 0 and self.was_tried

    @property
    def _parts(self) -> dict[str, str | None]:
        match = _FILE.fullmatch(self.file)
        return match.groupdict() if match else {"stem": None, "left": None, "done": None}


@dataclass(frozen=True, slots=True)
class Disk:
    """A snapshot of the disk: both slots, the UUID of the active slot, and the boot entries."""

    running: UUID
    slots: tuple[Slot, ...]
    entries: tuple[Entry, ...]
    esp_free: int = 1 << 40

    @property
    def inactive(self) -> Slot:
        """The inactive slot, which is the only slot that may be written."""
        return next(slot for slot in self.slots if slot.partition != self.running)

    def entry(self, partition: UUID) -> Entry | None:
        """Return the entry that boots a partition.

        If there are several, return the preferred one.
        """
        return next(
            (entry for entry in boot_order(self.entries) if entry.partition == partition), None
        )


@dataclass(frozen=True, slots=True)
class SlotRelease:
    """The release that should boot next.

    `partition` is the UUID that its slot gets, which is derived from its root hash. `name` is the
    file name of its UKI, without the boot counters and `.efi`. The name and the sizes in bytes are
    needed only if the release is not on the disk yet.
    """

    version: Version
    partition: UUID
    name: str
    kernel_size: int = 0
    slot_size: int = 0


@dataclass(frozen=True, slots=True)
class Remove:
    """Step: delete a UKI from the ESP."""

    file: str


@dataclass(frozen=True, slots=True)
class InvalidateSlot:
    """Step: set a slot's partition UUID to `UNFINISHED`, before its first byte is written."""

    slot: Slot


@dataclass(frozen=True, slots=True)
class WriteSlot:
    """Step: write a slot, read it back to verify it, and then set its partition UUID."""

    slot: Slot


@dataclass(frozen=True, slots=True)
class InstallUki:
    """Step: atomically install the release's UKI on the ESP under the name `file`."""

    file: str


@dataclass(frozen=True, slots=True)
class Rename:
    """Step: rename a UKI to change its boot counter."""

    file: str
    new: str


DestructiveStep = Remove | InvalidateSlot | WriteSlot
"""Steps that destroy the inactive slot's contents. All downloads finish before the first one."""
Step = DestructiveStep | InstallUki | Rename


def boot_order(entries: Iterable[Entry]) -> list[Entry]:
    """Sort entries in systemd-boot's order of preference."""
    by_name = sorted(entries, key=lambda entry: entry.file.lower(), reverse=True)
    by_version = sorted(by_name, key=lambda entry: entry.version, reverse=True)
    return sorted(by_version, key=lambda entry: entry.tries_left == 0)


def boot_result(entries: Iterable[Entry], version: Version) -> Result:
    """Return what became of a release that was staged in an earlier boot, and is not running.

    The name of its UKI tells: `os_401.0.0.efi` was marked good, and `os_401.0.0+0-3.efi` was tried
    and has failed. `os_401.0.0+3.efi` was never tried, so the release was dropped. So was a release
    whose UKI is gone.
    """
    entry = next((entry for entry in entries if entry.version == version), None)
    if entry is None:
        return Result.DROPPED
    if entry.tries_left is None:
        return Result.GOOD
    return Result.FAILED if entry.was_tried else Result.DROPPED


def next_step(disk: Disk, release: SlotRelease) -> Step | None:
    """Return the next step towards booting `release`, or None if it already boots next.

    Raises:
        NotMarkedGoodError: the running release is not marked good yet, so the inactive slot is
            still needed for a rollback.
        NoSpaceError: the release does not fit into the slot, or its UKI does not fit on the ESP.
    """
    current = disk.entry(disk.running)
    if release.partition == disk.running:  # The running release is to boot again.
        return _cancel_step(disk, current)
    if current is not None and current.boot_unconfirmed:
        raise NotMarkedGoodError(
            f"{current.version} is not marked good yet: the inactive slot is kept for rollback",
            "wait until the health checks have passed",
            command="systemctl status boot-complete.target",
        )
    inactive = disk.inactive
    if inactive.partition != release.partition:
        return _write(disk, release)
    entry = disk.entry(release.partition)
    if entry is None:
        return InstallUki(f"{release.name}+{TRIES}.efi")
    # The UKI may be from an earlier installation, as in a rollback. It gets all its tries again.
    if entry.tries_left != TRIES:
        return Rename(entry.file, f"{entry.stem}+{TRIES}.efi")
    first = boot_order(disk.entries)[0]
    # A UKI that would boot before it, such as a newer running release, is moved to the end.
    return None if first == entry else Rename(first.file, f"{first.stem}+0.efi")


def _write(disk: Disk, release: SlotRelease) -> Step:
    """Return the next step towards having `release` in the inactive slot. Raises NoSpaceError.

    All UKIs but the running slot's are removed first, so their space counts as free.
    """
    inactive = disk.inactive
    if release.slot_size > inactive.size:
        raise NoSpaceError(
            f"{release.version} needs {release.slot_size} bytes,"
            f" {inactive.label} has {inactive.size}",
            "reinstall this machine from an image of that release",
        )
    stale = [entry for entry in disk.entries if entry.partition != disk.running]
    free = disk.esp_free + sum(entry.size for entry in stale)
    if release.kernel_size + RESERVED_BYTES > free:
        raise NoSpaceError(
            f"the UKI of {release.version} needs {release.kernel_size + RESERVED_BYTES} bytes"
            f" ({release.kernel_size} plus a reserve of {mebibytes(RESERVED_BYTES)}),"
            f" /boot has {free}",
            "check what uses the space",
            command="sudo du -a /boot",
        )
    if stale:
        return Remove(stale[0].file)
    return WriteSlot(inactive) if inactive.partition == UNFINISHED else InvalidateSlot(inactive)


def _cancel_step(disk: Disk, current: Entry | None) -> Step | None:
    """Return the next step to cancel a staged release. The inactive slot is not modified.

    `current` is the entry of the running release, which has to become the first in the boot order.
    """
    # Without an entry, the running release cannot be put first. And while it is not marked good,
    # nothing can have been staged, and the other entry must remain its fallback.
    if current is None or current.boot_unconfirmed:
        return None
    # A staged rollback has moved the running release to the end with `+0`. Undo that.
    if current.tries_left == 0:
        return Rename(current.file, f"{current.stem}.efi")
    first = boot_order(disk.entries)[0]
    return None if first == current else Rename(first.file, f"{first.stem}+0.efi")
