"""The definition of a container, and the forms of its parts on the command line."""

from __future__ import annotations

import ipaddress
import posixpath
import re
from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import NamedTuple

from services.containers.api.errors import Invalid
from services.containers.model import data_rules, names
from services.containers.model.link import Link
from services.containers.model.settings import DEFAULT, Settings, Subnet

DEFAULT_SLICE = "container"
"""It has no limit."""
DEFAULT_HEALTH_TIMEOUT_S = 60
DNS_PORT = 53
NAME_LABEL = "gear.name="
"""The start of the label that stores Compose's `container_name`, as in `gear.name=db`.

It is a label and not a field, because an older gear could not read a new field.
"""
HEALTH_LABEL = "gear.health="
"""Likewise for the timing of a health check, as in `gear.health=interval=5s retries=10`."""
_PORT_FORM = "write INTERNAL:[ADDRESS:]EXTERNAL[/udp], such as 80:8080, or 80:0 for any free port"
_PORT = r"([0-9]{1,9})(?::(?:([0-9.]+|\[[0-9a-fA-F:.]+\]):)?([0-9]{1,9}))?(?:/(tcp|udp))?"
"""The groups are the internal port, the address, the external port and the protocol."""
_VOLUME_FORM = "write /PATH, /HOST_PATH:/PATH[:ro] or VOLUME:/PATH[:ro]"


class Port(NamedTuple):
    """A published port."""

    internal: int
    external: int = 0
    """The host's port. In a request, 0 asks for a free one."""
    backend: int = 0
    """With socket activation, the loopback port between the proxy and the container."""
    address: str = ""
    """The host's address that has the port. If it is empty, all of them have it."""
    protocol: str = "tcp"

    @property
    def host_side(self) -> str:
        """`[ADDRESS:]EXTERNAL`, with an IPv6 address in brackets."""
        address = f"[{self.address}]" if ":" in self.address else self.address
        return f"{address}:{self.external}" if address else str(self.external)

    @property
    def suffix(self) -> str:
        return "" if self.protocol == "tcp" else f"/{self.protocol}"

    def collides(self, other: Port) -> bool:
        """Return whether two ports need the same socket of a host.

        With the same external port and protocol, they collide if their addresses are equal, or if
        one address includes the other. The empty address includes all, and `::` includes those of
        IPv6.
        """
        is_same_number = self.external != 0 and self.external == other.external
        if not is_same_number or self.protocol != other.protocol:
            return False
        addresses = {self.address, other.address}
        is_wildcard = "" in addresses or (
            "::" in addresses and all(":" in address for address in addresses)
        )
        return len(addresses) == 1 or is_wildcard

    @property
    def in_compose_order(self) -> str:
        return f"{self.host_side}->{self.internal}{self.suffix}"

    def __str__(self) -> str:
        return f"{self.internal}:{self.host_side}{self.suffix}"


class Volume(NamedTuple):
    """A directory of a container that outlives it."""

    path: str
    source: str = ""
    """A path on the host or the name of a podman volume. If it is empty, gear names a volume."""
    read_only: bool = False

    @property
    def is_host_path(self) -> bool:
        return self.source.startswith("/")

    def shares_writes(self, other: Volume) -> bool:
        """Return whether two mounts on one host can write to the same files.

        They can if both are writable and one source is or contains the other, like /srv and
        /srv/db.
        """
        shorter, longer = sorted((f"{self.source}/", f"{other.source}/"), key=len)
        return not (self.read_only or other.read_only) and longer.startswith(shorter)


class Health(NamedTuple):
    """The checks that a container must pass before a change counts as done."""

    command: str = ""
    """A shell command that must succeed inside the container."""
    path: str = ""
    """An HTTP path that must answer with a status from 200 to 399."""
    port: int = 0
    """The internal port for `path`. Without a path, it only has to accept a connection."""
    timeout: int = DEFAULT_HEALTH_TIMEOUT_S


