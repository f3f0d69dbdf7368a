"""Tells the other parts of fleetd that running containers may have new addresses.

The container network calls `announce`, for example after it has moved containers to a new subnet.
Service discovery listens, and inspects the containers again to update their DNS records.
"""

from __future__ import annotations

from collections.abc import Callable

listeners: list[Callable[[], object]] = []


def announce() -> None:
    """Call every listener."""
    for listener in listeners:
        listener()
