"""The alarm about machines that run a version which they should have left."""

from __future__ import annotations

import enum
from dataclasses import dataclass


class AlarmCause(enum.StrEnum):
    WITHDRAWN = "withdrawn"
    HALTED = "halted"
    OUTDATED = "outdated"
    """The machines have waited a day for a newer version."""


@dataclass(frozen=True, slots=True)
class NamedMachine:
    id: str
    alias: str
    version: str


@dataclass(frozen=True, slots=True)
class Alarm:
    """The machines of a group that should have left `versions` for one cause.

    Attributes:
        text: a sentence with the cause, the number of machines and some of their names.
        named: the first few of the machines.
    """

    cause: AlarmCause
    versions: tuple[str, ...]
    text: str
    machines: int = 0
    named: tuple[NamedMachine, ...] = ()
