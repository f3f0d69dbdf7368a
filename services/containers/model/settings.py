"""How a container's process runs: its command, limits, networks and secrets.

`FIELDS` has the JSON form, which requests, records and deployment files share. A setting that has
its default is left out, so that an older gear can read every document that does not need this one.
"""

from __future__ import annotations

import base64
import binascii
import ipaddress
import posixpath
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from services.containers.api.errors import Invalid
from services.containers.api.messages import known_fields
from services.lib.text import sizes

DEFAULT_STOP_TIMEOUT_S = 10
MAX_STOP_TIMEOUT_S = 3600
MAX_SECRET_BYTES = 128 * 1024
"""For all secrets of a container. A request must hold two versions of them."""
SECRETS_DIRECTORY = "/run/secrets"
_MIN_MEMORY = 6 << 20
_RESERVED_NETWORK_NAMES = (
    "host", "none", "bridge", "private", "pasta", "slirp4netns", "podman", "default",
)  # fmt: skip


class Subnet(NamedTuple):
    """A range of a network's addresses."""

    prefix: str
    gateway: str = ""
    dynamic_range: str = ""
    """The part from which podman takes addresses for containers that have no fixed one."""


class Network(NamedTuple):
    """A podman network, in which containers reach each other by name and on all ports."""

    name: str
    aliases: tuple[str, ...] = ()
    internal: bool = False
    """Whether it has no route to other networks."""
    ipv6: bool = False
    subnets: tuple[Subnet, ...] = ()
    """If there are none, podman chooses."""
    mtu: int = 0
    addresses: tuple[str, ...] = ()
    """The container's addresses, if the user has chosen them."""
    reserved: tuple[str, ...] = ()
    """The addresses that the user has chosen for others, which may not be installed yet."""


class Secret(NamedTuple):
    """A read-only file in a container, whose content gear stores."""

    path: str
    data: bytes
    mode: int = 0o444
    uid: int = 0
    gid: int = 0


@dataclass(frozen=True, slots=True)
class Settings:
    command: tuple[str, ...] = ()
    entrypoint: tuple[str, ...] | None = None
    """An empty one removes the image's."""
    release: tuple[str, ...] = ()
    """A command that must succeed in the new version before that replaces the old one."""
    user: str = ""
    working_directory: str = ""
    hostname: str = ""
    memory: int = 0
    cpus: float = 0
    shared_memory: int = 0
    stop_timeout: int = DEFAULT_STOP_TIMEOUT_S
    stop_signal: str = ""
    restart: str = "always"
    auto_update: bool = False
    networks: tuple[Network, ...] = ()
    secrets: tuple[Secret, ...] = field(default=(), repr=False)
    health_arguments: tuple[str, ...] = ()
    """A health command that needs no shell."""
    no_health_check: bool = False
    """Whether the image's health check is turned off."""
    init: bool = False
    read_only: bool = False
    no_new_privileges: bool = False
    add_capabilities: tuple[str, ...] = ()
    drop_capabilities: tuple[str, ...] = ()
    tmpfs: tuple[str, ...] = ()
    labels: tuple[str, ...] = ()
    extra_hosts: tuple[str, ...] = ()
    name_servers: tuple[str, ...] = ()
    sysctls: tuple[str, ...] = ()
    ulimits: tuple[str, ...] = ()
    groups: tuple[str, ...] = ()
    search_domains: tuple[str, ...] = ()
    resolver_options: tuple[str, ...] = ()
    mount_options: tuple[str, ...] = ()
    """Each is `PATH:OPTION`, for the volume at that path."""
    volume_options: tuple[str, ...] = ()
    """Each is `VOLUME:NAME=VALUE`, for podman's driver `local`."""
    network_mode: str = ""
    devices: tuple[str, ...] = ()
    privileged: bool = False
    security_options: tuple[str, ...] = ()

    @property
    def host_access(self) -> list[str]:
        """The fields that weaken the container's separation from its host."""
        fields = {
            "NetworkMode": self.network_mode not in ("", "none"),
            "Devices": self.devices,
            "Privileged": self.privileged,
            "SecurityOptions": self.security_options,
        }
        return [name for name, value in fields.items() if value]

    @property
    def network_owner(self) -> str:
        """podman's name for the container whose network namespace this one joins, if any."""
        return self.network_mode.partition(":")[2]

    def options_of_volume(self, volume: str) -> dict[str, str]:
        own = (
            option.partition(":")[2]
            for option in self.volume_options
            if option.startswith(f"{volume}:")
        )
        return dict(option.split("=", 1) for option in own)


