"""Call podman, and ask it about one image or volume."""

from __future__ import annotations

import json
import os
import re
from typing import Any

from services.containers.api.errors import Invalid, NotFound
from services.lib import proc

_NAMES = {
    "image": re.compile(r"[a-zA-Z0-9\[][\w.:/@\[\]-]*", re.ASCII),
    "volume": re.compile(r"[a-zA-Z0-9][\w.-]*", re.ASCII),
}
_MISSING = re.compile(r"image not known|no such (volume|object)")


def podman(*arguments: str) -> str:
    return proc.run(["podman", *arguments], base=os.environ).text


def checked_name(kind: str, name: str) -> str:
    if not _NAMES[kind].fullmatch(name):
        raise Invalid(f"{name!r} is not a valid {kind} name")
    return name


def inspect(kind: str, name: str) -> dict[str, Any]:
    """Return what podman knows about an `image` or a `volume`. Raises NotFound."""
    try:
        found: dict[str, Any] = json.loads(podman(kind, "inspect", checked_name(kind, name)))[0]
    except proc.ProgramFailed as error:
        # podman also finds a volume by the start of its name, and fails if several match.
        if not _MISSING.search(error.tail) and "more than one result" not in error.tail:
            raise
        found = {}
    if not found or (kind == "volume" and found["Name"] != name):
        raise NotFound(f"there is no {kind} {name}", "list them", command=f"sudo podman {kind} ls")
    return found
