"""The TUF client's exceptions. Each message names the affected file or role and the problem."""

from __future__ import annotations

from services.lib.errors import StrakeError


class TrustError(StrakeError):
    """The base class: repository content failed verification or could not be downloaded."""


class RootError(TrustError):
    """The pinned root is not valid root metadata."""


class SignatureError(TrustError):
    """Metadata is signed by fewer trusted keys than its threshold."""


class RollbackError(TrustError):
    """Metadata is older than the version that the client already trusts (rollback attack)."""


class ExpiredError(TrustError):
    """Metadata has expired: it was not re-signed in time, or this is a freeze attack."""


class ClockError(TrustError):
    """The local clock is earlier than the time at which the metadata was signed."""


class MismatchError(TrustError):
    """A file's length or hash differs from the signed metadata."""


class MetadataError(TrustError):
    """Metadata is malformed, inconsistent or incomplete."""


class EndlessDataError(TrustError):
    """A server sent more than a file's maximum length (endless data attack)."""


class SlowDownloadError(TrustError):
    """A server sent data below the minimum rate (slow retrieval attack)."""


class UnreachableError(TrustError):
    """A file could not be downloaded."""


class ServerBusyError(UnreachableError):
    """The server asked the client to come back after `retry_after_s` seconds."""

    def __init__(self, message: str, hint: str = "", *, retry_after_s: float) -> None:
        super().__init__(message, hint)
        self.retry_after_s = retry_after_s


class RangeNotSupportedError(TrustError):
    """A byte range was requested, but the source does not support range requests."""


class TestKeyError(TrustError):
    """A production channel is signed with the publicly known test keys."""

    __test__ = False


class NotFoundError(TrustError):
    """The repository has no such channel, release or file."""