def parse_size(value: object) -> int:
    """Return the bytes of a size such as `512M` or `1.5g`. As in Docker, 1K is 1024 bytes."""
    try:
        return sizes.parse_size(str(value))
    except ValueError:
        raise Invalid(f"{value!r} is not a size", "write one like 512M or 2G") from None


def secret_path(name: str) -> str:
    """Return where a secret appears in a container. `name` may be an absolute path."""
    if not re.fullmatch(r"[\w./@+-]+", name) or {".", ".."} & set(name.split("/")):
        hint = "use letters, digits, '_', '.' and '-', or an absolute path"
        raise Invalid(f"{name!r} is not a valid name for a secret", hint)
    return posixpath.normpath(posixpath.join(SECRETS_DIRECTORY, name))


def _text(pattern: str, example: str) -> Callable[[Any], str]:
    """Return a reader that accepts only printable text matching `pattern`, or raises Invalid."""

    def check(value: Any) -> str:
        if isinstance(value, str) and not value.isprintable():
            odd = next(character for character in value if not character.isprintable())
            raise Invalid(f"{value!r} is invalid: it has the character U+{ord(odd):04X}")
        if not (isinstance(value, str) and re.fullmatch(pattern, value)):
            raise Invalid(f"{value!r} is invalid", f"write one like {example}")
        return value

    return check


def _texts(pattern: str, example: str) -> Callable[[Any], tuple[str, ...]]:
    return lambda values: tuple(map(_text(pattern, example), values))


def _words(values: Any) -> tuple[str, ...]:
    """Accept strings that have no NUL, and no surrogate, which UTF-8 cannot encode."""
    if any(not isinstance(value, str) or re.search("[\0\ud800-\udfff]", value) for value in values):
        raise Invalid("it must be a list of strings")
    return tuple(values)


def _labels(values: Any) -> tuple[str, ...]:
    for label in _words(values):
        if not re.match(r"[^=\s]+=", label):
            raise Invalid(f"{label!r} is invalid", "write one like NAME=VALUE")
    return tuple(values)


def _memory(value: Any) -> int:
    size = parse_size(value)
    if 0 < size < _MIN_MEMORY:
        raise Invalid(f"{value} is too little for any container", "add a unit, as in 512M")
    return size


def _cpus(value: Any) -> float:
    if value and not 0.01 <= value <= 4096:
        raise Invalid(f"{value} is not a number of CPUs from 0.01 to 4096")
    return round(float(value), 2)


def _stop_timeout(value: Any) -> int:
    if not 0 <= value <= MAX_STOP_TIMEOUT_S:
        raise Invalid(f"{value} is not from 0 to {MAX_STOP_TIMEOUT_S} seconds")
    return int(value)


def _networks(values: Any) -> tuple[Network, ...]:
    by_name = {network.name: network for network in map(_network, values)}
    return tuple(by_name.values())


def _network(value: object) -> Network:
    """Read a network from its name alone, or from an object."""
    check_name = _text(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,199}", "backend")
    document = {"Name": value} if isinstance(value, str) else value
    types = {"Ipv6": bool, "Subnets": list, "Mtu": int, "Addresses": list, "Reserved": list}
    fields = known_fields(document, "a network", Name=str, Aliases=list, Internal=bool, **types)
    name = check_name(fields.get("Name", ""))
    if name in _RESERVED_NETWORK_NAMES:
        raise Invalid(f"the name {name} means something else to podman", "choose another")
    aliases = tuple(dict.fromkeys(map(check_name, fields.get("Aliases", ()))))
    try:
        subnets = tuple(map(_subnet, fields.get("Subnets", ())))
        addresses = tuple(map(_ip_address, fields.get("Addresses", ())))
        reserved = tuple(map(_ip_address, fields.get("Reserved", ())))
    except ValueError as error:
        raise Invalid(str(error)) from None
    mtu = fields.get("Mtu", 0)
    if mtu and not 68 <= mtu < 65536:
        raise Invalid(f"the MTU {mtu} is not from 68 to 65535")
    ipv6 = fields.get("Ipv6", False) or any(":" in subnet.prefix for subnet in subnets)
    internal = fields.get("Internal", False)
    return Network(name, aliases, internal, ipv6, subnets, mtu, addresses, reserved)


def _ip_address(value: object) -> str:
    if "%" in str(value):
        raise ValueError(f"the address {value!r} cannot have a zone")
    return str(ipaddress.ip_address(str(value)))


