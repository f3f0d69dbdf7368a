"""The one rule that says which of root's podman images are unused.

An image is in use if one of these holds:

1. A container has it, running or not, or gear has pinned it for a service or its rollback.
2. It is one of the last two images with which a container of some name has started in the last 30
   days. That covers units that get their image from a script, or that are not on the machine now.
   gear's containers do not count, because their pins say more.
3. A unit, a Quadlet, or a file of variables or YAML that one of those reads, names it.
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, TypedDict

from services.lib import proc
from services.lib.errors import StrakeError
from services.lib.machine import podman

UNIT_DIRECTORIES = (
    "/etc/systemd/system",
    "/run/systemd/system",
    "/usr/lib/systemd/system",
    "/etc/containers/systemd",
    "/run/containers/systemd",
    "/usr/share/containers/systemd",
    "/run/fleet/units",
)
_PINNED = "localhost/gear-pinned:"
_RECENT = "-30d"
_MAX_FILE_BYTES = 1 << 20


class Image(TypedDict):
    id: str
    names: list[str]
    bytes: int
    is_local: bool
    """Whether it has a name that no registry serves, so that it cannot be pulled again."""


def unused(listed: Iterable[Mapping[str, Any]], references: Collection[str]) -> list[Image]:
    """Return the images of `podman images --format json` that nothing has or refers to.

    A reference is an image's name, ID or digest. One that ends in a colon means any tag.
    """
    used_names = {_short_name(reference) for reference in references}
    used_ids = {_short_id(reference) for reference in references}
    by_id: dict[str, Image] = {}
    for image in listed:
        image_names = image.get("Names") or []
        identifier = image["Id"]
        is_held = image.get("Containers") or image.get("ReadOnly")
        is_pinned = any(name.startswith(_PINNED) for name in image_names)
        is_named = any(
            name in used_names or name.rpartition(":")[0] + ":" in used_names
            for name in map(_short_name, image_names)
        )
        ids = (identifier, image.get("Digest") or identifier, *(image.get("RepoDigests") or ()))
        is_identified = any(_short_id(text) in used_ids for text in ids)
        if not (is_held or is_pinned or is_named or is_identified):
            is_local = any(name.startswith("localhost/") for name in image_names)
            by_id[identifier] = Image(
                id=identifier, names=image_names, bytes=image["Size"], is_local=is_local
            )
    return sorted(by_id.values(), key=lambda image: -image["bytes"])


def recently_started(events: Iterable[Mapping[str, Any]]) -> set[str]:
    """Return the last two images of each container name, from podman's entries in the journal."""
    by_name: dict[str, list[str]] = {}
    for event in events:
        name = str(event.get("PODMAN_NAME"))
        image = str(event.get("PODMAN_IMAGE"))
        # gear, the manager of containers, runs services in units named `ctr-NAME`, and one-off
        # commands in containers with the two prefixes below.
        is_gears = re.search('"PODMAN_SYSTEMD_UNIT":"ctr-', str(event.get("PODMAN_LABELS")))
        if not (is_gears or name.startswith(("gear-run-", "gear-release-"))):
            others = [old for old in by_name.get(name, ()) if old != image]
            by_name[name] = [*others[-1:], image]
    return {image for images in by_name.values() for image in images}


def references_in(text: str) -> set[str]:
    """Return the words of a unit that may name an image. `app:${TAG}` gives `app:`."""
    settings = re.sub(r"(?m)^\s*(#|;|Description=|Documentation=).*", "", text)
    without_variable_tags = re.sub(r":[\w.-]*[$%]", ": ", settings)
    return set(re.findall(r"[\w./:@-]+", without_variable_tags))


def find() -> list[Image]:
    """Return the unused images of this machine."""
    fields = "--output-fields=PODMAN_NAME,PODMAN_IMAGE,PODMAN_LABELS"
    argv = ["journalctl", "--quiet", "--all", "--output=json", fields, f"--since={_RECENT}"]
    lines = proc.run([*argv, "PODMAN_EVENT=start", "_UID=0"]).text.splitlines()
    references = recently_started(map(json.loads, lines)).union(*map(references_in, _unit_texts()))
    return unused(json.loads(podman.run("images", "--format", "json").text or "[]"), references)


def remove(identifiers: Collection[str], *, only_untagged: bool = False) -> int:
    """Remove those of the given images that are unused, and return their number.

    Raises:
        StrakeError: some could not be removed.
    """
    chosen = [image for image in find() if image["id"] in identifiers]
    if only_untagged:
        chosen = [image for image in chosen if not image["names"]]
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


def _short_name(reference: str) -> str:
    """Return an image's name and tag without its registry and path, which a unit may leave out."""
    name = reference.rpartition("/")[2]
    return name if ":" in name else f"{name}:latest"


def _short_id(reference: str) -> str:
    """Return the first 12 digits of an ID or a digest, which is how podman abbreviates them."""
    return reference.rpartition(":")[2][:12]


def _unit_texts() -> Iterator[str]:
    for path in (path for top in UNIT_DIRECTORIES for path in Path(top).rglob("*")):
        text = _read(path)
        yield text
        for name in re.findall(r"(?m)^(?:EnvironmentFile|Yaml)=-?(.+)", text):
            yield _read(path.parent / name.strip())


def _read(path: Path) -> str:
    with suppress(OSError):
        if path.is_file() and path.stat().st_size <= _MAX_FILE_BYTES:
            return path.read_text(errors="replace")
    return ""
