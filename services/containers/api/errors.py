"""Errors that carry an HTTP status. A client raises the same class that the handler raised.

The API follows that of geard, an earlier container daemon.
"""

from __future__ import annotations

from typing import Any

from services.lib.errors import StrakeError


class ApiError(StrakeError):
    """A request failed."""

    http_status = 500


class Invalid(ApiError):
    """The request is malformed, or asks for something impossible."""

    http_status = 400


class Forbidden(ApiError):
    """A policy refuses the request."""

    http_status = 403


class NotFound(ApiError):
    """The object does not exist."""

    http_status = 404


class Conflict(ApiError):
    """The object exists already, or is in use."""

    http_status = 409


class Unreachable(ApiError):
    """The host did not answer, or the connection broke."""

    http_status = 502


class Busy(ApiError):
    """The server is at one of its limits."""

    http_status = 503


class Slow(ApiError):
    """A container did not become healthy in time, but has been left running.

    It can write data, so stopping it or going back to the old version might do damage.
    """

    http_status = 504


def with_status(status: int, message: str, hint: str = "", *, command: str = "") -> ApiError:
    """Return an error of the class that belongs to an HTTP status."""
    kinds = (Invalid, Forbidden, NotFound, Conflict, Unreachable, Busy, Slow)
    kind = next((kind for kind in kinds if kind.http_status == status), ApiError)
    error = kind(message, hint, command=command)
    error.http_status = status
    return error


def status_of(error: StrakeError) -> int:
    """Return the error's `http_status`, or 500 if it has none."""
    return getattr(error, "http_status", 500)


def to_json(error: StrakeError) -> dict[str, Any]:
    """Return the body of an error response: geard's `Message`, and our `Hint` and `Command`."""
    fields = {"Message": error.message, "Hint": error.advice, "Command": error.command}
    return {name: value for name, value in fields.items() if value}


def from_json(status: int, document: dict[str, Any]) -> ApiError:
    """The inverse of `to_json`."""
    message, hint, command = (str(document.get(key, "")) for key in ("Message", "Hint", "Command"))
    return with_status(status, message or f"HTTP status {status}", hint, command=command)
