"""Ask hosts what they have, before a deployment is planned.

`Survey.reach` gets a host's identity, the names and ports that are taken, and the stored records of
its deployments. `Survey.inspect` then gets the details of the containers, images and volumes.

A machine may go by several names, such as `host1` and `192.0.2.1`, so its machine ID identifies it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from ipaddress import IPv4Interface
from typing import Any, NamedTuple, TypeVar

from services.containers.api.errors import ApiError, Conflict, Slow
from services.containers.client import Client, Host
from services.containers.deploy import record as records
from services.containers.deploy.record import Record
from services.containers.model import data_rules, documents
from services.containers.model.container import Container, Volume
from services.containers.model.data_rules import Contents
from services.containers.model.environment import Variables

Item = TypeVar("Item")
Value = TypeVar("Value")


class Installed(NamedTuple):
    """A container as its host has it."""

    container: Container
    variables: Variables
    running: bool
    history: Mapping[str, Any] | None = None
    """The container's previous version.

    If a deployment is undone, this document is sent back to the host unchanged. `gear rollback`
    then has the same target as before the deployment.
    """
    pending: tuple[str, ...] = ()
    """Why it needs a restart even if its settings stay, such as `unfinished change`."""


class Mount(NamedTuple):
    """A volume of any container on a host."""

    container: str
    image: str
    path: str
    source: str
    read_only: bool
    is_declared: bool
    """Whether the image declares the path as a volume."""

    @property
    def volume(self) -> Volume:
        return Volume(self.path, self.source, self.read_only)

    @property
    def is_server_directory(self) -> bool:
        return self.is_declared or data_rules.is_database_directory(self.path)


class NetworkMember(NamedTuple):
    """Any container of a host in one of its networks."""

    container: str
    network: str
    aliases: Sequence[str]


class Image(NamedTuple):
    id: str
    created: int = 0
    """The Unix time in nanoseconds."""
    built: bool = False
    """Whether the image was built on a host, and so has a name in `localhost/`."""


@dataclass(eq=False)
class SurveyedHost:
    """A host and what it has reported. `inspect` fills in the fields that have defaults."""

    id: str
    """The machine ID."""
    host: Host
    boot: str
    """The kernel's boot ID, which tells apart two clones with the same machine ID."""
    architecture: str
    names: frozenset[str]
    """The names of all its containers."""
    ports: Mapping[int, str]
    """The TCP ports that are taken, each with its container, or "" for another program."""
    records: Mapping[str, Any]
    """The JSON record of each deployment on the host, by name."""
    containers: dict[str, Installed] = field(default_factory=dict)
    images: dict[str, Image] = field(default_factory=dict)
    addresses: Sequence[IPv4Interface] = ()
    resolved: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """The IP addresses that this host finds for the names of hosts."""
    volumes: frozenset[str] = frozenset()
    """The names of podman's volumes. Docker Engine's are in `docker_volumes`."""
    mounts: Sequence[Mount] = ()
    members: Sequence[NetworkMember] = ()
    docker_volumes: Sequence[str] = ()
    places: Mapping[str, str] = field(default_factory=dict)
    """The real path of each of the deployment's paths, such as /var/mnt/disk/db for /srv/db."""
    unmounted: frozenset[str] = frozenset()
    """The paths among the keys and values of `places` whose disk is not mounted."""

    def resolved_path(self, source: str) -> str:
        return self.places.get(source, source)

    def record(self, name: str) -> Record | None:
        """Return the machine's copy of a record. Raises ApiError if it cannot be read."""
        if name not in self.records:
            return None
        try:
            return records.from_json(self.records[name])
        except ApiError as error:
            message = f"{self.host}: /var/lib/gear/deployments/{name}.json: {error.message}"
            hint = error.advice or "delete it, and apply the last result file"
            raise ApiError(message, hint) from None


