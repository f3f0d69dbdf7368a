"""The password prompt."""

from __future__ import annotations

import getpass
import os
import signal
import sys

from services.etcd.ctl.errors import CtlError


def prompt_password(prompt: str) -> str:
    """Read a password from the terminal without echo, or from stdin if it is not a terminal."""
    if sys.stdin is None:
        raise CtlError("cannot read a password, because stdin is closed")
    if not sys.stdin.isatty():
        print(prompt, flush=True)
        return os.fsdecode(sys.stdin.buffer.readline()).removesuffix("\n")
    if signal.getsignal(signal.SIGINT) is signal.SIG_DFL:
        # Only an exception lets getpass turn the terminal's echo back on.
        signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        return getpass.getpass(prompt)
    except (EOFError, OSError) as error:
        raise CtlError("cannot prompt for a password without a terminal") from error
