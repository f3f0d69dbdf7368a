"""Which images a build may use. A push gets no image of another application, and no login."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from services.containers.api.errors import Forbidden, Invalid
from services.containers.build import s2i
from services.containers.build.spec import Pusher
from services.containers.model.names import check_image
from services.containers.trust import admission, names
from services.lib.machine import podman

_TRANSPORT = re.compile(r"(containers-storage|docker-daemon|\w+-archive|oci|dir|tarball|sif):|.*:/")
_ORIGIN = f"{s2i.LABELS}build.source-location"


class Stored(NamedTuple):
    """An image in the host's store. `origin` is its source, if gear has built it."""

    id: str
    names: Sequence[str]
    origin: str = ""


class Use(NamedTuple):
    """The image of a container, by its ID and by the name under which it was installed."""

    id: str
    name: str


def check_name(name: str) -> str:
    """Return the name of an image. podman would open the path in one that has a transport."""
    if _TRANSPORT.match(check_image(name)):
        raise Invalid(f"this build cannot use {name}", "write [REGISTRY/]NAME[:TAG]")
    return name


def find(name: str) -> Stored | None:
    done = podman.run("image", "inspect", "--", name, check=False)
    if done.returncode:
        return None
    image = json.loads(done.stdout)[0]
    origin = (image.get("Labels") or {}).get(_ORIGIN, "")
    return Stored(image["Id"], image.get("RepoTags") or [], origin)


def is_allowed(name: str, allowed: Iterable[str]) -> bool:
    """Return whether a qualified name is on the owner's list. Without a tag, any tag matches."""
    for entry in allowed:
        # A short entry can mean an image of a registry or a local one.
        readings = {names.qualified(entry), _local(entry)}
        has_version = re.search("[:@]", entry.rpartition("/")[2])
        if name in readings:
            return True
        if not has_version and names.repository(name) in map(names.repository, readings):
            return True
    return False


def _local(entry: str) -> str:
    return names.qualified(f"localhost/{entry.removeprefix('localhost/')}")


def is_private(name: str, image: Stored, pusher: Pusher, others: Iterable[Use]) -> bool:
    """Return whether a stored image may hold another application's code or secrets.

    It may if `name` is only its ID or gear's pinning tag, or if gear has built it from a source
    other than the pusher's repository. An image that gear has not built is private if it has no
    name, or if one of `others` uses it or another image of its repository.
    """
    if admission.is_by_id(name, image.id, image.names):
        return True
    if image.origin:
        return image.origin != pusher.origin
    tags = (tag for tag in image.names if not tag.startswith(admission.PINNED))
    repositories = {names.repository(tag) for tag in tags}
    if not repositories:
        return True
    return any(use.id == image.id or repositories & _repositories_of(use) for use in others)


def _repositories_of(use: Use) -> set[str]:
    """Return the repositories that the name of a used image can mean."""
    return {names.repository(names.qualified(use.name)), names.repository(_local(use.name))}


def other_uses(pusher: Pusher) -> list[Use]:
    """Return the images of gear's other containers, and of those that podman runs for others."""
    uses = [Use(*other_image) for other_image in pusher.other_images]
    for container in json.loads(podman.run("ps", "--all", "--format=json").stdout):
        is_gears = container["Names"][0].startswith(("ctr-", "gear-build-"))
        if container.get("ImageID") and not is_gears:
            uses.append(Use(container["ImageID"], container["Image"]))
    return uses


def has_login(name: str) -> bool:
    """Return whether root is logged in to an image's registry, or to a part of it."""
    scopes = [scope for scope in names.enclosing(names.repository(name)) if "*" not in scope]
    return any(
        podman.run("login", "--get-login", scope, check=False).returncode == 0 for scope in scopes
    )


def refusal(name: str, pusher: Pusher, reason: str) -> Forbidden:
    return Forbidden(
        f"a push cannot use the image {name}: {reason}",
        "check the name, or ask the host's administrator to allow it",
        command=f"gear create-repo {pusher.repository} --allow-image {name}",
    )
