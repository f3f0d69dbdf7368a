"""The merge at boot. It runs before systemd and the journal, so it logs to the kernel's buffer."""

from __future__ import annotations

import sys
from pathlib import Path

from services.etcmerge import merge
from services.etcmerge.machine import LocalFiles
from services.lib.errors import StrakeError

# The priorities of the kernel's log.
_ERROR = 3
_WARNING = 4
_INFO = 6


def _log(priority: int, message: str) -> None:
    # The kernel limits the rate for each open file, so every line opens it again.
    line = f"<{priority}>merge-etc: {message[:900]}\n"
    if Path("/dev/kmsg").exists():
        Path("/dev/kmsg").write_text(line, errors="replace")
    else:
        sys.stderr.write(line)


def main() -> int:
    machine = LocalFiles()
    try:
        with machine.locked():
            outcome = merge.merge(machine, at_boot=True)
    except StrakeError as error:
        _log(_ERROR, error.message)
        return 1
    for message in outcome.messages:
        _log(_INFO, message)
    for note in outcome.notes:
        _log(_WARNING, note)
    return 0


if __name__ == "__main__":
    sys.exit(main())