class Attachment(NamedTuple):
    """A container's place in one of its host's bridge networks."""

    network: str
    bridge: str
    subnets: tuple[Subnet, ...]
    addresses: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Container:
    """Everything from which a container's units are derived, apart from its variables."""

    name: str
    image: str
    """The image as the user named it."""
    ports: tuple[Port, ...] = ()
    volumes: tuple[Volume, ...] = ()
    links: tuple[Link, ...] = ()
    environment_id: str = ""
    slice: str = DEFAULT_SLICE
    isolate: bool = False
    """Whether it runs in a user namespace, so that its root is an unprivileged user of the host."""
    socket_activated: bool = False
    health: Health = Health()
    started: bool = False
    """Whether the container, or its socket, runs now and after a reboot."""
    image_id: str = ""
    """The ID of the image that runs.

    A request may set it, to get exactly this image even if the tag in `image` has moved since.
    """
    settings: Settings = DEFAULT
    after: tuple[str, ...] = ()
    """The containers that start before this one at boot, and stop after it at shutdown."""
    data_places: tuple[tuple[str, str], ...] = ()
    """For a deployment's container, pairs of a host path and the directory that is mounted for it.

    If /srv/db was a symbolic link to /var/mnt/disk/db when gear last checked, the pair is
    ("/srv/db", "/var/mnt/disk/db"). The container keeps mounting that directory after the link has
    changed, until gear checks again.
    """

    # The remaining fields are filled in when the container is installed.
    image_volumes: tuple[str, ...] = ()
    """The paths that the image declares as volumes."""
    image_has_check: bool = False
    """Whether the image declares a health check."""
    image_check: tuple[str, ...] = ()
    """That check, as `CMD` or `CMD-SHELL` and its words, if it is known."""
    first_uid: int = 0
    """With `isolate`, the host's ID for the container's root user and group."""
    unmapped_sources: tuple[str, ...] = ()
    """With `isolate`, the host paths whose file systems cannot map IDs."""
    has_controllers: bool = False
    """Whether it has a memory or CPU limit, and the host has the cgroup controllers for that.

    podman fails if it is given such a limit without the controllers.
    """
    attachments: tuple[Attachment, ...] = ()
    has_stable_address: bool = False
    """Whether its host name and addresses stay the same at each start.

    It is false for a container that an older gear has installed. podman then chooses the host name
    and the addresses.
    """
    shared_sources: tuple[str, ...] = ()
    """The other programs that may write to its data, because the user passed `--allow-shared`.

    Each is `SOURCE:WRITER`, such as `/srv/db:old-db`, or `SOURCE:image NAME`.
    """
    runtime_directories: tuple[str, ...] = ()
    """The mounted directories of the host that must be made again after a reboot."""
    lacks_working_directory: bool = False
    """Whether neither the image nor a mount has the working directory."""
    peer_names: tuple[tuple[str, str], ...] = ()
    """Pairs of a name in `peers` and that container's `container_name`, where it has one."""
    has_finished: bool = False
    """Whether it is stopped because it has exited with status 0 during a deployment."""

    def anonymous(self) -> Container:
        """Return a temporary copy, which has neither the names nor the addresses of this one."""
        networks = tuple(
            network._replace(aliases=(), addresses=()) for network in self.settings.networks
        )
        labels = tuple(label for label in self.settings.labels if not label.startswith(NAME_LABEL))
        return replace(
            self,
            settings=replace(self.settings, networks=networks, labels=labels),
            attachments=tuple(attachment._replace(addresses=()) for attachment in self.attachments),
            has_stable_address=False,
        )

    def attachment(self, network: str) -> Attachment | None:
        return next(
            (attachment for attachment in self.attachments if attachment.network == network), None
        )

    @property
    def hostname(self) -> str:
        """The host name inside, or an empty string if podman chooses it."""
        if self.settings.hostname or not self.has_stable_address or self.shares_network:
            return self.settings.hostname
        return names.host_name(self.name)

    @property
    def shares_network(self) -> bool:
        """Whether it is in the network namespace of the host or of another container."""
        return self.settings.network_mode not in ("", "none")

    @property
    def dns_ports(self) -> list[Port]:
        """The ports that ask for port 53 on all of the host's addresses, and cannot simply have it.

        In a named network, podman's DNS server already listens on port 53 of the gateway address,
        so binding 0.0.0.0:53 would fail. These ports are published once for each of the host's own
        addresses instead.
        """
        if self.socket_activated or not self.settings.networks:
            return []
        return [port for port in self.ports if port.external == DNS_PORT and not port.address]

    @property
    def may_finish(self) -> bool:
        """Whether the container may be a job, for which exit status 0 is a success.

        It is taken for a server instead if it publishes a port, is given a health check, or has the
        restart policy `always`.
        """
        has_check = self.health.command or self.health.port or self.settings.health_arguments
        return self.settings.restart != "always" and not (self.ports or has_check)

    @property
    def service(self) -> str:
        return names.service_name(self.name)

    @property
    def podman_name(self) -> str:
        return self.container_name or names.podman_name(self.name)

    @property
    def container_name(self) -> str:
        """The name that the user has chosen for podman's container, if any."""
        labels = (label for label in self.settings.labels if label.startswith(NAME_LABEL))
        return next(labels, "").removeprefix(NAME_LABEL)

    @property
    def peers(self) -> set[str]:
        """The containers that it starts after, and the one whose network namespace it joins."""
        return {*self.after, self.settings.network_owner.removeprefix(names.PREFIX)} - {""}

    def podman_name_of(self, peer: str) -> str:
        return dict(self.peer_names).get(peer) or names.podman_name(peer)

    def is_server_directory(self, mount: Volume) -> bool:
        """Return whether a mount is where the image's server keeps its own data."""
        return mount.path in self.image_volumes or data_rules.is_database_directory(mount.path)

    @property
    def has_health_check(self) -> bool:
        return bool(self.health.port) or self.has_health_command

    @property
    def has_health_command(self) -> bool:
        return bool(self.health.command or self.settings.health_arguments or self.image_has_check)

    @property
    def own_check(self) -> tuple[str, ...]:
        """The health command of the settings, in the form of `image_check`."""
        if self.health.command:
            return "CMD-SHELL", self.health.command
        return ("CMD", *self.settings.health_arguments) if self.settings.health_arguments else ()

    @property
    def health_timing(self) -> dict[str, str]:
        """The values for podman's options `--health-interval` and the like, by their last words."""
        labels = " ".join(label for label in self.settings.labels if label.startswith(HEALTH_LABEL))
        return dict(re.findall(r"(interval|timeout|retries|start-period)=([0-9.]+s?)", labels))

    @property
    def tcp_ports(self) -> set[int]:
        """The internal ports that are published with TCP."""
        return {port.internal for port in self.ports if port.protocol == "tcp"}

    @property
    def named_volumes(self) -> set[str]:
        """The podman volumes among the mounts."""
        return {mount.source for mount in self.mounts if not mount.is_host_path}

    @property
    def mounts(self) -> tuple[Volume, ...]:
        """The requested volumes and those of the image, each with its source."""
        by_path = {path: Volume(path) for path in self.image_volumes}
        by_path |= {volume.path: volume for volume in self.volumes}
        return tuple(
            volume._replace(source=volume.source or names.volume_name(self.name, path))
            for path, volume in sorted(by_path.items())
        )

    @property
    def resolved_mounts(self) -> tuple[Volume, ...]:
        """The mounts as podman gets them: each path in `data_places` is replaced by its target."""
        return tuple(mount._replace(source=self.place_of(mount.source)) for mount in self.mounts)

    def place_of(self, source: str) -> str:
        """Return the directory that is mounted for a host path; see `data_places`."""
        return dict(self.data_places).get(source, source)


