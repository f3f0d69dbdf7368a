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
from services.containers.client import LOCAL, Client, Host, logins
from services.containers.deploy.survey import SurveyedHost, each
from services.containers.host import queries
from services.containers.transfer.copy import copy_image
from services.lib.errors import StrakeError


class ImageSource(NamedTuple):
    """How a machine gets an image. In a rollback, `name` is the image's ID."""

    machine: SurveyedHost
    name: str
    id: str = ""
    """The image's ID. It is empty if none of the deployment's hosts has the image."""
    source: Host | None = None
    """The host to copy the image from, or None if it is in place or has to be pulled."""
    built: bool = False
    """Whether the image was built on a host, so that no registry has it."""
    fresh: bool = False
    """Whether the registry is asked even if the machine has the image."""

    @property
    def host(self) -> Host:
        return self.machine.host


def supply(
    machine: SurveyedHost, name: str, machines: Iterable[SurveyedHost], pull: bool = False
) -> ImageSource:
    """Choose which image a name means for a machine, and where the machine gets it.

    The first case that applies decides:

    1. A host has built an image of this name. The newest such build is used.
    2. `pull` is set, and the name is not in `localhost/`. The image is pulled again.
    3. The machine has an image of this name, and keeps it.
    4. Another host has one. The newest is copied.
    5. No host has one. The result has no ID, and `deliver` must find the image.

    Only hosts of the same architecture count. A name with a digest (`@`) is never copied from them.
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
        exact: whether this is a rollback. The names are then image IDs, and nothing is pulled.
    """

    def pull(item: ImageSource) -> ImageSource:
        body = {"Images": [item.name]} | ({"Fresh": [item.name]} if item.fresh else {})
        ids = logins.retried(
            lambda login: client.request(item.host, "POST", "/deployments/pull", body | login),
            lambda: item.name,
        ).data
        return item._replace(id=ids[item.name])

    def bring(item: ImageSource) -> ImageSource:
        if item.fresh:
            return pull(item)
        source = item.source
        if not (source or item.id or exact):  # No host has the image, but this machine may.
            source = _own_build(client, item)
        if source:
            say(f"copy the image {item.name} from {source} to {item.host}")
            _copy(client, source, item, exact=exact)
        if exact and not item.id:
            raise NotFound(f"no host has the image {item.name[:12]} of the previous version")
        # If the host has the image by now, `pull` only applies the host's signature policy to it.
        return item if exact else pull(item)

    # The images that no host has come first. If one of their names is wrong, the command then fails
    # before it has spent time on copying the others.
    unknown = [item for item in supplies if not item.id]
    brought = dict(zip(unknown, each(client, unknown, bring), strict=True))
    return each(client, supplies, lambda item: brought.get(item) or bring(item))


def _copy(client: Client, source: Host, item: ImageSource, *, exact: bool) -> None:
    try:
        copy_image(client, source, item.host, item.name)
    except Forbidden:
        # The target's signature policy has refused the copy, because it accepts a signed image only
        # from its registry. The caller pulls instead, except where that cannot help. A rollback
        # pulls nothing, and no registry has a built image. And a target with another image of this
        # name would keep that image, and not pull.
        is_built = item.built or not item.source  # Without a source, it was built here.
        has_other_image = item.name in item.machine.images
        if exact or is_built or has_other_image:
            raise
    queries.forget("image")


def _own_build(client: Client, item: ImageSource) -> Host | None:
    """Return `LOCAL` if the image was built on the machine that runs the command, or else None.

    That machine may be a laptop without podman, so an error only means that it lacks the image.
    """
    try:
        found = client.request(LOCAL, "GET", "/image", query={"name": item.name}).data
    except StrakeError:
        return None
    return LOCAL if found["Name"].startswith("localhost/") else None
