"""Keep a container from starting without the data that it has in the host's directories.

Two mechanisms do that. A deployment's container mounts the place to which a path led when gear
checked it, so a changed symbolic link has no effect until gear has compared both places. And each
start is checked against the last sighting of those places.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import PurePosixPath
from typing import Any

from services.containers.api.errors import Conflict, Invalid
from services.containers.host import paths, sightings, storage
from services.containers.lifecycle import deployments, store
from services.containers.model.container import Container, Volume


def losses(container: Container) -> dict[str, str]:
    """Return what has happened to each place that an installed container has lost."""
    return {
        mount.source: loss for mount in storage.directories(container) if (loss := _loss(mount))
    }


def require(new: Container, users: Sequence[Container] | None = None) -> None:
    """Raise Conflict if a container would start on a lost place.

    Args:
        users: the containers whose data counts. By default, those are all installed ones.
    """
    if not (places := {mount.source for mount in storage.directories(new)}):
        return
    for user in users or [record.container for record in store.records()]:
        for mount in storage.directories(user):
            if mount.source in places and (loss := _loss(mount)):
                raise _refusal(user.name, loss)


def accept(container: Container) -> bool:
    """Take a container's places as they are now, and return whether one of them was lost."""
    lost = losses(container)
    for mount in storage.directories(container):
        path = PurePosixPath(mount.source)
        may_be_new = mount.source in lost or sightings.is_volatile(mount.source)
        if may_be_new and not paths.real(path).exists():
            paths.make_directory(path)
        if mount.source in lost:
            sightings.forget(mount.source)
        sightings.note(mount.source, is_written=not mount.read_only)
    return bool(lost)


def measure(container: Container) -> None:
    """Remember how much a container has written since its start."""
    for mount in storage.directories(container):
        if not (mount.read_only or _loss(mount)):
            sightings.note(mount.source, is_written=True)


def history(container: Container) -> dict[str, Any]:
    """Return what an undo needs to take `accept` back."""
    lost = {place: sightings.find(place) for place in losses(container)}
    return {"Sightings": lost} if lost else {}


def reinstate(container: Container, document: Mapping[str, Any]) -> None:
    """Count the places in a `history` as lost again. Raises Invalid."""
    try:
        for mount in storage.directories(container):
            if fields := document.get("Sightings", {}).get(mount.source):
                sightings.save(sightings.Sighting(*fields))
    except (TypeError, AttributeError) as error:
        raise Invalid("the History is not one that gear has reported") from error


def describe(container: Container) -> dict[str, Any]:
    """Return where each of a container's paths leads, and what is wrong with it."""
    relinked = storage.relinked(container)
    return {
        mount.source: {
            "Place": storage.real_path(placed.source),
            "IsRelinked": mount.source in relinked,
            "IsUnmounted": sightings.is_unmounted(placed.source),
            "Loss": sightings.loss(placed.source),
        }
        for mount, placed in zip(container.mounts, container.placed_mounts, strict=True)
        if placed in storage.directories(container)
    }


def follow_links(old: Container, new: Container, *, allow_empty: bool = False) -> Container:
    """Return `new` with the places to which its paths lead now.

    Raises Conflict if a deployment's container would then have less or older data than `old`.
    """
    if not (new.volumes and deployments.peers_of(new.name)):
        return replace(new, data_places=())
    places = {source: storage.resolved(source) for source in storage.data_directories(new)}
    new = replace(new, data_places=tuple(places.items()))
    had = {mount.path: mount for mount in old.placed_mounts}
    for mount in new.placed_mounts:
        original = had.get(mount.path, mount)
        is_given_up = allow_empty and original.is_host_path and _loss(original)
        if not (mount.read_only or is_given_up) and original.source != mount.source:
            _require_current_copy(new.name, original, mount)
    return new


def warnings(container: Container) -> Iterator[str]:
    name = container.name
    for loss in losses(container).values():
        yield f"{loss}, which keeps {name} from starting, also at boot"
    for source, place in storage.relinked(container).items():
        yield f"{source} leads elsewhere now, but {name} uses {place} until it is deployed again"


def _require_current_copy(name: str, original: Volume, copy: Volume) -> None:
    old = storage.contents(original.source)
    new = storage.contents(copy.source)
    if old.loss and not new.is_renamed(old):
        raise Conflict(
            f"{old.loss}, so gear cannot check that {copy.source} has the data of {name}",
            "mount its disk or bring the files back; or use `gear deploy` with --use-outdated",
        )
    if old.loss or old.identity == new.identity:
        return
    if new.is_behind(old):
        raise Conflict(
            f"{name} has its data in {original.source}, and {copy.source} is no current copy",
            "stop it and copy the data, or use `gear deploy` with --use-outdated",
        )
    for other, *_ in store.records() if old.files else ():
        if other.started and any(
            mount.source == original.source and not mount.read_only for mount in other.placed_mounts
        ):
            raise Conflict(
                f"{other.name} may still write to {original.source}, so {copy.source} may lack"
                " data",
                "stop it first",
                command=f"gear stop {other.name}",
            )


def _loss(mount: Volume) -> str:
    return sightings.loss(mount.source) if mount.read_only else storage.loss(mount.source)


def _refusal(name: str, loss: str) -> Conflict:
    return Conflict(
        f"{name} would start without its data: {loss}",
        "mount its disk or bring the files back; or go on with what is there",
        command=f"gear start --allow-empty {name}",
    )
