"""Tells the machine's list of problems that provisioning is at work, and what it is doing.

Every user can read that list, so it names a server, but no URL: its path can be a secret.
"""

from __future__ import annotations

import re
from enum import StrEnum
from pathlib import Path

from services.lib.machine import problems

_SOURCE = "config"
_URL = re.compile(r"\b(https?://)(?:[^\s/]*@)?([^\s/?#]+?)(?:[/?#]\S*?)?(?=:?(?:\s|$))")


class Stage(StrEnum):
    """The subject of the problem."""

    WAITING = "waiting"
    APPLYING = "applying"
    """Meanwhile, `strakectl health` does not list the mounts and units that are still to come."""
    RUNNING = "running"


def announce(stage: Stage, text: str, directory: Path = problems.DIRECTORY) -> None:
    """Post what provisioning is doing, in place of the previous text."""
    message = "provisioning is in progress: " + _URL.sub(r"\1\2", text)
    hint = "wait, or see the details: sudo strakectl config status"
    problems.post(
        _SOURCE, [problems.Problem("provisioning", message, hint, subject=stage)], directory
    )


def finish(directory: Path = problems.DIRECTORY) -> None:
    """Withdraw the problem."""
    problems.post(_SOURCE, [], directory)
