"""Refuse settings that this host cannot obey, and warn of changes that may surprise.

The operations that install, start and stop a container call these functions. A refusal is a
Conflict, and each string that a function yields is a warning for the user.
"""

from __future__ import annotations

import time
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager

from services.containers.api.errors import Conflict
from services.containers.api.messages import Progress
from services.containers.host import local_images, network, paths, systemd
from services.containers.lifecycle import deployments
from services.containers.lifecycle.store import Record
from services.containers.lifecycle.transaction import read
from services.containers.model.container import DEFAULT_SLICE, Container
from services.containers.model.environment import Variables
from services.lib.machine import podman
from services.lib.text.sizes import exact_size


def removed_volumes(record: Record, new: Container, existing: Collection[str]) -> Iterator[str]:
    """Warn of each volume that the container has used before, but that no longer exists."""
    for volume in sorted((record.used_volumes & new.named_volumes).difference(existing)):
        yield f"the volume {volume} has been removed, so {new.name} starts with an empty one"


def check_container_name(
    container: Container, others: Sequence[Container], peers: Collection[str]
) -> None:
    """Raise Conflict if another container already has this container's `container_name`.

    podman would replace that other container at the start. The name may be taken over from one of
    the `peers`, which are the containers of the same deployment.
    """
    if not (name := container.container_name):
        return
    owner = next((other.name for other in others if other.podman_name == name), "")
    if owner and owner not in peers:
        raise Conflict(f"the container_name {name} is taken by {owner}", "choose another")
    # podman may also have such a container that gear has not installed. The label tells which unit
    # has started it, and so whether it is this container itself.
    template = '--format={{.Name}} {{index .Config.Labels "PODMAN_SYSTEMD_UNIT"}}'
    shown = podman.run("container", "inspect", template, name, check=False).text
    found, _, unit = shown.partition(" ")
    if found == name and not owner and unit.strip() != container.service:
        hint = "remove it; if it is Compose's, end the project with `docker compose down`"
        raise Conflict(f"podman has another container with the container_name {name}", hint)


def check_networks(container: Container) -> None:
    """Raise Conflict if the host cannot isolate a container's networks as its settings ask."""
    if container.settings.networks and not network.has_nftables():
        raise Conflict("networks need the program nft", "install the package nftables")
    for joined_network in container.settings.networks:
        if joined_network.internal and network.is_internal(joined_network.name) is False:
            raise Conflict(
                f"the network {joined_network.name} exists, and podman cannot make it internal",
                "give the network another name, or stop its containers and remove it",
                command=f"sudo podman network rm {joined_network.name}",
            )


def check_variables(
    new: Container, stored: Variables, variables: Variables, others: Sequence[Container]
) -> Iterator[str]:
    """Warn of the variables that an install removes from a container's environment.

    An *environment* is a named set of variables, which containers can share. `stored` is its
    content now, and `variables` its new content. If one of the `others` shares it, this raises
    Conflict.
    """
    if not (names := ", ".join(sorted(stored.keys() - variables.keys()))):
        return
    identifier = new.environment_id
    if users := [other.name for other in others if other.environment_id == identifier]:
        raise Conflict(
            f"this would remove {names} from the environment {identifier}, which {users[0]} uses",
            "install without variables, and add them afterwards (or pass --reset to replace all)",
            command=f"gear set-env {identifier} NAME=VALUE",
        )
    yield f"{new.name} loses the variables {names}"


def dropped_volumes(old: Container, new: Container, with_data: Collection[str]) -> Iterator[str]:
    """Warn of each place with data that the new version does not mount where the old one did.

    Args:
        with_data: the volumes and the host's directories that may hold data.
    """
    new_paths = {mount.source: mount.path for mount in new.mounts}
    for mount in old.mounts:
        if mount.read_only or mount.source not in with_data:
            continue
        if mount.source not in new_paths:
            yield (
                f"{new.name} no longer mounts {mount.source}, which keeps the data of {mount.path};"
                f" to use it again, add the volume {mount.source}:{mount.path}"
            )
        elif (mount.path, mount.source) not in {(kept.path, kept.source) for kept in new.mounts}:
            new_path = new_paths[mount.source]
            yield f"{new.name} now has {mount.source} at {new_path}, not {mount.path}"


