"""The errors of the update server."""

from __future__ import annotations

from services.lib.errors import StrakeError


class ServerError(StrakeError):
    """The base class of the server's errors."""


class InvalidError(ServerError):
    """A value is not valid."""


class NotFoundError(ServerError):
    """An object does not exist."""


class ConflictError(ServerError):
    """The current state of an object does not allow the change."""


class UnavailableError(ServerError):
    """The database cannot be reached, or cannot store the change."""


class DamagedError(UnavailableError):
    """SQLite's file is corrupt."""


class RepositoryMovedError(ServerError):
    """The repository has moved to another place, so what is left here is out of date."""
