"""The error of the endpoints for members, statistics and authentication."""

from __future__ import annotations


class Refused(Exception):
    """A refused request. The response is `{"message": ...}`, with upstream's status and text."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status
        self.message = message


def auth_error(status: int, message: str) -> Refused:
    """Return an error about users and roles."""
    return Refused(status, f"auth: {message}")


def unauthorized() -> Refused:
    """Return the error for a caller who lacks the root role."""
    return Refused(401, "Insufficient credentials")
