"""The commands that create a container's network, and keep other networks out of it.

gear writes its own nftables rules instead of using podman's option `isolate`, which has two faults.
The option still admits the containers of podman's default network, and hosts that have a route to
the subnet. And between two isolated networks, it blocks even the published ports.

An `Attachment` is a container's stable place in a network: the bridge, subnets and addresses. A
container that an older gear has installed has none.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Sequence
from ipaddress import ip_address, ip_network

from services.containers.host import network_support
from services.containers.model.container import Attachment, Container
from services.containers.model.names import PREFIX
from services.containers.model.settings import Network, Subnet

_TABLE = "inet gear_networks"


def commands(network: Network, attachment: Attachment | None = None) -> list[list[str]]:
    """Return the commands to run before a container joins a network. They may be repeated."""
    if not attachment:
        return [creation(network, network.subnets), ["nft", _firewall(_bridge(network.name))]]
    # The user may have made the network on a bridge such as br0, which leads to the local network.
    # The rules would cut that off. So for a bridge that is not podman's, they are written for the
    # name that gear would have chosen. No interface has that name, and the rules have no effect.
    bridge = attachment.bridge if attachment.bridge.startswith("podman") else _bridge(network.name)
    isolate = ["sh", str(network_support.SCRIPT), "isolate", bridge, _firewall(bridge, strict=True)]
    return [creation(network, attachment.subnets, bridge), isolate]


def creation(network: Network, subnets: Sequence[Subnet], bridge: str = "") -> list[str]:
    """Return the command that creates a network unless it exists."""
    options = ["--ignore", f"--interface-name={bridge or _bridge(network.name)}"]
    if network.internal:
        options.append("--internal")
    if network.ipv6:
        options.append("--ipv6")
    if network.mtu:
        options.append(f"--opt=mtu={network.mtu}")
    for subnet in subnets:
        # podman pairs these options by position, so each subnet needs all three.
        options.append(f"--subnet={subnet.prefix}")
        options.append(f"--gateway={gateway_of(subnet)}")
        # By default, podman assigns addresses only from the lower half of the subnet.
        lower_half = next(ip_network(subnet.prefix).subnets())
        options.append(f"--ip-range={subnet.dynamic_range or lower_half}")
    return ["podman", "network", "create", *options, network.name]


def gateway_of(subnet: Subnet) -> str:
    return subnet.gateway or str(ip_network(subnet.prefix).network_address + 1)


def run_options(container: Container) -> Iterator[str]:
    """Yield the options of `podman run` with which a container joins its networks."""
    mode = container.settings.network_mode
    owner = container.settings.network_owner
    # With the mode `container:NAME`, `owner` is NAME. If that is one of gear's containers, podman
    # may know it by its `container_name` instead.
    if owner.startswith(PREFIX):
        mode = f"container:{container.podman_name_of(owner.removeprefix(PREFIX))}"
    if mode:
        yield f"--network={mode}"
    if owner and not container.hostname:
        yield f"--uts={mode}"  # Share the owner's host name too.
    for network in container.settings.networks:
        parts = _network_options(container, network)
        yield f"--network={network.name}:{','.join(parts)}".removesuffix(":")


def _network_options(container: Container, network: Network) -> list[str]:
    parts = [f"alias={alias}" for alias in network.aliases]
    attachment = container.attachment(network.name)
    addresses = attachment.addresses if attachment else network.addresses
    parts += (f"ip={address}" for address in addresses)
    if attachment and addresses:
        # Other containers cache the MAC address of an IP address. With a random new MAC address
        # after each restart, they could not reach this container for a while. So it is derived
        # from the last four bytes of the IP address.
        parts.append(f"mac=02:67:{ip_address(addresses[0]).packed[-4:].hex(':')}")
        if container.hostname not in (container.podman_name, *network.aliases):
            parts.append(f"alias={container.hostname}")
    return parts


def _firewall(bridge: str, *, strict: bool = False) -> str:
    """Return the nftables commands that keep other networks from connecting to a bridge's network.

    Published ports and traffic within the bridge are allowed.

    `strict` matters if the rules were missing for a moment, as after `nft flush ruleset`, and
    another network has opened a connection to a container meanwhile. Without `strict`, that
    connection goes on, because it is established. With `strict`, it is cut off: only packets in a
    connection's reply direction are let through, and the other network's packets are not replies.
    """
    chain = f"{_TABLE} {bridge}"
    replies = ("ct direction reply accept", "ct state related accept")
    rules = (
        *(replies if strict else ["ct state established,related accept"]),
        "ct status dnat accept",  # A published port.
        f"iifname {bridge} oifname {bridge} accept",
        f"oifname {bridge} drop",
        f"iifname {bridge} oifname podman* drop",
    )
    firewall = (
        f"add table {_TABLE}",
        f"add chain {chain} {{ type filter hook forward priority 0; }}",
        f"flush chain {chain}",
        *(f"add rule {chain} {rule}" for rule in rules),
    )
    return "; ".join(firewall)


def _bridge(network: str) -> str:
    """Return an interface name, which starts as podman's own do, and has at most 15 characters."""
    return f"podman-{hashlib.sha256(network.encode()).hexdigest()[:8]}"
