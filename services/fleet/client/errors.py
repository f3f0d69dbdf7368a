"""The errors of fleet's client."""

from __future__ import annotations

from services.lib.errors import StrakeError


class FleetError(StrakeError):
    """fleet refused a request, or a unit did not reach its state."""


class ApiError(FleetError):
    """A failed API request. `code` is the HTTP status, or 0 if there was no response."""

    def __init__(self, message: str, code: int = 0, hint: str = "") -> None:
        super().__init__(message, hint)
        self.code = code


def too_old() -> FleetError:
    """Return the refusal for a server that lacks a route which the command needs."""
    return FleetError(
        "fleet on the cluster's members is too old for this command",
        "update the members to base 2027-01-04 or later",
    )
