"""Conversion of exceptions and signals into `error:` and `hint:` lines and an exit status."""

from __future__ import annotations

import errno
import os
import signal
import sys
from collections.abc import Callable
from types import FrameType

import click

from cli.paths import with_product_paths
from services.lib.errors import StrakeError

PROGRAM_NAME_ENV = "STRAKE_COMMAND"
"""The environment variable with the program name that the user typed, if not `./strake`."""


class Terminated(BaseException):
    """Raised on SIGTERM or SIGHUP, so that running work is cleaned up as it is on Ctrl-C."""

    def __init__(self, signum: int) -> None:
        super().__init__(signum)
        self.signum = signum


def run_and_report(run: Callable[[], int], name: str) -> int:
    """Call `run`, report any failure, and return the exit status.

    Args:
        name: the program name that the user typed. It replaces `./strake` in errors.
    """
    open_standard_streams()
    for signum in (signal.SIGTERM, signal.SIGHUP):
        # Leave a signal ignored if the caller ignores it, as nohup does.
        if signal.getsignal(signum) is signal.SIG_DFL:
            signal.signal(signum, _raise_terminated)
    try:
        return run()
    except click.exceptions.Exit as error:
        return error.exit_code
    except click.exceptions.NoArgsIsHelpError as error:
        error.show()
        return error.exit_code
    except click.ClickException as error:
        print(_render_usage(error), file=sys.stderr)
        return error.exit_code
    except Terminated as error:
        cause = signal.Signals(error.signum).name
        print(f"\nterminated by {cause}; run the same command again to resume", file=sys.stderr)
        return 128 + error.signum
    except (KeyboardInterrupt, click.Abort):
        print("\ninterrupted; run the same command again to resume", file=sys.stderr)
        return 128 + signal.SIGINT.value
    except StrakeError as error:
        print(with_product_paths(error.render()).replace("./strake", name), file=sys.stderr)
        return 1
    except BrokenPipeError:
        return 128 + signal.SIGPIPE.value
    except OSError as error:
        print(_render_os_error(error), file=sys.stderr)
        return 1


def open_standard_streams() -> None:
    """Open /dev/null on any closed standard stream, so that no later file gets fd 0, 1 or 2."""
    while (fd := os.open(os.devnull, os.O_RDWR)) <= 2:
        os.set_inheritable(fd, True)
    os.close(fd)


def _raise_terminated(signum: int, frame: FrameType | None) -> None:
    raise Terminated(signum)


def _render_usage(error: click.ClickException) -> str:
    """Format a usage error like all other errors."""
    message = error.format_message().rstrip(".")
    context = error.ctx if isinstance(error, click.UsageError) else None
    hint = f"\nhint: {context.command_path} --help" if context else ""
    if not message[:2].isupper():  # An argument's name, such as VERSION, keeps its case.
        message = message[:1].lower() + message[1:]
    return f"error: {message}{hint}"


def _render_os_error(error: OSError) -> str:
    where = error.filename or "a system call failed"
    if error.errno in (errno.ENOSPC, errno.EDQUOT):
        return f"error: {where}: the disk is full\nhint: free space, then run the command again"
    return f"error: {where}: {error.strerror or error}"
