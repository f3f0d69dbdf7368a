"""How a service adds to the machine's list of problems.

The login message, `strakectl health`, `strakectl status`, the web console and the metrics all show
that list. A service posts everything that currently needs the owner, and an empty list once
nothing does:

    problems.post("fleet", [Problem("quorum", "etcd has no quorum", "see: fleetctl health")])

Each source has one JSON file in /run, so a service posts again after a boot. The status commands
load this module, so it imports little.
"""

from __future__ import annotations

import contextlib
import json
import os
import stat
from collections.abc import Iterable
from pathlib import Path
from typing import Final, Literal, NamedTuple

DIRECTORY: Final = Path("/run/strake/problems")
"""Only root writes here.

A confined service posts to its own directory, and systemd-tmpfiles puts a link to its file here.
"""
MAX_BYTES: Final = 256 * 1024

Severity = Literal["warning", "critical"]


class Problem(NamedTuple):
    """Something that needs the machine's owner.

    Attributes:
        kind: a fixed name such as `disk-full`, for scripts and for the labels of metrics.
        message: what is wrong and why, in one line without a final period.
        hint: the next step, usually with a command.
        severity: `critical` if something does not work now, `warning` if it needs attention.
        subject: the path, unit or certificate concerned, if a kind can occur more than once.
        not_before: the Unix time until which the problem is hidden. With it, a service can post
            the expiry of a certificate ahead of time, and need not be running when it comes.
    """

    kind: str
    message: str
    hint: str
    severity: Severity = "warning"
    subject: str = ""
    not_before: float = 0


def post(source: str, found: Iterable[Problem], directory: Path = DIRECTORY) -> bool:
    """Replace the problems of a source. Return False if they could not be written.

    It never raises, and does not create the directory: on another Linux there is no list.
    """
    path = directory / f"{source}.json"
    temporary = directory / f".{source}.{os.urandom(6).hex()}"
    entries = [problem._asdict() for problem in found]
    try:
        if entries:
            temporary.write_text(json.dumps(entries))
            temporary.chmod(0o644)
            temporary.replace(path)
        else:
            path.unlink(missing_ok=True)
    except OSError:
        with contextlib.suppress(OSError):
            temporary.unlink()
        return False
    return True


def posted(now: float, directory: Path = DIRECTORY) -> list[Problem]:
    """Return the problems of all sources that are due. A file that is unusable is a problem too."""
    found = []
    for path in sorted(directory.glob("*.json")):
        try:
            entries = json.loads(_read(path))
            if not isinstance(entries, list):
                raise ValueError("it is not a JSON list")
            found += [_parse(entry) for entry in entries]
        except FileNotFoundError:
            continue
        except (OSError, ValueError, RecursionError) as error:
            reason = getattr(error, "strerror", None) or error
            message = f"{path} is not a readable list of problems: {reason}"
            hint = "correct the program that writes it, or delete it"
            found.append(Problem("unreadable-report", message, hint, subject=path.stem))
    return [problem for problem in found if problem.not_before <= now]


def _read(path: Path) -> bytes:
    # Without O_NONBLOCK, opening a named pipe would hang.
    with open(os.open(path, os.O_RDONLY | os.O_NONBLOCK), "rb") as file:
        status = os.fstat(file.fileno())
        if not stat.S_ISREG(status.st_mode) or status.st_size > MAX_BYTES:
            raise ValueError(f"it is not a regular file of at most {MAX_BYTES >> 10} KiB")
        return file.read(MAX_BYTES)


def _parse(entry: object) -> Problem:
    """Unknown fields are ignored, so that a later release can add some."""
    if not isinstance(entry, dict) or not {"kind", "message"} <= entry.keys():
        raise ValueError('each entry must be an object with "kind" and "message"')
    kind = entry["kind"]
    message = entry["message"]
    hint = entry.get("hint", "")
    subject = entry.get("subject", "")
    not_before = entry.get("not_before", 0)
    if not isinstance(not_before, int | float):
        raise ValueError("not_before is not a number")
    severity: Severity = "critical" if entry.get("severity") == "critical" else "warning"
    return Problem(str(kind), str(message), str(hint), severity, str(subject), not_before)
