"""Tells the other parts of fleetd that running containers may have new addresses."""

from __future__ import annotations

from collections.abc import Callable

listeners: list[Callable[[], object]] = []


def announce() -> None:
    """Call every listener."""
    for listener in listeners:
        listener()