def _subnet(document: object) -> Subnet:
    fields = known_fields(document, "a subnet", Prefix=str, Gateway=str, Range=str)
    prefix = ipaddress.ip_network(fields.get("Prefix", ""), strict=False)
    gateway = _ip_address(fields["Gateway"]) if fields.get("Gateway") else ""
    dynamic_range = ""
    if fields.get("Range"):
        dynamic_range = str(ipaddress.ip_network(fields["Range"], strict=False))
    # The gateway is checked as a network of one address.
    for part in map(ipaddress.ip_network, filter(None, (gateway, dynamic_range))):
        if part[0] not in prefix or part[-1] not in prefix:
            raise ValueError(f"{part} is not in the subnet {prefix}")
    return Subnet(str(prefix), gateway, dynamic_range)


def _secrets(values: Any) -> tuple[Secret, ...]:
    by_path: dict[str, Secret] = {}
    for secret in map(_secret, values):
        if secret.path in by_path:
            raise Invalid(f"{secret.path} is given twice")
        by_path[secret.path] = secret
    if sum(len(secret.data) for secret in by_path.values()) > MAX_SECRET_BYTES:
        raise Invalid(f"they have more than {MAX_SECRET_BYTES} bytes together", "use a volume")
    return tuple(sorted(by_path.values()))


def _secret(document: object) -> Secret:
    fields = known_fields(document, "a secret", Name=str, Data=str, Mode=int, Uid=int, Gid=int)
    path = secret_path(fields.get("Name", ""))
    try:
        data = base64.b64decode(fields.get("Data", ""), validate=True)
    except (binascii.Error, ValueError):
        raise Invalid(f"the Data of {path} is not base64") from None
    secret = Secret(
        path, data, fields.get("Mode", 0o444), fields.get("Uid", 0), fields.get("Gid", 0)
    )
    if not data:
        raise Invalid(f"{path} is empty, and podman takes no empty secret")
    is_valid_owner = 0 <= secret.uid < 2**31 and 0 <= secret.gid < 2**31
    if not (0 < secret.mode <= 0o777 and is_valid_owner):
        raise Invalid(f"the mode or the owner of {path} is invalid")
    return secret


def _networks_json(networks: tuple[Network, ...]) -> list[dict[str, Any]]:
    return [
        {"Name": network.name, "Aliases": list(network.aliases), "Internal": network.internal}
        | _addressing_json(network)
        for network in networks
    ]


def _addressing_json(network: Network) -> dict[str, Any]:
    subnets = [
        {"Prefix": subnet.prefix, "Gateway": subnet.gateway, "Range": subnet.dynamic_range}
        for subnet in network.subnets
    ]
    fields = {
        "Ipv6": network.ipv6,
        "Subnets": subnets,
        "Mtu": network.mtu,
        "Addresses": list(network.addresses),
        "Reserved": list(network.reserved),
    }
    return {name: value for name, value in fields.items() if value}


def _secrets_json(secrets: tuple[Secret, ...]) -> list[dict[str, Any]]:
    return [
        {
            "Name": path,
            "Data": base64.b64encode(data).decode(),
            "Mode": mode,
            "Uid": uid,
            "Gid": gid,
        }
        for path, data, mode, uid, gid in secrets
    ]


class _Field(NamedTuple):
    """A JSON field: its attribute of `Settings`, its JSON type, and its conversions."""

    attribute: str
    kind: type
    read: Callable[[Any], Any] = lambda value: value
    write: Callable[[Any], Any] = lambda value: list(value) if isinstance(value, tuple) else value


