"""Write a root slot as the update agent does, and print the time and peak memory.

    python -m tests.bench.updates.apply_probe delta OLD.slot OLD_ROOT OLD.efi DELTA TARGET
    python -m tests.bench.updates.apply_probe full NEW.slot NEW.efi TARGET

The probe is a separate process, so that its peak memory includes nothing else. It also runs inside
VMs, where the slots and the target are partitions.
"""

from __future__ import annotations

import json
import os
import re
import sys
import time
from pathlib import Path
from typing import BinaryIO

from services.update.delta import ReleaseFiles, rebuild_slot
from services.update.delta.hashtree import VerityParams
from services.update.delta.lz4 import library
from services.update.delta.uki import command_line
from services.update.machine.write_behind import OffsetWriter, open_slot

_BUFFER_SIZE = 1 << 20


def main(mode: str, *argv: str) -> None:
    """Print the elapsed seconds and the peak RSS in KiB as JSON."""
    *paths, target = map(Path, argv)
    target.touch()
    started = time.monotonic()
    with open_slot(target) as out:
        if mode == "delta":
            slot, root, uki, delta_path = paths
            rebuild_slot(
                delta_path, ReleaseFiles(slot, root, uki), OffsetWriter(out), library(root)
            )
        else:
            slot, uki = paths
            _write_full(slot, uki, out)
        out.flush()
        os.fsync(out.fileno())
    seconds = time.monotonic() - started
    peak = re.search(r"VmHWM:\s+(\d+) kB", Path("/proc/self/status").read_text())
    print(json.dumps([seconds, int(peak[1]) if peak else 0]))


def _write_full(slot: Path, uki: Path, out: BinaryIO) -> None:
    """Write a fully downloaded slot image, hashing each block as the agent does."""
    with uki.open("rb") as image:
        verity = VerityParams.from_command_line(command_line(image))
    with slot.open("rb") as source:
        while data := source.read(min(_BUFFER_SIZE, verity.end - source.tell())):
            for _ in verity.digests(data):
                pass
            out.write(data)


if __name__ == "__main__":
    main(*sys.argv[1:])
