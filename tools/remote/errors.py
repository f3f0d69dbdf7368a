"""The errors of remote execution."""

from services.lib.errors import StrakeError


class RemoteError(StrakeError):
    """A remote server cannot be used, or it did not return a usable result."""


class WorkerError(StrakeError):
    """A worker cannot start on this host."""
