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

DEFAULT_SLICE = "container-small"
UNLIMITED_SLICE = "container"
DEFAULT_HEALTH_TIMEOUT_S = 60
DNS_PORT = 53
NAME_LABEL = "gear.name="
"""The label that holds Compose's `container_name`. An older gear could not read a new field."""
_PORT_FORM = "write INTERNAL:[ADDRESS:]EXTERNAL[/udp], such as 80:8080, or 80:0 for any free port"
_PORT = r"([0-9]{1,9})(?::(?:([0-9.]+|\[[0-9a-fA-F:.]+\]):)?([0-9]{1,9}))?(?:/(tcp|udp))?"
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
        """Return whether two ports need the same socket of a host."""
        is_same_number = self.external != 0 and self.external == other.external
        if not is_same_number or self.protocol != other.protocol:
            return False
        addresses = {self.address, other.address}
        is_wildcard = "" in addresses or (
            "::" in addresses and all(":" in address for address in addresses)
        )
        return len(addresses) == 1 or is_wildcard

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
        """Return whether two mounts on one host can write to the same files."""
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
    socket_activated: bool = False
    health: Health = Health()
    started: bool = False
    """Whether the container, or its socket, runs now and after a reboot."""
    image_id: str = ""
    """The image that runs. A request may set it, to ask for that one whatever `image` means now."""
    settings: Settings = DEFAULT
    after: tuple[str, ...] = ()
    """The containers that start before this one at boot, and stop after it at shutdown."""
    data_places: tuple[tuple[str, str], ...] = ()
    """For a deployment's container, each data path of the host with the directory that is mounted.

    That is where the path's symbolic links led when gear last checked, as in ("/srv/db",
    "/var/mnt/disk/db"). So a changed link has no effect until gear has checked again.
    """

    # The remaining fields are filled in when the container is installed.
    image_volumes: tuple[str, ...] = ()
    """The paths that the image declares as volumes."""
    image_has_check: bool = False
    first_uid: int = 0
    """With `isolate`, the host's ID for the container's root user and group."""
    unmapped_sources: tuple[str, ...] = ()
    """With `isolate`, the host paths whose file systems cannot map IDs."""
    has_controllers: bool = False
    """With limits, whether the host has the cgroup controllers without which podman fails."""
    attachments: tuple[Attachment, ...] = ()
    has_identity: bool = False
    """Whether its host name and addresses are stable. An older gear left them to podman."""
    shared_sources: tuple[str, ...] = ()
    """The other writers that `--allow-shared` has allowed, each as `SOURCE:WRITER`."""
    runtime_directories: tuple[str, ...] = ()
    """The mounted directories of the host that must be made again after a reboot."""
    lacks_working_directory: bool = False
    """Whether neither the image nor a mount has the working directory."""
    peer_names: tuple[tuple[str, str], ...] = ()
    """The `container_name` of each container that it waits for or joins, if that has one."""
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
            has_identity=False,
        )

    def attachment(self, network: str) -> Attachment | None:
        return next(
            (attachment for attachment in self.attachments if attachment.network == network), None
        )

    @property
    def hostname(self) -> str:
        """The host name inside, or an empty string if podman chooses it."""
        if self.settings.hostname or not self.has_identity or self.shares_network:
            return self.settings.hostname
        return names.host_name(self.name)

    @property
    def shares_network(self) -> bool:
        """Whether it is in the network namespace of the host or of another container."""
        return self.settings.network_mode not in ("", "none")

    @property
    def dns_ports(self) -> list[Port]:
        """The ports that are published at each of the host's addresses in place of all at once.

        A named network's resolver has port 53 at the network's gateway, so no wildcard can.
        """
        if self.socket_activated or not self.settings.networks:
            return []
        return [port for port in self.ports if port.external == DNS_PORT and not port.address]

    @property
    def may_finish(self) -> bool:
        """Whether nothing says that it is a server, so that exit status 0 is a success."""
        has_check = self.health.command or self.health.port or self.settings.health_arguments
        return self.settings.restart != "always" and not (self.ports or has_check)

    @property
    def service(self) -> str:
        return names.service_name(self.name)

    @property
    def podman_name(self) -> str:
        return self.given_name or names.podman_name(self.name)

    @property
    def given_name(self) -> str:
        """The name that the user has chosen for podman's container, if any."""
        labels = (label for label in self.settings.labels if label.startswith(NAME_LABEL))
        return next(labels, "").removeprefix(NAME_LABEL)

    @property
    def peers(self) -> set[str]:
        """The containers that its unit names."""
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
    def placed_mounts(self) -> tuple[Volume, ...]:
        """The mounts as podman gets them: each path in `data_places` is replaced by its target."""
        return tuple(mount._replace(source=self.place_of(mount.source)) for mount in self.mounts)

    def place_of(self, source: str) -> str:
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
        if docker := re.fullmatch(r"(.*[.\]].*):([0-9]+):([0-9]+)(/udp|/tcp|)", text):
            hint = f"write {docker[3]}:{docker[1]}:{docker[2]}{docker[4]}"
            raise Invalid(f"{text!r} is in Docker's order, but the internal port comes first", hint)
        if not (match := re.fullmatch(_PORT, text)):
            raise Invalid(f"{text!r} is not a pair of ports", _PORT_FORM)
        address = (match[2] or "").strip("[]")
        ports.append(Port(int(match[1]), int(match[3] or 0), 0, address, match[4] or "tcp"))
    return checked_ports(ports)


def checked_volumes(volumes: Iterable[Volume]) -> tuple[Volume, ...]:
    """Return the volumes with normalized paths, in order of those. Raises Invalid."""
    by_path: dict[str, Volume] = {}
    for path, source, read_only in volumes:
        for text in (path, source):
            if ":" in text or not text.isprintable():
                raise Invalid(f"the volume path {text!r} has a colon or a control character")
        if not path.startswith("/") or normal_path(path) == "/":
            raise Invalid(f"{path!r} is not an absolute path below /", _VOLUME_FORM)
        if not re.fullmatch(r"|/.*|[A-Za-z0-9][A-Za-z0-9_.-]*", source):
            raise Invalid(f"{source!r} is not an absolute path or a volume's name", _VOLUME_FORM)
        normal_source = normal_path(source) if source.startswith("/") else source
        volume = Volume(normal_path(path), normal_source, read_only)
        if by_path.setdefault(volume.path, volume) != volume:
            raise Invalid(f"two volumes have the path {volume.path}")
    return tuple(sorted(by_path.values()))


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
    """Return the health check, with the first published port as its default. Raises Invalid."""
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
    try:
        address = str(ipaddress.ip_address(text)) if text else ""
    except ValueError:
        address = "%"
    if "%" in address:
        raise Invalid(f"{text!r} is not an IP address", _PORT_FORM)
    return "" if address == "0.0.0.0" else address


def _items(values: Iterable[str]) -> list[str]:
    return [item.strip() for value in values for item in value.split(",")]
