"""The error type for building and reading Python packages."""

from __future__ import annotations

from services.lib.errors import StrakeError


class WheelError(StrakeError):
    """The sources cannot be packaged, or a package cannot be read."""
