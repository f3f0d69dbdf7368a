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
    (beneath,) = _slaves("dm-0")
    is_switched = beneath.startswith("dm-")
    if not copies or {copy.name for copy in copies} == (
        _slaves(beneath) if is_switched else {beneath}
    ):
        return
    # dm-raid1 takes no fewer than two devices, but they may be the same.
    legs = [f"{copy} 0" for copy in (copies if len(copies) > 1 else [*copies, *copies])]
    log = f"core 2 {_REGION_SECTORS} nosync"
    table = f"0 {size // 512} mirror {log} {len(legs)} {' '.join(legs)} 1 handle_errors"
    if Path("/dev/mapper", ROOT_COPIES).exists():
        _replace_table(ROOT_COPIES, table)
    else:
        _dmsetup("create", ROOT_COPIES, "--readonly", "--table", table)
    if not is_switched:
        number = _dmsetup("info", "--columns", "--noheadings", "--options=major,minor", ROOT_COPIES)
        fields = _dmsetup("table", "root").split()
        fields[4:6] = number, number  # the devices of the data and of the hash tree
        _replace_table("root", " ".join(fields))


def _replace_table(name: str, table: str) -> None:
    """The kernel suspends, swaps and resumes in one call, so nothing reads the root meanwhile."""
    _dmsetup("reload", name, "--readonly", "--table", table)
    _dmsetup("resume", "--nolockfs", name)


def _slaves(name: str) -> set[str]:
    return {slave.name for slave in Path("/sys/block", name, "slaves").iterdir()}


def _dmsetup(*arguments: str) -> str:
    return proc.run(["dmsetup", *arguments]).text.strip()