_CAPABILITIES = _texts(r"[A-Za-z_]+", "NET_ADMIN")
_SINCE_FORMAT_3: Mapping[str, _Field] = {
    "Groups": _Field("groups", list, _texts(r"\w[\w.-]*", "video or 44")),
    "SearchDomains": _Field("search_domains", list, _texts(r"[\w.-]+", "example.org")),
    "ResolverOptions": _Field("resolver_options", list, _texts(r"[\w:-]+", "ndots:2")),
    "MountOptions": _Field(
        "mount_options", list, _texts(r"/[^:]+:(z|nocopy|r?(slave|shared|private))", "/mnt:rslave")
    ),
    "VolumeOptions": _Field(
        "volume_options", list, _texts(r"[\w.-]+:(type|device|o)=.*", "media:type=nfs")
    ),
    "NetworkMode": _Field(
        "network_mode",
        str,
        _text("|host|none|container:[A-Za-z0-9][A-Za-z0-9_.-]*", "host, none or container:NAME"),
    ),
    "Devices": _Field("devices", list, _texts(r"/[^:,]+(:/[^:,]+)?(:[rwm]{1,3})?", "/dev/dri")),
    "Privileged": _Field("privileged", bool),
    "SecurityOptions": _Field(
        "security_options",
        list,
        _texts(
            "label=disable|(seccomp|apparmor)=unconfined", "label=disable or seccomp=unconfined"
        ),
    ),
}
FIELDS: Mapping[str, _Field] = {
    "Command": _Field("command", list, _words),
    "Entrypoint": _Field("entrypoint", list, _words),
    "Release": _Field("release", list, _words),
    "User": _Field("user", str, _text(r"|\w[\w.-]*(:\w[\w.-]*)?", "app or 1000:1000")),
    "WorkingDirectory": _Field("working_directory", str, _text(r"|/.*", "/app")),
    "Hostname": _Field("hostname", str, _text(r"|[A-Za-z0-9][A-Za-z0-9_.-]{0,63}", "web")),
    "Memory": _Field("memory", str, _memory, sizes.exact_size),
    "Cpus": _Field("cpus", float, _cpus),
    "SharedMemory": _Field("shared_memory", str, parse_size, sizes.exact_size),
    "StopTimeout": _Field("stop_timeout", int, _stop_timeout),
    "StopSignal": _Field("stop_signal", str, _text(r"|[A-Z][A-Z0-9+-]+|[0-9]{1,2}", "SIGINT")),
    "Restart": _Field("restart", str, _text("always|on-failure|no", "always, on-failure or no")),
    "AutoUpdate": _Field("auto_update", bool),
    "Networks": _Field("networks", list, _networks, _networks_json),
    "Secrets": _Field("secrets", list, _secrets, _secrets_json),
    "HealthArguments": _Field("health_arguments", list, _words),
    "NoHealthCheck": _Field("no_health_check", bool),
    "Init": _Field("init", bool),
    "ReadOnly": _Field("read_only", bool),
    "NoNewPrivileges": _Field("no_new_privileges", bool),
    "AddCapabilities": _Field("add_capabilities", list, _CAPABILITIES),
    "DropCapabilities": _Field("drop_capabilities", list, _CAPABILITIES),
    "Tmpfs": _Field("tmpfs", list, _texts(r"/[^:]+(:[\w=,%]+)?", "/tmp:size=64m")),
    "Labels": _Field("labels", list, _labels),
    "ExtraHosts": _Field("extra_hosts", list, _texts(r"[\w.-]+:[\w.:-]+", "db:192.0.2.7")),
    "NameServers": _Field("name_servers", list, _texts(r"[0-9a-fA-F.:]+", "192.0.2.53")),
    "Sysctls": _Field("sysctls", list, _texts(r"[\w./-]+=[^,]*", "net.core.somaxconn=1024")),
    "Ulimits": _Field("ulimits", list, _texts(r"[a-z]+=-?\d+(:-?\d+)?", "nofile=1024:4096")),
    **_SINCE_FORMAT_3,
}
TYPES: Mapping[str, type] = {name: setting.kind for name, setting in FIELDS.items()}
DEFAULT = Settings()


def from_json(fields: Mapping[str, Any]) -> Settings:
    """Return the settings among fields that `known_fields` has checked. Raises Invalid."""
    values = {}
    for name in sorted(fields.keys() & FIELDS.keys()):
        try:
            values[FIELDS[name].attribute] = FIELDS[name].read(fields[name])
        except Invalid as error:
            raise Invalid(f"{name}: {error.message}", error.advice) from None
    return Settings(**values) if values else DEFAULT


def to_json(settings: Settings) -> dict[str, Any]:
    """Return the settings that differ from their defaults."""
    names = differences(settings, DEFAULT)
    return {name: FIELDS[name].write(getattr(settings, FIELDS[name].attribute)) for name in names}


def format_3_fields(settings: Settings) -> list[str]:
    """Return the fields that record format 2 lacks."""
    names = [name for name in differences(settings, DEFAULT) if name in _SINCE_FORMAT_3]
    names += (name for network in settings.networks for name in _addressing_json(network))
    if not all(label.isprintable() for label in settings.labels):
        names.append("Labels with special characters")
    return names


def differences(one: Settings, other: Settings) -> list[str]:
    """Return the names of the fields that differ."""
    if one is other:
        return []
    return [
        name
        for name, setting in FIELDS.items()
        if getattr(one, setting.attribute) != getattr(other, setting.attribute)
    ]
