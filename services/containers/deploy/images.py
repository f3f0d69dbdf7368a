"""Decide which image each host runs, and bring it there before any container is changed.

For example, the user has built `localhost/app` on host1, and later again on host2. Both hosts then
run host2's newer image, which is copied to host1. An image that no host has is copied from this
machine if it was built here, and is otherwise pulled from its registry.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from services.containers.api.errors import Forbidden, NotFound
from services.containers.api.messages import Progress
from services.containers.client import LOCAL, Client, Host
from services.containers.deploy.survey import SurveyedHost, each
from services.containers.host import queries
from services.containers.transfer.copy import copy_image
from services.lib.errors import StrakeError


class ImageSource(NamedTuple):
    """How a machine gets an image. `name` is an ID in a rollback."""

    machine: SurveyedHost
    name: str
    id: str = ""
    """The image's ID. It is empty if the image has to be pulled."""
    source: Host | None = None
    """The host to copy it from."""
    built: bool = False
    """Whether it was built there, so that a registry's image of that name is another one."""
    fresh: bool = False
    """Whether the registry is asked even if the machine has the image."""

    @property
    def host(self) -> Host:
        return self.machine.host


def supply(
    machine: SurveyedHost, name: str, machines: Iterable[SurveyedHost], pull: bool = False
) -> ImageSource:
    """Choose the image for a name. Of those that were built on the hosts, the newest wins.

    With `pull`, the registry has the last word on a name that no host has built.
    """
    own = machine.images.get(name)
    candidates = [
        (other.images[name], other.host)
        for other in machines
        if name in other.images and other.architecture == machine.architecture and "@" not in name
    ]
    best, best_host = max(
        candidates, key=lambda pair: (pair[0].built, pair[0].created), default=(None, None)
    )
    newest_build = best if best and best.built else None
    if pull and not newest_build and not name.startswith("localhost/"):
        return ImageSource(machine, name, own.id if own else "", fresh=True)
    if own:
        is_outdated = newest_build and (not own.built or newest_build.created > own.created)
        if not is_outdated:
            return ImageSource(machine, name, own.id)
    if best:
        return ImageSource(machine, name, best.id, best_host, built=best.built)
    return ImageSource(machine, name)


def deliver(
    client: Client, supplies: Sequence[ImageSource], say: Progress, *, exact: bool
) -> list[ImageSource]:
    """Copy and pull images, and return the supplies with their IDs.

    Args:
        exact: whether the names are IDs of images that have run before.
    """

    def pull(item: ImageSource) -> ImageSource:
        body = {"Images": [item.name]} | ({"Fresh": [item.name]} if item.fresh else {})
        ids = client.request(item.host, "POST", "/deployments/pull", body).data
        return item._replace(id=ids[item.name])

    def bring(item: ImageSource) -> ImageSource:
        if item.fresh:
            return pull(item)
        source = item.source or (None if item.id or exact else _own_build(client, item))
        if source:
            say(f"copy the image {item.name} from {source} to {item.host}")
            try:
                copy_image(client, source, item.host, item.name)
            except Forbidden:
                # A host with a signature policy takes a signed image only from its registry.
                is_built = item.built or not item.source
                if exact or is_built or item.name in item.machine.images:
                    raise
            queries.forget("image")
        if exact and not item.id:
            raise NotFound(f"no host has the image {item.name[:12]} of the previous version")
        # For an image that the host has, this only applies its signature policy.
        return item if exact else pull(item)

    # An unknown image must be found before any other is copied.
    unknown = [item for item in supplies if not item.id]
    brought = dict(zip(unknown, each(client, unknown, bring), strict=True))
    return each(client, supplies, lambda item: brought.get(item) or bring(item))


def _own_build(client: Client, item: ImageSource) -> Host | None:
    """Return this machine if it has built the image, which may be anywhere gear runs."""
    try:
        found = client.request(LOCAL, "GET", "/image", query={"name": item.name}).data
    except StrakeError:
        return None
    return LOCAL if found["Name"].startswith("localhost/") else None
