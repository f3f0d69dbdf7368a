"""Update errors. An operation that raises one has not changed which release boots next."""

from __future__ import annotations

from services.lib.errors import StrakeError


class UpdateError(StrakeError):
    """Base class for a failed update."""


class NotMarkedGoodError(UpdateError):
    """The running release has not been marked good yet."""


class NoSpaceError(UpdateError):
    """The release does not fit into the slot, the ESP or /var."""


class FullError(NoSpaceError):
    """/var has too little free space. It lacks `missing` bytes."""

    missing = 0


class IntegrityError(UpdateError):
    """Data that was downloaded, rebuilt or read back does not match the signed release."""


class UnsupportedError(UpdateError):
    """The machine lacks something that the update needs, such as the A/B disk layout."""


class NotOfferedError(UpdateError):
    """The requested release is not available."""


class UpdateServerError(UpdateError):
    """The update server gave no usable answer. `retry_after_s` is 0 unless it named a pause."""

    def __init__(self, message: str, hint: str = "", retry_after_s: float = 0) -> None:
        super().__init__(message, hint)
        self.retry_after_s = retry_after_s
