"""Running a Python module as a child process, so that fleetd does not load what it imports."""

from __future__ import annotations

import os
import sys
from pathlib import Path
from subprocess import PIPE, CompletedProcess

from services.lib.runtime.tasks import run_process

_SOURCE_ROOT = Path(__file__).parents[2]


async def run_module(
    module: str, *arguments: str, stdin: bytes, timeout: float, stderr: int | None = PIPE
) -> CompletedProcess[bytes]:
    """Run `python -m module` from the same source tree as this process, and return the result.

    With `stderr=None`, the child writes to this process's stderr. Raises OSError, which includes
    TimeoutError.
    """
    path = os.pathsep.join(filter(None, (str(_SOURCE_ROOT), os.environ.get("PYTHONPATH"))))
    argv = (sys.executable, "-P", "-m", module, *arguments)
    env = os.environ | {"PYTHONPATH": path}
    return await run_process(argv, stdin, timeout=timeout, stderr=stderr, env=env)
