"""The API routes that a host offers to `gear deploy`. The command decides, and the host responds.

There are three groups:

1. `survey` and `inspect` report what the host has.
2. `check` refuses containers that could not start, and `pull` gets their images.
3. `save` and `forget` keep the host's copy of the *record*, which is the JSON document that says
   where the deployment's containers and volumes are.

While a command changes a deployment, it holds a *lease*: a lock that expires unless it is renewed,
so that a killed command does not block the next one for long. During the lease, the host keeps each
container that is replaced or deleted, for an undo. `supervisor.settle` removes those afterwards.
"""

from __future__ import annotations

import json
import os
import re
import socket
import time
from collections.abc import Collection, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import replace
from datetime import datetime
from pathlib import Path, PurePosixPath
from typing import Any

from services.containers.api.errors import Conflict, Invalid
from services.containers.api.messages import Request, Response, known_fields
from services.containers.deploy import record as records
from services.containers.deploy.lease import LEASE_S
from services.containers.host import (
    local_images,
    mount_sources,
    network,
    paths,
    storage,
    supervisor,
    systemd,
)
from services.containers.lifecycle import (
    addressing,
    allocation,
    data,
    deployments,
    holds,
    inventory,
    operations,
    store,
)
from services.containers.lifecycle.change import has_newer_variables, is_quadlet, is_unfinished
from services.containers.links import runtime as links
from services.containers.model import documents
from services.containers.model.container import DNS_PORT, Container
from services.containers.model.names import canary_name, check_name, podman_name
from services.containers.transfer.lookup import check_volume
from services.containers.units import sockets
from services.lib import files, proc
from services.lib.errors import StrakeError
from services.lib.machine import podman
from services.lib.runtime import locks
from services.lib.systemd import machine_id

_LEASES = PurePosixPath("/run/gear-deployments")


def survey(request: Request) -> Response:
    """Report the host's identity, the names and ports that are taken, and its deployments."""
    # Each taken port maps to its container, or to "" for another program. Port 53 is left out: a
    # local resolver has it only at an address such as 127.0.0.53, so a container may still be able
    # to publish it. `check` tests that later.
    ports = {port: "" for port in network.host_ports() if port != DNS_PORT}
    for container, *_ in store.records():
        tcp_ports = (port for port in container.ports if port.protocol == "tcp")
        numbers = (n for port in tcp_ports for n in (port.external, port.backend) if n)
        ports |= dict.fromkeys(numbers, container.name)
    stored = sorted(paths.real(paths.DEPLOYMENTS).glob("[!.]*.json"))
    return Response(
        {
            "Level": documents.LEVEL,
            "Machine": machine_id.find(),
            "Boot": Path("/proc/sys/kernel/random/boot_id").read_text().strip(),
            "Architecture": os.uname().machine,
            "Containers": store.names(),
            "Ports": {str(port): owner for port, owner in ports.items()},
            "Deployments": {path.stem: _document(path) for path in stored},
        }
    )


def inspect(request: Request) -> Response:
    """Describe containers and images, and resolve host names. This changes nothing.

    These keys of the response help the command to find data:

        Contents    for each volume or directory: [files, 0, identity, 0, [], its entry of Losses]
        LastWrites  the Unix time of the last write to each of those, or 0 if it is unknown
        Places      where each path leads through symbolic links: /srv/db to /var/mnt/disk/db
        Losses      for each path, "the disk of PATH is not mounted", or "" if the disk is mounted
    """
    fields = _lists(request, "Containers", "Images", "Names", "Contents", "Places")
    found_records = {name: store.get(name) for name in fields["Containers"]}
    containers = [record.container for record in found_records.values()]
    units = {
        container.name: [container.service, *sockets.socket_names(container)]
        for container in containers
    }
    all_units = [unit for own_units in units.values() for unit in own_units]
    running = set(systemd.running(all_units) if all_units else ())
    sources = set(fields["Places"]).union(*map(storage.data_directories, containers))
    sources.update(
        mount.source for container in containers for mount in storage.directories(container)
    )
    places = {source: storage.resolved(source) for source in sources}
    contents = {source: storage.contents(source) for source in fields["Contents"]}
    return Response(
        {
            "Containers": {
                container.name: {
                    "Record": documents.to_record(container),
                    "Variables": store.find_variables(container.environment_id) or {},
                    "Running": not running.isdisjoint(units[container.name]),
                    "History": store.history(found_records[container.name]),
                    "Pending": list(_pending(container)),
                }
                for container in containers
            },
            "Images": {name: found for name in fields["Images"] if (found := _image(name))},
            "Names": {name: _resolve(name) for name in fields["Names"]},
            "Addresses": _addresses(),
            "Volumes": inventory.all_volumes(),
            "Mounts": _all_mounts(),
            "Aliases": _all_aliases(),
            # The zeros and the empty list fill the positions that earlier releases of gear expect.
            # Two hosts report the same `identity` if they see one directory on shared storage.
            "Contents": {
                source: [found.files, 0, found.identity, 0, [], storage.loss(source)]
                for source, found in contents.items()
            },
            "LastWrites": {source: found.modified for source, found in contents.items()},
            "Places": places,
            "Losses": {place: storage.loss(place) for place in {*places, *places.values()}},
            "DockerVolumes": storage.docker_volumes(),
        }
    )


