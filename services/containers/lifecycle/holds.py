"""Keep podman's `prune` commands away from the images and volumes that containers need.

podman prunes what no container uses, and `podman system prune` removes stopped containers first.
But it spares a pod that has never run. So for a previous version, for a container that gear has
stopped, and for all volumes, gear puts a container that is never started into such a pod.

Such a container is called a *hold*. For example, when the user stops db, a hold refers to its image
and its volume, so `podman volume prune` leaves its data alone. A *pin* is a tag in
localhost/gear-pinned, which keeps an image from losing its last name.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterator
from contextlib import contextmanager

from services.containers.api.interrupts import uninterrupted
from services.containers.api.messages import Progress
from services.containers.host import local_images
from services.containers.lifecycle import deployments, inventory, store
from services.lib.errors import StrakeError
from services.lib.machine import podman

POD = "gear-holds"


@contextmanager
def maintained(progress: Progress, *, keeps: Collection[str] = ()) -> Iterator[None]:
    """Bring the pins and holds up to date after a block that changes records.

    An image that gear no longer needs is removed if it has no tag left, and nothing else uses it.
    Those in `keeps` stay.
    """
    images_before = needed_images()
    holds_before = _wanted()
    try:
        yield
    finally:
        with uninterrupted():
            if _wanted() != holds_before:
                update(progress)
            released = images_before - needed_images()
            local_images.unpin(released)
            local_images.remove_untagged(released.difference(keeps), progress)


def needed_images() -> set[str]:
    """Return the images that run, and those to which a rollback would return."""
    return deployments.images().union(*(record.image_ids for record in store.records()))


def update(progress: Progress, *, without: Collection[str] = ()) -> None:
    """Create the missing holds, and remove those no longer needed. The caller has gear's lock.

    Args:
        without: volumes that are about to be removed.
    """
    try:
        _update(without)
    except StrakeError as error:
        progress(f"warning: cannot protect images and volumes from pruning: {error.message}")


def _update(without: Collection[str]) -> None:
    # podman would create a missing volume, and so hide that its data is gone.
    existing = set(inventory.all_volumes()).difference(without)
    holds = {(image, tuple(sorted(volumes & existing))) for image, volumes in _wanted().items()}
    # A hold is named after its image and volumes, so the name shows whether it is current.
    wanted = {
        f"{POD}-{hashlib.sha256(repr(hold).encode()).hexdigest()[:12]}": hold
        for hold in sorted(holds)
    }
    listed = podman.run("ps", "--all", f"--filter=name=^{POD}-", "--format={{.Names}}").text.split()
    # A hold cannot be created for an image that has been removed already.
    missing = [
        name
        for name, (image, _) in wanted.items()
        if name not in listed and local_images.find_image(image)
    ]
    if missing and not listed:
        podman.run("pod", "create", "--replace", "--infra=false", "--share=", f"--name={POD}")
    for name in missing:
        image, volumes = wanted[name]
        podman.run(
            *("create", f"--pod={POD}", f"--name={name}", "--pull=never", "--network=none"),
            *("--image-volume=ignore", "--no-healthcheck", "--entrypoint=/dev/null"),
            *(f"--volume={volume}:/held/{number}:ro" for number, volume in enumerate(volumes)),
            image,
        )
    if listed and not wanted:
        podman.run("pod", "rm", "--force", "--ignore", POD)
    elif surplus := [name for name in listed if name not in wanted]:
        podman.run("rm", "--ignore", *surplus)


def _wanted() -> dict[str, set[str]]:
    """Return the images to hold, each with the volumes that are held with it.

    A started container's image needs no hold, but its volumes do, because the user may stop it with
    `docker stop`, unseen by gear. The volumes of the containers that a deployment is still creating
    are left out. They get their holds together, when the deployment ends.
    """
    records = store.records()
    claimed = deployments.all_claims()
    running = [
        container
        for container, *_ in records
        if container.started and not container.socket_activated
    ]
    running_images = {container.image_id for container in running}
    being_deployed = (container for container in running if container.name in claimed)
    deferred_volumes = {
        volume for container in being_deployed for volume in container.named_volumes
    }
    wanted = {image: set[str]() for image in deployments.images() - running_images}
    for record in records:
        for version in filter(None, (record.container, record.previous)):
            to_hold = version.named_volumes - deferred_volumes
            if version.image_id not in running_images or to_hold:
                wanted.setdefault(version.image_id, set()).update(to_hold)
    return wanted
