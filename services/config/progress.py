"""Shows in `strakectl health` that provisioning is still running, and what it is doing.

It does so by posting a problem, such as "provisioning is in progress: downloading from
https://example.org". Every user can read the problems, so each URL is cut down to its server: the
login, the path and the query may be secrets.
"""

from __future__ import annotations

import re
from enum import StrEnum
from pathlib import Path

from services.lib.machine import problems

_SOURCE = "config"
_URL = re.compile(r"\b(https?://)(?:[^\s/]*@)?([^\s/?#]+?)(?:[/?#]\S*?)?(?=:?(?:\s|$))")
"""A URL. The two groups are its scheme and its server. A trailing colon is not part of it."""


class Stage(StrEnum):
    """What provisioning is doing. The value becomes the `subject` of the posted problem."""

    WAITING = "waiting"
    """It waits for the network or for a download."""
    APPLYING = "applying"
    """It changes the machine.

    Meanwhile, `strakectl health` hides the problems that the config may still solve, such as a disk
    that is not mounted.
    """
    RUNNING = "running"
    """It runs the config's commands."""


def announce(stage: Stage, text: str, directory: Path = problems.DIRECTORY) -> None:
    """Post what provisioning is doing, in place of the previous text."""
    message = "provisioning is in progress: " + _URL.sub(r"\1\2", text)
    hint = "wait, or see the details: sudo strakectl config status"
    problems.post(
        _SOURCE, [problems.Problem("provisioning", message, hint, subject=stage)], directory
    )


def finish(directory: Path = problems.DIRECTORY) -> None:
    """Remove the problem that `announce` has posted."""
    problems.post(_SOURCE, [], directory)