def checked_ports(ports: Iterable[Port]) -> tuple[Port, ...]:
    """Return the ports without repetitions. Raises Invalid."""
    distinct = tuple(dict.fromkeys(port._replace(address=_address(port.address)) for port in ports))
    by_number: dict[int, list[Port]] = {}
    for port in distinct:
        if not (0 < port.internal < 65536 and 0 <= port.external < 65536):
            raise Invalid(f"the ports {port} are invalid: ports go from 1 to 65535", _PORT_FORM)
        if port.protocol not in ("tcp", "udp"):
            raise Invalid(f"the protocol {port.protocol!r} is not supported", "use tcp or udp")
        earlier = by_number.setdefault(port.external, [])
        if any(map(port.collides, earlier)):
            raise Invalid(f"the external port {port.external} is given twice", _PORT_FORM)
        earlier.append(port)
    return distinct


def parse_ports(values: Iterable[str]) -> tuple[Port, ...]:
    """Parse the values of `-p`. Raises Invalid."""
    ports = []
    for text in _items(values):
        # Three parts whose first has a dot or a bracket, as in 127.0.0.1:8080:80, are Docker's
        # ADDRESS:EXTERNAL:INTERNAL.
        if docker := re.fullmatch(r"(.*[.\]].*):([0-9]+):([0-9]+)(/udp|/tcp|)", text):
            address, external, internal, suffix = docker.groups()
            hint = f"write {internal}:{address}:{external}{suffix}"
            raise Invalid(f"{text!r} is in Docker's order, but the internal port comes first", hint)
        if not (match := re.fullmatch(_PORT, text)):
            raise Invalid(f"{text!r} is not a pair of ports", _PORT_FORM)
        internal, address, external, protocol = match.groups("")
        address = address.strip("[]")
        ports.append(
            Port(int(internal), int(external or 0), address=address, protocol=protocol or "tcp")
        )
    return checked_ports(ports)


