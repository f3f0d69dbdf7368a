"""The frame of the package's commands: privileges and error output."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable

from services.etcmerge.machine import LocalFiles
from services.lib.errors import StrakeError


def run_as_root(name: str, machine: LocalFiles, action: Callable[[], int]) -> int:
    """Call `action`, and return the exit status of the command `name`."""
    os.umask(0o022)
    try:
        # The owner of `machine.root` is accepted too, for a root directory other than `/`.
        if os.geteuid() not in (0, machine.root.stat().st_uid):
            raise StrakeError("this command requires root", "run it again", command=f"sudo {name}")
        return action()
    except StrakeError as error:
        print(error.render(), file=sys.stderr)
    except BrokenPipeError:
        pass
    except OSError as error:
        print(f"error: {error.filename or name}: {error.strerror}", file=sys.stderr)
    return 1
