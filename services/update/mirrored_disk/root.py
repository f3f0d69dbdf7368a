"""Let the running root survive the loss of its disk.

The initrd opens dm-verity on one slot. This puts a read-only device of the kernel's dm-raid1
beneath it, which repeats a failed read on another disk's copy. dm-verity still checks every block.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from services.lib import proc
from services.lib.disk.mirrored_disk import ROOT_COPIES

_REGION_SECTORS = 1 << 17


def read_from(copies: Sequence[Path], size: int) -> None:
    """Read the root from these copies of its slot, which have `size` bytes. Raises StrakeError."""
    (beneath,) = _slaves("dm-0")  # dm-0 is the dm-verity device
    has_raid_device = beneath.startswith("dm-")
    if not copies:
        return
    in_use = _slaves(beneath) if has_raid_device else {beneath}
    if {copy.name for copy in copies} == in_use:
        return
    # dm-raid1 takes no fewer than two devices, but they may be the same.
    devices = copies if len(copies) > 1 else [*copies, *copies]
    # A leg is a device with an offset. The log is in memory (core), and nosync declares the legs
    # equal, so that nothing is copied between them.
    legs = [f"{device} 0" for device in devices]
    log = f"core 2 {_REGION_SECTORS} nosync"
    sectors = size // 512
    # The numbers before the log's arguments, the legs and the features are their counts.
    table = f"0 {sectors} mirror {log} {len(legs)} {' '.join(legs)} 1 handle_errors"
    if Path("/dev/mapper", ROOT_COPIES).exists():
        _replace_table(ROOT_COPIES, table)
    else:
        _dmsetup("create", ROOT_COPIES, "--readonly", "--table", table)
    if not has_raid_device:  # The dm-verity device, named root, still reads the slot directly.
        number = _dmsetup("info", "--columns", "--noheadings", "--options=major,minor", ROOT_COPIES)
        fields = _dmsetup("table", "root").split()
        fields[4:6] = number, number  # the devices of the data and of the hash tree
        _replace_table("root", " ".join(fields))


def _replace_table(name: str, table: str) -> None:
    """Replace the table of a device.

    The kernel suspends, swaps and resumes in one call, so nothing reads the root meanwhile.
    """
    _dmsetup("reload", name, "--readonly", "--table", table)
    _dmsetup("resume", "--nolockfs", name)


def _slaves(name: str) -> set[str]:
    return {slave.name for slave in Path("/sys/block", name, "slaves").iterdir()}


def _dmsetup(*arguments: str) -> str:
    return proc.run(["dmsetup", *arguments]).text.strip()
