"""Running the user's command for `lock NAME COMMAND` and `watch -- COMMAND`.

`services.lib.proc` is not used, because the command must inherit etcdctl's terminal and
environment.
"""

from __future__ import annotations

import asyncio
import errno
import os
import signal
from collections.abc import Mapping, Sequence

from services.etcd.ctl.errors import CtlError
from services.etcd.ctl.variables import GRPC_VERBOSITY, QUIET
from services.lib.text.gotext import quote


async def run_program(argv: Sequence[str], env: Mapping[str, str]) -> int:
    """Run a program with `env` added to the environment, and return its exit status.

    A negative status -N means that the program was killed by signal N.

    Raises:
        CtlError: the program cannot be started.
    """
    # Leave out the variable with which etcdctl has silenced its own gRPC library.
    inherited = dict(os.environ.items() - {(GRPC_VERBOSITY, QUIET)})
    try:
        process = await asyncio.create_subprocess_exec(*argv, env={**inherited, **env})
    except OSError as error:
        raise CtlError(describe_start_failure(argv[0], error)) from error
    return await process.wait()


def describe_start_failure(program: str, error: OSError) -> str:
    """Describe why a program cannot be started, as Go's `os/exec` does."""
    if error.errno is not None and ("/" in program or error.errno == errno.E2BIG):
        return f"fork/exec {program}: {os.strerror(error.errno).lower()}"
    return f"exec: {quote(os.fsencode(program))}: executable file not found in $PATH"


def describe_exit(status: int) -> str:
    """Describe a non-zero exit status as Go's `os/exec` does."""
    if status > 0:
        return f"exit status {status}"
    return f"signal: {(signal.strsignal(-status) or str(-status)).lower()}"
