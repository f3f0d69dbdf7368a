"""VMware's `guestinfo` variables, with the names of CoreOS, Ignition and cloud-init.

They are set on the machine (`govc vm.change -e guestinfo.…`), or are properties of the OVF that it
was made of. Values may be encoded, as a second variable says.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator

from services.config import packing
from services.config.sources.decoding import at, from_base64, is_on, word, yaml
from services.config.sources.drives import with_links
from services.config.sources.metadata import Metadata, host_name, valid_keys
from services.config.sources.networkd import Link, Route, address

Variable = Callable[[str], str]
"""The value of a variable, without `guestinfo.` before its name; "" where there is none."""

_USER_DATA = ("ignition.config.data", "coreos.config.data", "userdata")
_MOST = 64
"""Of ports, addresses, routes and servers: their numbers begin at 0."""


def read(variable: Variable, macs: list[str]) -> Metadata:
    """All that the variables hold. `coreos.config.url` is left to who has a network."""
    notes: list[str] = []
    user_data = next(filter(None, (_decoded(variable, name, notes) for name in _USER_DATA)), None)
    metadata = yaml(_decoded(variable, "metadata", notes), notes, "guestinfo.metadata")
    keys, wrong = valid_keys(
        (word(metadata, "public-keys-data") or variable("public-keys")).splitlines()
    )
    name = word(metadata, "local-hostname") or word(metadata, "hostname") or variable("hostname")

    def links() -> Iterable[Link]:
        from services.config.sources import network_config

        network = at(metadata, "network")
        if isinstance(network, str):
            packed = _unpacked(network, word(metadata, "network.encoding"), notes)
            network = yaml(packed, notes, "network of guestinfo.metadata")
        return network_config.read(network) if network else _links(variable)

    return Metadata(
        platform="vmware",
        user_data=user_data,
        vendor_data=_decoded(variable, "vendordata", notes),
        hostname=host_name(name),
        keys=keys,
        addresses=dict(_addresses_by_role(variable)),
        notes=(*notes, *wrong),
    ).then(with_links(links, macs, "network settings of guestinfo"))


def url(variable: Variable) -> str:
    """Where the user data is, when the machine has to get it itself."""
    return variable("ignition.config.url") or variable("coreos.config.url")


def _decoded(variable: Variable, name: str, notes: list[str]) -> bytes | None:
    value = variable(name)
    return _unpacked(value, variable(f"{name}.encoding"), notes) if value else None


def _unpacked(value: str, encoding: str, notes: list[str]) -> bytes:
    parts = set(re.split(r"[+\s]+", encoding.strip().lower())) - {""}
    if unknown := parts - {"base64", "b64", "gzip", "gz"}:
        notes.append(f"guestinfo: no encoding {' or '.join(unknown)}: want base64 or gzip+base64")
    data = from_base64(value, notes) if parts & {"base64", "b64"} else value.encode()
    if parts & {"gzip", "gz"}:
        try:
            return packing.gunzip(data)
        except packing.PackingError as error:
            notes.append(f"guestinfo: {error}")
    return data


def _counted(variable: Variable, name: str) -> Iterator[str]:
    """The values of `name`, in which `#` is a number."""
    for number in range(_MOST):
        value = variable(name.replace("#", str(number)))
        if not value:
            return
        yield value


def _addresses_by_role(variable: Variable) -> Iterator[tuple[str, str]]:
    """`interface.0.role` says whether a port's addresses are the private or the public ones."""
    for port in _ports(variable):
        if (role := variable(f"{port}.role")) in ("private", "public"):
            for one in _counted(variable, f"{port}.ip.#.address"):
                yield f"{role}_ipv{6 if ':' in one else 4}", one.partition("/")[0]


def _ports(variable: Variable) -> Iterator[str]:
    for number in range(_MOST):
        port = f"interface.{number}"
        if not any(variable(f"{port}.{key}") for key in ("name", "mac", "dhcp", "ip.0.address")):
            return
        yield port


def _links(variable: Variable) -> Iterator[Link]:
    """CoreOS's own variables: `interface.0.ip.0.address` and so on."""
    servers = tuple(_counted(variable, "dns.server.#"))
    domains = tuple(_counted(variable, "dns.domain.#"))
    for number, port in enumerate(_ports(variable)):
        name, mac, dhcp = (variable(f"{port}.{key}") for key in ("name", "mac", "dhcp"))
        addresses = tuple(address(one) for one in _counted(variable, f"{port}.ip.#.address"))
        dynamic = is_on(dhcp)
        yield Link(
            name=name or f"eth{number}",
            mac=mac.lower(),
            dhcp4=dynamic,
            dhcp6=dynamic,
            addresses=addresses,
            routes=tuple(_routes(variable, port)),
            nameservers=servers if addresses else (),
            domains=domains,
        )


def _routes(variable: Variable, port: str) -> Iterator[Route]:
    targets = _counted(variable, f"{port}.route.#.destination")
    gateways = _counted(variable, f"{port}.route.#.gateway")
    for target, gateway in zip(targets, gateways, strict=False):
        yield Route(address(target), gateway)
