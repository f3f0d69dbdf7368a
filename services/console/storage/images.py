"""Finds and removes the system's podman images that nothing needs.

Unlike `podman image prune --all`, this spares the images of services that are stopped.
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, TypedDict

from services.lib import proc
from services.lib.errors import StrakeError
from services.lib.machine import podman

UNIT_DIRECTORIES = ("/etc/systemd/system", "/etc/containers/systemd", "/run/fleet/units")

_PINNED = "localhost/gear-pinned"
"""gear tags the current and the previous image of each of its containers in this repository."""


class Image(TypedDict):
    id: str
    names: list[str]
    bytes: int


def unused(listed: Iterable[Mapping[str, Any]], units: str) -> list[Image]:
    """Return the images of `podman images --format json` that no container or unit refers to."""
    words = set(re.findall(r"[\w./:@-]+", units))
    repositories = {_repository(word) for word in words}
    digests = {word.rpartition(":")[2][:12] for word in words}
    found: dict[str, Image] = {}
    for image in listed:
        names, identifier = image.get("Names") or [], image["Id"]
        if image.get("Containers") or image.get("ReadOnly"):
            continue
        if any(name.startswith(_PINNED) or _repository(name) in repositories for name in names):
            continue
        if not digests & {identifier[:12], image.get("Digest", identifier).rpartition(":")[2][:12]}:
            found[identifier] = Image(id=identifier, names=names, bytes=image["Size"])
    return sorted(found.values(), key=lambda image: -image["bytes"])


def _repository(reference: str) -> str:
    """Return the last part of an image's name. A unit may use a short name, or a variable tag."""
    return re.split("[:@]", reference.rpartition("/")[2])[0]


def find() -> list[Image]:
    """Return the unused images of this machine."""
    texts = []
    for path in (path for top in UNIT_DIRECTORIES for path in Path(top).rglob("*")):
        with suppress(OSError):
            texts += [path.read_text(errors="replace")] if path.is_file() else []
    listed = json.loads(podman.run("images", "--format", "json").text)
    return unused(listed, "\n".join(texts))


def remove(identifiers: Collection[str]) -> int:
    """Remove those of the given images that are still unused, and return their number.

    Raises:
        StrakeError: some could not be removed.
    """
    chosen = [image for image in find() if image["id"] in identifiers]
    failures = []
    for image in chosen:
        # An ID with several names would need --force, which also removes containers.
        try:
            podman.run("rmi", "--", *(image["names"] or [image["id"]]))
        except proc.ProgramFailed as error:
            failures.append(error.message)
    if failures:
        raise StrakeError(f"{len(failures)} of {len(chosen)} images remain: {failures[0]}")
    return len(chosen)
