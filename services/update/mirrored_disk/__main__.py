"""/usr/lib/strake/mirror, which preinit, provisioning, the installer and `strakectl disk` run.

It runs in a mount namespace of its own, so its mounts end with it.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from pathlib import Path

from services.lib.cli.exits import report_errors
from services.lib.disk import mirrored_disk
from services.lib.runtime import locks
from services.update.errors import UpdateError
from services.update.mirrored_disk import boot, joining, upkeep
from services.update.mirrored_disk.array import Array


@report_errors(subject="the mirror")
def main(arguments: Sequence[str]) -> int:
    """Run a command, and return the exit status."""
    mirrored_disk.DIRECTORY.parent.mkdir(exist_ok=True)
    with locks.held(mirrored_disk.DIRECTORY.with_suffix(".lock"), create=0o600):
        _dispatch(arguments)
    return 0


def _dispatch(arguments: Sequence[str]) -> None:
    match arguments:
        case ["start"]:
            boot.start()
        case ["convert", size]:
            joining.convert(int(size))
        case ["copy"]:
            upkeep.copy_boot_files(Array.of_this_machine())
        case ["tend"]:
            upkeep.tend(Array.of_this_machine())
        case ["request", *devices]:
            joining.request([Path(device) for device in devices])
        case ["install", first, *others]:
            joining.install(Path(first), [Path(device) for device in others])
        case ["check", device]:
            joining.check_take_in(Path(device))
        case ["take-in", device]:
            joining.take_in(Path(device))
        case _:
            raise UpdateError(f"unknown command: {' '.join(arguments)}")


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
