"""Run podman in the environment of rkt's caller, and word its errors as rkt's."""

from __future__ import annotations

import os
from collections.abc import Sequence

from services.lib.errors import StrakeError
from services.lib.machine import podman

_FIRST_SOCKET = 3


def passed_sockets() -> Sequence[int]:
    """Return the file descriptors of socket activation."""
    if os.environ.get("LISTEN_PID") != str(os.getpid()):
        return ()
    return range(_FIRST_SOCKET, _FIRST_SOCKET + int(os.environ.get("LISTEN_FDS", "0")))


def output(*arguments: str, failure: str, sockets: Sequence[int] = ()) -> str:
    """Return podman's output. If it fails, raise an error that begins with `failure`."""
    ours = podman.caller_environment()
    done = podman.run(*arguments, check=False, timeout=None, environment=ours, sockets=sockets)
    if done.returncode != 0:
        raise StrakeError(f"{failure}: {podman.reason(done)}")
    return done.text.strip()


def succeeds(*arguments: str) -> bool:
    ours = podman.caller_environment()
    return podman.run(*arguments, check=False, timeout=None, environment=ours).returncode == 0
