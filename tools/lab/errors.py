"""Errors from starting and controlling lab systems."""

from services.lib.errors import StrakeError


class LabError(StrakeError):
    """A lab system failed to boot or to stop."""


class NotAllowed(LabError):
    """Containers are unavailable to this user or on this host, or do not support an operation."""
