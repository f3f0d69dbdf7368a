"""Keep the console of every machine, if `STRAKE_EVIDENCE` names a directory.

`./strake qualify` sets the variable, and searches the consoles for panics and SELinux denials. Each
power-on gets a file of its own: NAME.console, then NAME-2.console, and so on. Several processes may
share the directory.
"""

import itertools
import os
from pathlib import Path

VARIABLE = "STRAKE_EVIDENCE"


def new_console(name: str) -> Path | None:
    """Create an empty file for a machine's console. Return None if no evidence is kept."""
    if not (given := os.environ.get(VARIABLE)):
        return None
    directory = Path(given).absolute()
    directory.mkdir(parents=True, exist_ok=True)
    for number in itertools.count(1):
        stem = name if number == 1 else f"{name}-{number}"
        path = directory / f"{stem}.console"
        try:
            path.touch(exist_ok=False)
        except FileExistsError:
            continue
        break
    return path
