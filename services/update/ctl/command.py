"""The frame of the package's commands: error output and exit status."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable

from services.lib.errors import StrakeError

_INTERRUPTED, _BROKEN_PIPE = 130, 141


def exit_status(action: Callable[[], int | None]) -> int:
    """Call `action`, print any error, and return the exit status."""
    os.umask(0o022)
    try:
        status = action() or 0
        sys.stdout.flush()
    except StrakeError as error:
        print(error.render(), file=sys.stderr)
        return 1
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # for the flush at exit
        return _BROKEN_PIPE
    except OSError as error:
        where = f"{error.filename}: " if error.filename else ""
        print(f"error: {where}{error.strerror or error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return _INTERRUPTED
    return status