class Survey:
    """The machines that one command has reached."""

    def __init__(self, client: Client) -> None:
        self.machines: dict[str, SurveyedHost] = {}
        self._client = client
        self._by_host: dict[Host, SurveyedHost] = {}

    def reach(self, hosts: Sequence[Host]) -> list[SurveyedHost]:
        """Return the machine of each host. Raises the error of the first that does not answer."""
        new = [host for host in dict.fromkeys(hosts) if host not in self._by_host]
        reports = each(
            self._client, new, lambda host: self._client.request(host, "GET", "/deployments")
        )
        for host, report in zip(new, reports, strict=True):
            machine = _machine(host, report.data)
            first = self.machines.setdefault(machine.id, machine)
            self._by_host[host] = first
            if first.boot != machine.boot:
                message = f"{first.host} and {host} have the same machine ID"
                raise Conflict(message, "give one of them a new /etc/machine-id")
        return [self._by_host[host] for host in hosts]

    def inspect(
        self,
        containers: Iterable[str],
        images: Sequence[str],
        names: Sequence[str],
        paths: Sequence[str],
    ) -> None:
        """Ask every machine for containers and images, and to resolve host names and paths."""
        wanted = set(containers)

        def ask(machine: SurveyedHost) -> None:
            body = {
                "Containers": sorted(wanted & machine.names),
                "Images": images,
                "Names": names,
                "Places": paths,
            }
            data = self._client.request(machine.host, "POST", "/deployments/inspect", body).data
            machine.containers = {
                name: Installed(
                    documents.from_record(entry["Record"]),
                    entry["Variables"],
                    entry["Running"],
                    entry["History"],
                    tuple(entry["Pending"]),
                )
                for name, entry in data["Containers"].items()
            }
            machine.images = {
                name: Image(image["Id"], image["Created"], image["Built"])
                for name, image in data["Images"].items()
            }
            machine.addresses = list(map(IPv4Interface, data["Addresses"]))
            machine.resolved = data["Names"]
            machine.volumes = frozenset(data["Volumes"])
            machine.mounts = [Mount(*fields) for fields in data["Mounts"]]
            machine.members = [NetworkMember(*fields) for fields in data["Aliases"]]
            machine.docker_volumes = data["DockerVolumes"]
            machine.places = data["Places"]
            machine.unmounted = frozenset(path for path, loss in data["Losses"].items() if loss)

        each(self._client, self.machines.values(), ask)


def volumes_of(client: Client, machine: SurveyedHost) -> frozenset[str]:
    """Return the volumes that a machine has now."""
    return frozenset(
        client.request(machine.host, "POST", "/deployments/inspect", {}).data["Volumes"]
    )


def contents_of(client: Client, machine: SurveyedHost, source: str) -> Contents:
    """Return what a volume or a directory has now."""
    response = client.request(machine.host, "POST", "/deployments/inspect", {"Contents": [source]})
    # `routes.inspect` describes this list, some of whose positions are unused.
    files, _, identity, *_, loss = response.data["Contents"][source]
    return Contents(files, response.data["LastWrites"][source], identity, is_unmounted=bool(loss))


def each(client: Client, items: Iterable[Item], function: Callable[[Item], Value]) -> list[Value]:
    """Call a function as `Client.each` does. When all calls have ended, raise the first error.

    If one of the errors is `Slow`, that one is raised. It means that a container may be migrating
    its data, and any other error would make the caller undo the deployment and stop that container.
    """
    values: list[Any] = []
    outcomes = client.each(items, function)
    for outcome in sorted(outcomes, key=lambda outcome: not isinstance(outcome.error, Slow)):
        if outcome.error:
            raise outcome.error
        values.append(outcome.value)
    return values


def _machine(host: Host, data: Mapping[str, Any]) -> SurveyedHost:
    if data.get("Level", 0) < documents.LEVEL:
        raise Conflict(f"gear on {host} is too old", "update that host first")
    return SurveyedHost(
        data["Machine"],
        host,
        data["Boot"],
        data["Architecture"],
        frozenset(data["Containers"]),
        {int(port): owner for port, owner in data["Ports"].items()},
        data["Deployments"],
    )
