"""Whether an unattended installation may write to a disk.

A machine may boot from the installer again and again, because nobody removes it. So:

1. A disk on which this very installer has finished is never written again, even with `erase`. The
   installer knows it by a *receipt*, a file on the ESP with a hash of its release and settings.
2. A disk with any other data is written only with `erase`.
3. An installation that a power cut has interrupted is done again, even without `erase`. Such a disk
   has this system's partitions, but no receipt. Its partition STATE, which the first boot would
   format, is still blank, so there is no data to lose.
4. The disks of a mirror are written all or none. One receipt is enough to leave them alone, because
   the others may be replacements.

For example, a customer boots the USB stick on a new server. The disk is blank, so it is installed.
A year later the stick is still there, and the firmware forgets its boot order. The receipt matches,
so the installed system is started, with its data.
"""

from __future__ import annotations

import enum
from collections.abc import Sequence
from dataclasses import dataclass

_OWN_PARTITIONS = ("ESP", "ROOT-A", "ROOT-B", "OEM")
_STATE_LABELS = ("STATE", "MIRROR")
"""The last partition is STATE, or MIRROR on a disk that is part of a mirror."""


class Action(enum.Enum):
    """What the installer does."""

    INSTALL = enum.auto()
    START_INSTALLED = enum.auto()
    REFUSE = enum.auto()


@dataclass(frozen=True, slots=True, kw_only=True)
class DiskFacts:
    """What is on a disk.

    Attributes:
        is_blank: whether it has no known signature, and only zeros in its first mebibyte.
        partitions: the names of its partitions, in order.
        has_state: whether the partition STATE is not blank.
        receipt: the receipt on its ESP, or "".
    """

    is_blank: bool
    partitions: tuple[str, ...] = ()
    has_state: bool = False
    receipt: str = ""


def decide(disks: Sequence[DiskFacts], receipt: str, *, erase: bool) -> Action:
    """Return what an installer with this receipt does with its target disks."""
    if any(disk.receipt == receipt for disk in disks):
        return Action.START_INSTALLED
    return Action.REFUSE if any(map(has_data, disks)) and not erase else Action.INSTALL


def has_data(disk: DiskFacts) -> bool:
    """Return whether installing on a disk would lose something."""
    is_own = any(disk.partitions == (*_OWN_PARTITIONS, label) for label in _STATE_LABELS)
    is_unfinished = is_own and not disk.has_state and not disk.receipt
    return not (disk.is_blank or is_unfinished)
