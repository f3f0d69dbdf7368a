"""The error of an import."""

from __future__ import annotations

from services.lib.errors import StrakeError


class MigrationError(StrakeError):
    """The source cannot be read, or the cluster does not take its contents."""
