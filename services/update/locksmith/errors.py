"""The errors of the reboot lock."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from services.update.errors import UpdateError


class LockError(UpdateError):
    """The lock, etcd or fleet cannot be reached, or refused a request."""


class RebootPostponedError(LockError):
    """The machine may not reboot yet, and the attempt changed nothing. It is retried soon.

    Attributes:
        holders: the machines that hold the lock, as in `locksmithctl status --json`.
    """

    def __init__(
        self,
        message: str,
        hint: str = "",
        *,
        command: str = "",
        holders: Sequence[Mapping[str, object]] = (),
    ) -> None:
        super().__init__(message, hint, command=command)
        self.holders = tuple(holders)