def _all_mounts() -> list[list[object]]:
    """Return the fields of a `survey.Mount` for each mount of each container."""
    return [
        [container.name, container.image, *mount, mount.path in container.image_volumes]
        for container, *_ in store.records()
        for mount in container.mounts
    ]


def _all_aliases() -> list[list[object]]:
    """Return the fields of a `survey.NetworkMember` for each network of each container."""
    return [
        [container.name, joined.name, joined.aliases]
        for container, *_ in store.records()
        for joined in container.settings.networks
    ]


def check(request: Request) -> Response:
    """Check that these containers could start: their slices, paths, ports, networks and data.

    `Peers` names the deployment's present containers, whose ports and data they may take over.
    """
    fields = known_fields(request.json(), "the request", Containers=list, Peers=list)
    known = set(map(podman_name, store.names()))
    peers = list(map(str, fields.get("Peers", ())))
    containers = []
    missing: set[str] = set()
    for body in fields.get("Containers", ()):
        name = body.get("Id") if isinstance(body, dict) else None
        wanted = documents.install_request(str(name), body)
        operations.check_host(
            wanted.container, wanted.create_paths, peers, overrides=wanted.overrides
        )
        containers.append(wanted.container)
        missing |= mount_sources.missing(wanted.create_paths)
        _check_network_owner(wanted.container, known)
        known.add(podman_name(wanted.container.name))
        if wanted.container.links:
            links.check_host()
        _check_start(wanted, peers)
    addressing.check_capacity(containers, [record.container for record in store.records()])
    return Response({"MissingPaths": sorted(missing)})


def prepare(request: Request) -> Response:
    """Create new containers together, so that installing each of them only has to start it."""
    bodies = known_fields(request.json(), "the request", Containers=list).get("Containers", ())
    names = (body.get("Id") if isinstance(body, dict) else None for body in bodies)
    requests = [
        documents.install_request(str(name), body) for name, body in zip(names, bodies, strict=True)
    ]
    operations.prepare(requests, request.progress)
    return Response()


def remove_paths(request: Request) -> Response:
    """Remove the directories that an undone deployment has made, if they are empty and unused."""
    with store.locked(request.progress):
        mounted = {mount.source for container, *_ in store.records() for mount in container.mounts}
        mount_sources.remove_empty(set(_lists(request, "Paths")["Paths"]) - mounted)
    return Response()


def _check_network_owner(container: Container, known: Collection[str]) -> None:
    """Raise Conflict if a container joins the network of another that does not exist.

    `known` are the podman names of gear's containers, and of those that this deployment starts
    earlier. Any other name is looked up in podman.
    """
    owner = container.settings.network_owner
    if not owner or owner in known:
        return
    if podman.run("container", "exists", owner, check=False).returncode:
        raise Conflict(
            f"{container.name} joins the network of {owner}, but podman has no such container",
            "start it first; podman calls a service of gear ctr-PROJECT-SERVICE-1",
        )


def _check_start(wanted: documents.InstallRequest, peers: Collection[str]) -> None:
    """Raise Conflict if a second server has the container's data, or one of its ports is taken."""
    new = wanted.container
    if new.named_volumes or storage.data_directories(new):
        image = local_images.find_image(new.image)
        new = replace(new, image_volumes=image.volumes if image else ())
        data.admit(new, wanted.overrides, peers)
    taken = [
        (port, container.name) for container, *_ in store.records() for port in container.ports
    ]
    for port in new.ports:
        owner = next((name for other, name in taken if other.collides(port)), "")
        if not owner:
            allocation.require_free(port, network.port_probe(new))
        elif owner not in peers:
            message = f"port {port.external}{port.suffix} is taken by the container {owner}"
            raise Conflict(message, "publish another port of the host")


