"""The exception classes of `tools.debian`."""

from __future__ import annotations

from services.lib.errors import StrakeError


class DebianError(StrakeError):
    """Base class of the errors in this package."""


class SignatureError(DebianError):
    """A Release file or index fails verification, has expired, or is dated in the future."""


class MirrorError(DebianError):
    """No mirror is configured, or a request to the mirror failed."""


class MissingError(MirrorError):
    """The mirror is reachable but does not have the file."""


class RefusedError(MirrorError):
    """The mirror is reachable, but does not let us have the file."""


class MirrorBusyError(MirrorError):
    """The server is overloaded, or limits requests. `retry_after_s` is 0 if it named no pause."""

    def __init__(self, message: str, hint: str, retry_after_s: float) -> None:
        super().__init__(message, hint)
        self.retry_after_s = retry_after_s


class PackageError(DebianError):
    """A package is missing from the mirror, or does not match its locked hash and size."""


class LockError(DebianError):
    """A lock file or package list is missing or malformed."""


class ResolveError(DebianError):
    """The requested packages cannot be installed together."""


class DebError(DebianError):
    """A .deb file is malformed or would write outside its tree."""


class TreeError(DebianError):
    """A tools tree cannot be created, or does not match its manifest."""


class StoreError(DebianError):
    """The store cannot be written."""