def checked_volumes(volumes: Iterable[Volume]) -> tuple[Volume, ...]:
    """Return the volumes with normalized paths, sorted by path. Raises Invalid."""
    by_path: dict[str, Volume] = {}
    for volume in map(_checked_volume, volumes):
        if by_path.setdefault(volume.path, volume) != volume:
            raise Invalid(f"two volumes have the path {volume.path}")
    return tuple(sorted(by_path.values()))


def _checked_volume(volume: Volume) -> Volume:
    path, source, read_only = volume
    for text in (path, source):
        if ":" in text or not text.isprintable():
            raise Invalid(f"the volume path {text!r} has a colon or a control character")
    if not path.startswith("/") or normal_path(path) == "/":
        raise Invalid(f"{path!r} is not an absolute path below /", _VOLUME_FORM)
    if not re.fullmatch(r"|/.*|[A-Za-z0-9][A-Za-z0-9_.-]*", source):
        raise Invalid(f"{source!r} is not an absolute path or a volume's name", _VOLUME_FORM)
    normal_source = normal_path(source) if source.startswith("/") else source
    return Volume(normal_path(path), normal_source, read_only)


def parse_volumes(values: Iterable[str]) -> tuple[Volume, ...]:
    """Parse the values of `-v`. As in geard and Docker, the host's side comes first."""
    volumes = []
    for text in _items(values):
        match text.split(":"):
            case [path]:
                volumes.append(Volume(path))
            case [source, path] | [source, path, "rw"] if source:
                volumes.append(Volume(path, source))
            case [source, path, "ro"] if source:
                volumes.append(Volume(path, source, read_only=True))
            case _:
                raise Invalid(f"{text!r} is not a volume", _VOLUME_FORM)
    return checked_volumes(volumes)


def checked_health(health: Health, ports: tuple[Port, ...]) -> Health:
    """Return a health check that is valid. Raises Invalid.

    An HTTP check that names no port gets the internal port of the first published TCP port.
    """
    if "\0" in health.command:
        raise Invalid("the health command contains a NUL character")
    if not re.fullmatch(r"|/[!-~]*", health.path):
        raise Invalid(f"{health.path!r} is not an HTTP path", "write a path such as /healthz")
    if not 0 <= health.port < 65536:
        raise Invalid(f"the health port {health.port} is invalid: ports go from 1 to 65535")
    if not 0 < health.timeout <= 3600:
        raise Invalid(f"the health timeout must be from 1 to 3600 seconds, not {health.timeout}")
    if not health.path or health.port:
        return health
    if not (tcp := [port for port in ports if port.protocol == "tcp"]):
        raise Invalid("an HTTP health check needs a port", "add --ports or --health-port")
    return health._replace(port=tcp[0].internal)


def normal_path(path: str) -> str:
    return posixpath.normpath("/" + path.lstrip("/"))


def _address(text: str) -> str:
    """Return an IP address in its normal form, or "" for all addresses. Raises Invalid."""
    address: str | None
    try:
        address = str(ipaddress.ip_address(text)) if text else ""
    except ValueError:
        address = None
    # Python accepts an IPv6 address with a zone, such as fe80::1%eth0, but gear does not.
    if address is None or "%" in address:
        raise Invalid(f"{text!r} is not an IP address", _PORT_FORM)
    return "" if address == "0.0.0.0" else address


def _items(values: Iterable[str]) -> list[str]:
    return [item.strip() for value in values for item in value.split(",")]