def pull(request: Request) -> Response:
    """Pull the images that the host lacks, and apply its signature policy to all of them.

    Those in `Fresh` are pulled even if the host has them.
    """
    fields = known_fields(request.json(), "the request", Images=list, Fresh=list, Login=str)
    fresh = fields.get("Fresh", ())
    login = fields.get("Login", "")
    return Response(
        {
            name: local_images.obtain_image(
                name, request.progress, pull=name in fresh, login=login
            ).id
            for name in map(str, fields.get("Images", ()))
        }
    )


def save(request: Request) -> Response:
    """Store this host's record of a deployment."""
    path = paths.real(_record_path(request))
    document = request.json()
    try:
        records.from_json(document)
    except StrakeError as error:
        raise Invalid(error.message, error.advice) from None
    paths.make_directory(paths.DEPLOYMENTS)
    with _maintaining_holds(request, path, document):
        files.write(path, json.dumps(document).encode(), mode=0o600)
    return Response()


def forget(request: Request) -> Response:
    """Delete this host's record of a deployment."""
    path = paths.real(_record_path(request))
    with _maintaining_holds(request, path, None), suppress(FileNotFoundError):
        path.unlink()
        files.sync_directory(path.parent)
    return Response()


def remove_volume(request: Request) -> Response:
    """Remove a volume, unless a container or another deployment uses it.

    The query parameter `deployment` names the caller's own deployment, which does not count.

    Raises Conflict if it is refused.
    """
    name = check_volume(request.params["name"])
    with store.locked(request.progress):
        users = deployments.users_of(name) - {request.query.get("deployment")}
        users.update(
            container.name for container, *_ in store.records() if name in container.named_volumes
        )
        if users:
            raise Conflict(f"the volume {name} stays, because {min(users)} uses it")
        if deployment := request.query.get("deployment"):
            # The deleted containers that are kept for an undo would still hold the volume.
            supervisor.settle(supervisor.kept_during(_lease_of(deployment)))
        if name in inventory.all_volumes():
            done = podman.run("volume", "rm", name, check=False)
            if done.returncode:
                raise Conflict(f"the volume {name} stays: {podman.reason(done)}")
    return Response()


def take_lease(request: Request) -> Response:
    """Take or renew a deployment's lease, which keeps other commands from changing it.

    `Token` identifies the calling command, and the same token renews the lease. A new token is
    refused while another lease is valid. It is also refused if `Serial` differs from that of the
    stored record, because the caller has then planned with an outdated record.

    Raises Conflict if it is refused.
    """
    fields = known_fields(request.json(), "the request", Token=str, Serial=int)
    name = request.params["name"]
    path = _lease_of(request.params["name"])
    paths.make_directory(_LEASES)
    with _leases_locked():
        holder, renewed = _lease(path)
        if holder != fields.get("Token"):
            stored = _document(paths.real(_record_path(request))) or {}
            if holder and time.monotonic() < renewed + LEASE_S:
                hint = f"wait for it, or for {LEASE_S} seconds if it has been killed"
                raise Conflict(f"another command is changing the deployment {name}", hint)
            if stored.get("Serial", 0) != fields.get("Serial", 0):
                raise Conflict(f"another command has just changed {name}", "run this one again")
            supervisor.keep_during(path, deployments.members(stored))
        path.write_text(json.dumps([fields.get("Token", ""), time.monotonic()]))
    return Response()


def release_lease(request: Request) -> Response:
    """Release a deployment's lease, if `token` holds it, and remove the replaced containers."""
    path = _lease_of(request.params["name"])
    paths.make_directory(_LEASES)

    def is_held_by_caller() -> bool:
        holder, _ = _lease(path)
        return holder == request.query.get("token")

    # This is slow, and must not hold up the renewal of other leases.
    if is_held_by_caller():
        supervisor.settle(supervisor.kept_during(path))
    with _leases_locked():
        if is_held_by_caller():
            path.unlink(missing_ok=True)
    return Response()


