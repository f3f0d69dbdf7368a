"""A reason to wait, and the wording that its sentences share."""

from __future__ import annotations

import datetime
from collections.abc import Sequence
from typing import NamedTuple

from services.update_server.model import AwaitedMachine, NamedMachine, Reason


class Wait(NamedTuple):
    """A reason's code and its sentence. `until` is the time at which it ends, if that is known."""

    reason: Reason
    text: str
    until: float | None = None


def moment(time: float) -> str:
    """Format a time for a sentence."""
    return f"{datetime.datetime.fromtimestamp(time, datetime.UTC):%Y-%m-%d %H:%M} UTC"


def names_of(some: Sequence[AwaitedMachine | NamedMachine], total: int) -> str:
    """Name some of a `total` of machines."""
    names = ", ".join(machine.alias or machine.id for machine in some)
    return f"{names} and others" if total > len(some) else names
