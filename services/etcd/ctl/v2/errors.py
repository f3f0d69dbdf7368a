"""The exit codes of upstream's etcdctl for v2, and the exceptions that carry them."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from enum import IntEnum

from services.etcd.v2.client.errors import ClientError, ClusterError
from services.lib.errors import StrakeError


class ExitCode(IntEnum):
    """Exit codes, identical to those of upstream."""

    OK = 0
    ERROR = 1
    """The arguments are invalid, or a `member`, `user`, `role` or `auth` command failed."""
    BAD_CONNECTION = 2
    """No endpoint could be reached for the list of members."""
    UNKNOWN_COMMAND = 3
    SERVER_ERROR = 4
    """An operation on a key failed."""
    UNHEALTHY = 5


class CommandError(StrakeError):
    """An error with an exit code. The message is printed without a prefix."""

    def __init__(self, message: str, code: int = ExitCode.ERROR, hint: str = "") -> None:
        super().__init__(message, hint)
        self.code = code


def bad_args(message: str) -> CommandError:
    """Return the error for a missing argument of a key command."""
    return CommandError(f"Error:  {message}")


def failure(error: ClientError, code: int = ExitCode.SERVER_ERROR) -> CommandError:
    """Return a client error in the form that upstream uses for the key commands."""
    detail = f"\n{error.detail}" if isinstance(error, ClusterError) else ""
    return CommandError(f"Error:  {error.message}{detail}", code, error.hint)


@contextmanager
def server_errors() -> Iterator[None]:
    """Convert the client errors of a block with `failure`."""
    try:
        yield
    except ClientError as error:
        raise failure(error) from error


@contextmanager
def prefixed(prefix: str) -> Iterator[None]:
    """Put `prefix` before the message of a client error in the block."""
    try:
        yield
    except ClientError as error:
        raise CommandError(prefix + error.message, hint=error.hint) from error