@contextmanager
def _maintaining_holds(request: Request, path: Path, document: object) -> Iterator[None]:
    """After the block changes a record, keep `prune` away from its images and new volumes.

    `path` has the old record, and `document` is the new one, or None if the block deletes it.
    That needs the lock for containers, which another change may hold for minutes. So that lock is
    taken only if the two records have different images, or if new containers have been deployed.
    """
    old = _document(path)
    # A run claims containers before it creates them, and drops those claims when it has ended.
    has_new_containers = deployments.claims(old) - deployments.claims(document)
    old_images = deployments.deployed_images(old)
    images = deployments.deployed_images(document)
    if old_images == images and not has_new_containers:
        yield
    else:
        with store.locked(request.progress), holds.maintained(request.progress):
            yield


def _pending(container: Container) -> Iterator[str]:
    """Yield the reasons why a container needs a restart, even if its settings stay the same."""
    variables = store.find_variables(container.environment_id) or {}
    # A canary is the temporary copy that serves while a container is replaced. If one still runs,
    # that replacement has not ended.
    if is_unfinished(container, variables) or network.process_of(canary_name(container.name)):
        yield "unfinished change"
    # Its unit is from an older gear, and removes the container at each stop. A new unit keeps it.
    if is_quadlet(container.name):
        yield "kept container"
    if has_newer_variables(container.name):
        yield "variables"
    is_unmounted = any(storage.loss(mount.source) for mount in storage.directories(container))
    if is_unmounted or storage.relinked(container) or storage.missing_directories(container):
        yield "volumes"
    # A mounted file that an editor has replaced reaches the container only after a restart.
    yield from (f"new {source}" for source in storage.replaced(container))


def _leases_locked() -> AbstractContextManager[int]:
    """Lock the leases. The lock for containers will not do: a change may hold it for minutes."""
    return locks.held(paths.real(_LEASES))


def _lease(path: Path) -> tuple[str, float]:
    """Return a lease's token and the monotonic time of its last renewal, or ("", 0) for none."""
    token, renewed = _document(path) or ("", 0.0)
    return token, renewed


def _lease_of(name: str) -> Path:
    return paths.real(_LEASES / f"{check_name(name, 'deployment name')}.json")


def _record_path(request: Request) -> PurePosixPath:
    return paths.DEPLOYMENTS / f"{check_name(request.params['name'], 'deployment name')}.json"


def _document(path: Path) -> Any:
    try:
        return json.loads(path.read_bytes())
    except (FileNotFoundError, ValueError):
        return None


def _lists(request: Request, *names: str) -> dict[str, list[str]]:
    fields = known_fields(request.json(), "the request", **dict.fromkeys(names, list))
    return {name: list(map(str, fields.get(name, ()))) for name in names}


def _addresses() -> list[str]:
    """Return the host's IPv4 addresses with their prefixes, that of the default route first."""

    def ip(*words: str) -> Any:
        return json.loads(proc.run(["ip", "-json", "-4", *words]).stdout or "[]")

    uplinks = [route.get("dev") for route in ip("route", "show", "default")]
    interfaces = [
        interface
        for interface in ip("address", "show", "up", "scope", "global")
        if not interface.get("ifname", "").startswith(("podman", "docker", "flannel", "cni"))
    ]
    interfaces.sort(key=lambda interface: interface.get("ifname") not in uplinks)
    entries = (entry for interface in interfaces for entry in interface.get("addr_info", ()))
    return [f"{entry['local']}/{entry['prefixlen']}" for entry in entries if entry]


def _resolve(name: str) -> list[str]:
    try:
        _name, _aliases, addresses = socket.gethostbyname_ex(name)
    except (OSError, UnicodeError):
        return []
    return addresses


def _image(name: str) -> dict[str, Any] | None:
    if not (image := local_images.find_image(name)):
        return None
    return {"Id": image.id, "Created": _unix_ns(image.created), "Built": image.is_built_as(name)}


def _unix_ns(timestamp: str) -> int:
    """Return a Unix time in nanoseconds. `datetime` alone would cut it to microseconds."""
    if not (match := re.fullmatch(r"(.{19})\.?([0-9]{0,9})(.+)", timestamp)):
        return 0
    date_and_time, fraction, zone = match.groups()  # Such as 2024-01-31T12:00:00, 123456789 and Z.
    seconds = int(datetime.fromisoformat(date_and_time + zone).timestamp())
    return seconds * 10**9 + int(fraction.ljust(9, "0"))
