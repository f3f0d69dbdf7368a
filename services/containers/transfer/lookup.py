"""Ask podman about one image or volume."""

from __future__ import annotations

import json
import re
from typing import Any

from services.containers.api.errors import Invalid, NotFound
from services.containers.model.names import check_image
from services.lib import proc
from services.lib.machine import podman

_MISSING = re.compile(r"image not known|no such (volume|object)")


def check_volume(name: str) -> str:
    if not re.fullmatch(r"[a-zA-Z0-9][\w.-]*", name, re.ASCII):
        raise Invalid(f"{name!r} is not a valid volume name")
    return name


def inspect(kind: str, name: str) -> dict[str, Any]:
    """Return what podman knows about an `image` or a `volume`. Raises NotFound."""
    check = check_image if kind == "image" else check_volume
    try:
        found: dict[str, Any] = json.loads(podman.run(kind, "inspect", check(name)).text)[0]
    except proc.ProgramFailed as error:
        # podman also finds a volume by the start of its name, and fails if several match.
        if not _MISSING.search(error.tail) and "more than one result" not in error.tail:
            raise
        found = {}
    if not found or (kind == "volume" and found["Name"] != name):
        raise NotFound(f"there is no {kind} {name}", "list them", command=f"sudo podman {kind} ls")
    return found