def outdated_volumes(container: Container, existing: Collection[str]) -> Iterator[str]:
    mounted = container.named_volumes.intersection(existing)
    for volume, host in deployments.outdated_copies(mounted).items():
        yield f"the volume {volume} is an outdated copy: a deployment has moved its data to {host}"


def surprises(before: Record | None, new: Container, image: local_images.Image) -> Iterator[str]:
    """Warn of settings that are valid, but probably not what was meant."""
    yield from _swapped_ports(new, image)
    yield from _internal_networks(new)
    if before:
        yield from _rejected_image(before, new)
    yield from _ineffective_limits(new)


def _swapped_ports(new: Container, image: local_images.Image) -> Iterator[str]:
    for port in new.ports:
        exposed = image.exposed_ports if port.protocol == "tcp" else ()
        if port.external in exposed and port.internal not in exposed:
            yield (
                f"the image exposes port {port.external}, but not {port.internal}; ports are"
                f" written INTERNAL:EXTERNAL, so you may mean {port.external}:{port.internal}"
            )


def _internal_networks(new: Container) -> Iterator[str]:
    """Warn of networks that are internal against the settings, and of ports that they cut off.

    An *internal* network has no route to other networks. A network is internal if the settings ask
    for that, or if podman has already created it so.
    """
    networks = new.settings.networks
    cut_off = [entry for entry in networks if network.is_internal(entry.name) or entry.internal]
    against_settings = [entry.name for entry in cut_off if not entry.internal]
    for name in against_settings:
        yield (
            f"the network {name} was created as internal, so it leads nowhere else; to change that,"
            f" stop its containers and run `sudo podman network rm {name}`"
        )
    if new.ports and cut_off and len(cut_off) == len(networks):
        yield f"{new.name} has only internal networks, so its published ports do not work"


def _rejected_image(before: Record, new: Container) -> Iterator[str]:
    is_new_image = before.container.image_id != new.image_id
    if is_new_image and read(paths.rejected_image(new.name)) == new.image_id:
        yield f"{new.image} is now {new.image_id[:12]}, with which an update has failed"


def _ineffective_limits(new: Container) -> Iterator[str]:
    if new.settings.memory and new.slice != DEFAULT_SLICE:
        limit = systemd.memory_limit(f"{new.slice}.slice")
        if 0 < limit < new.settings.memory:
            yield f"the slice {new.slice} limits all its containers to {exact_size(limit)}"
    if (new.settings.memory or new.settings.cpus) and not new.has_controllers:
        yield "this host lacks the cgroup controllers for memory and CPU, so limits have no effect"


def image_left_by_rollback(before: Record, new: Container) -> Iterator[str]:
    # After a rollback, the tag may still name the image that the user has rolled back from.
    # Installing the same tag again would then bring that image back.
    if before.previous and new.image == before.container.image:
        is_previous_image = new.image_id == before.previous.image_id
        is_current_image = new.image_id == before.container.image_id
        if is_previous_image and not is_current_image:
            yield (
                f"{new.image} is {new.image_id[:12]}, the version that {new.name} had left; to keep"
                f" the one that ran, install {before.container.image_id[:12]}"
            )


@contextmanager
def stopping(container: Container, progress: Progress) -> Iterator[None]:
    """Warn if the block stops a container, and that ends with SIGKILL."""
    since = time.time()
    began = time.monotonic()
    limit = container.settings.stop_timeout
    yield
    if 0 < limit <= time.monotonic() - began and systemd.was_killed(container.service, since):
        progress(
            f"warning: {container.name} was killed, because it had not stopped after {limit} s;"
            " give it more time with --stop-timeout, StopTimeout or stop_grace_period"
        )
