"""VMware's `guestinfo` variables, under the names that CoreOS, Ignition and cloud-init use.

The variables are set on the VM (`govc vm.change -e guestinfo.…`) or are properties of its OVF
template. A second variable, `NAME.encoding`, gives the encoding of a value.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator

from services.config import encodings
from services.config.sources import network_config
from services.config.sources.decoding import from_base64, get_str, is_true, lookup, parse_yaml
from services.config.sources.drives import public_keys
from services.config.sources.link_values import domain, mac_address
from services.config.sources.links import Link, Route, address, plain_address, route
from services.config.sources.metadata import Metadata, valid_hostname, valid_keys
from services.config.sources.network_files import links_to_metadata

Variable = Callable[[str], str]
"""Returns the value of a variable, or "" if it is unset. The name omits `guestinfo.`."""

USER_DATA = ("ignition.config.data", "coreos.config.data", "userdata")
ERASED = b'{"ignition":{"version":"3.0.0"}}'
"""What replaces an applied config, because a guest can neither delete nor empty a variable."""
ERASED_BASE64 = "eyJpZ25pdGlvbiI6eyJ2ZXJzaW9uIjoiMy4wLjAifX0="
_REDACTED = "---"
"""The value by which cloud-init and its tools mean that a variable is unset."""
_MAX_ENTRIES = 64
"""The maximum number of interfaces, addresses, routes or DNS servers. Indexes start at 0."""


def read(variable: Variable, macs: list[str]) -> Metadata:
    """Read the metadata from the variables. `online` downloads `coreos.config.url` later."""
    notes: list[str] = []
    user_data = next(filter(None, (decoded(variable, name, notes) for name in USER_DATA)), None)
    metadata = parse_yaml(decoded(variable, "metadata", notes), notes, "guestinfo.metadata")
    keys, key_notes = valid_keys((*public_keys(metadata), *variable("public-keys").splitlines()))
    for key in ("redact", "cleanup-guestinfo"):
        if lookup(metadata, key):
            notes.append(
                f"guestinfo.metadata: {key} is ignored: a cloud-config is read on every boot, and"
                " only an Ignition or Butane config is erased"
            )
    name = (
        get_str(metadata, "local-hostname") or get_str(metadata, "hostname") or variable("hostname")
    )

    def links(network_notes: list[str]) -> Iterable[Link]:
        network = lookup(metadata, "network")
        if isinstance(network, str):
            text = _decode_value(network, get_str(metadata, "network.encoding"), network_notes)
            network = parse_yaml(text, network_notes, "network of guestinfo.metadata")
        return network_config.read(network, network_notes) if network else _links(variable)

    return Metadata(
        platform="vmware",
        instance_id=get_str(metadata, "instance-id") or variable("instance-id"),
        user_data=user_data,
        vendor_data=decoded(variable, "vendordata", notes),
        hostname=valid_hostname(name),
        keys=keys,
        addresses=dict(_addresses_by_role(variable)),
        notes=(*notes, *key_notes),
    ).merge(links_to_metadata(links, macs, "network settings of guestinfo"))


def url(variable: Variable) -> str:
    """Return the URL of the user data, or "" if none is set."""
    return variable("ignition.config.url") or variable("coreos.config.url")


def decoded(variable: Variable, name: str, notes: list[str]) -> bytes | None:
    """Return the decoded value of a variable, or None if it is unset."""
    value = variable(name)
    if value == ERASED_BASE64:  # the power may have failed before its encoding was set
        return ERASED
    if value.strip() in ("", _REDACTED):
        return None
    return _decode_value(value, variable(f"{name}.encoding"), notes)


def _decode_value(value: str, encoding: str, notes: list[str]) -> bytes:
    parts = set(re.split(r"[+\s]+", encoding.strip().lower())) - {""}
    if unknown := parts - {"base64", "b64", "gzip", "gz"}:
        notes.append(
            f"guestinfo: unknown encoding {' or '.join(unknown)}: want base64 or gzip+base64"
        )
    data = from_base64(value, notes) if parts & {"base64", "b64"} else value.encode()
    if parts & {"gzip", "gz"}:
        try:
            return encodings.gunzip(data)
        except encodings.DecodeError as error:
            notes.append(f"guestinfo: {error}")
    return data


def _indexed(variable: Variable, name: str) -> Iterator[str]:
    """Yield the values of an indexed variable until one is unset. `#` in `name` is the index."""
    for index in range(_MAX_ENTRIES):
        value = variable(name.replace("#", str(index)))
        if not value:
            return
        yield value


def _addresses_by_role(variable: Variable) -> Iterator[tuple[str, str]]:
    """Yield each address variable and its value. `interface.N.role` selects private or public."""
    for interface in _interfaces(variable):
        if (role := variable(f"{interface}.role")) in ("private", "public"):
            for item in _indexed(variable, f"{interface}.ip.#.address"):
                yield f"{role}_ipv{6 if ':' in item else 4}", item.partition("/")[0]


def _interfaces(variable: Variable) -> Iterator[str]:
    for index in range(_MAX_ENTRIES):
        interface = f"interface.{index}"
        if not any(
            variable(f"{interface}.{key}") for key in ("name", "mac", "dhcp", "ip.0.address")
        ):
            return
        yield interface


def _links(variable: Variable) -> Iterator[Link]:
    """Yield the links from CoreOS's variables, such as `interface.0.ip.0.address`."""
    servers = tuple(map(plain_address, _indexed(variable, "dns.server.#")))
    domains = tuple(map(domain, _indexed(variable, "dns.domain.#")))
    for index, interface in enumerate(_interfaces(variable)):
        name, mac, dhcp = (variable(f"{interface}.{key}") for key in ("name", "mac", "dhcp"))
        addresses = tuple(address(item) for item in _indexed(variable, f"{interface}.ip.#.address"))
        dynamic = is_true(dhcp)
        yield Link(
            name=name or f"eth{index}",
            mac=mac_address(mac) if mac else "",
            dhcp4=dynamic,
            dhcp6=dynamic,
            addresses=addresses,
            routes=tuple(_routes(variable, interface)),
            nameservers=servers,
            domains=domains,
        )


def _routes(variable: Variable, interface: str) -> Iterator[Route]:
    targets = _indexed(variable, f"{interface}.route.#.destination")
    for index, target in enumerate(targets):
        yield route(target, variable(f"{interface}.route.{index}.gateway"))
