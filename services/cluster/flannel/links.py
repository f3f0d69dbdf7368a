"""The tunnel device and the routes, neighbours and forwarding entries of the three backends.

The layout is flannel's. The device has the first address of the machine's subnet. With VXLAN, a
peer with the subnet 10.1.5.0/24 needs three entries:

    route       10.1.5.0/24 via 10.1.5.0, the address of the peer's device
    neighbour   10.1.5.0 has the VtepMAC from the peer's lease
    forwarding  frames for that MAC are sent to the PublicIP from the peer's lease

Only differences are applied, so a change does not disturb the traffic to other peers.

All routes have the protocol `kernel`. With `ManageForeignRoutes=yes`, networkd deletes any other
foreign route when it reconfigures an interface.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from ipaddress import IPv4Interface, IPv4Network

from services.cluster.flannel.leases import Lease
from services.cluster.flannel.network_config import Backend, NetworkConfig
from services.cluster.flannel.uplink import (
    TIMEOUT_S,
    HostNetwork,
    Route,
    Uplink,
    ip_json,
    route_to,
)
from services.lib import proc
from services.lib.errors import StrakeError

_MARK = "flanneld: "
"""The start of the alias of each device that this module creates. The rest of the alias lists the
parameters with which the device was created. If those differ now, the device is created again."""


class LinkError(StrakeError):
    """The kernel has refused a change."""


@dataclass(slots=True)
class Tables:
    """What the kernel needs to reach the peers."""

    routes: dict[IPv4Network, Route] = field(default_factory=dict)
    neighbours: dict[str, str] = field(default_factory=dict)
    """The MAC of each gateway."""
    forwarding: dict[str, str] = field(default_factory=dict)
    """The PublicIP of each MAC."""
    notes: list[str] = field(default_factory=list)


def tables(config: NetworkConfig, peers: Sequence[Lease], host: HostNetwork) -> Tables:
    """Return the entries for some peers."""
    backend = config.backend
    result = Tables()
    own_routes = host.own_routes()
    if backend.type == "wireguard":
        # With one route for all, packets for an unknown subnet never leave unencrypted.
        result.routes[config.network] = Route(config.network, backend.device)
        return result
    for peer in peers:
        subnet = peer.subnet
        address = peer.endpoint.address
        direct = backend.type == "host-gw" or backend.direct_routing
        route = route_to(own_routes, address) if direct else None
        # The peer is on a directly attached network, so its subnet needs no tunnel.
        if route and route.device and not route.gateway:
            result.routes[subnet] = Route(subnet, route.device, str(address))
        elif backend.type == "vxlan":
            result.routes[subnet] = Route(subnet, backend.device, str(subnet.network_address))
            result.neighbours[str(subnet.network_address)] = peer.endpoint.mac
            result.forwarding[peer.endpoint.mac] = str(address)
        else:
            result.notes.append(
                f"cannot route {subnet}: host-gw needs {address} to be on a directly attached"
                " network. Use vxlan with DirectRouting"
            )
    return result


def device_commands(backend: Backend, own: Lease, uplink: Uplink, host: HostNetwork) -> list[str]:
    """Return the `ip` commands that create or correct the device, and delete previous ones."""
    name = backend.device
    kind = _kind(backend, uplink)
    alias = f"{_MARK}{kind}"
    if own.endpoint.mac:  # Only VXLAN has a MAC. Its device is also bound to the uplink's index.
        alias += f", {own.endpoint.mac}, {uplink.interface.index}"
    commands = _deletions(host, name, alias)
    if not name:  # host-gw has no device.
        return commands
    device = host.interface(name)
    mtu = backend.inner_mtu(uplink.interface.mtu)
    mac = f" address {own.endpoint.mac}" if own.endpoint.mac else ""
    if device is None or device.alias != alias:
        # udev replaces a MAC that the kernel has chosen, but not one that is given at creation.
        commands += [
            f"link add {name}{mac} mtu {mtu} type {kind}",
            f'link set {name} alias "{alias}"',
        ]
        device = None  # The old device is gone, and its addresses with it.
    elif device.mtu != mtu or (mac and device.mac != own.endpoint.mac):
        commands.append(f"link set {name}{mac} mtu {mtu}")
    address = IPv4Interface(own.subnet.network_address)
    present = device.addresses if device else ()
    if address not in present:
        commands.append(f"address add {address} dev {name}")
    commands += [f"address delete {other} dev {name}" for other in present if other != address]
    return commands


def _deletions(host: HostNetwork, name: str, alias: str) -> list[str]:
    commands = []
    for interface in host.interfaces:
        has_other_parameters = interface.name == name and interface.alias != alias
        is_of_previous_backend = interface.name != name and interface.alias.startswith(_MARK)
        if has_other_parameters or is_of_previous_backend:
            commands.append(f"link delete {interface.name}")
    return commands


def _kind(backend: Backend, uplink: Uplink) -> str:
    """Return the arguments that follow `type` in the `ip link add` command for the device."""
    if backend.type != "vxlan":
        return backend.type
    return (
        f"vxlan id {backend.vni} local {uplink.address} dev {uplink.interface.name}"
        f" dstport {backend.port} {'learning' if backend.learning else 'nolearning'}"
        f"{' gbp' if backend.gbp else ''}"
    )


def route_commands(
    wanted: Mapping[IPv4Network, Route],
    host: HostNetwork,
    device: str,
    networks: Sequence[IPv4Network],
) -> Iterator[str]:
    """Yield the `ip` commands that make flannel's routes equal to `wanted`.

    `device` is the tunnel device. `networks` are flannel's present network and its previous ones,
    whose routes may still have to be deleted.
    """
    present = {
        route.destination: route for route in host.routes if _is_ours(route, device, networks)
    }
    for destination, route in wanted.items():
        if present.get(destination) != route:
            via = f" via {route.gateway}" if route.gateway else ""
            # The peer's device is on no network of ours. `onlink` makes it a valid gateway anyway.
            onlink = " onlink" if via and route.device == device else ""
            yield f"route replace {destination}{via} dev {route.device} proto kernel{onlink}"
    for destination in present.keys() - wanted.keys():
        yield f"route delete {destination} dev {present[destination].device} proto kernel"


def _is_ours(route: Route, device: str, networks: Sequence[IPv4Network]) -> bool:
    """Return whether this module may have added a route, and so may replace or delete it.

    Such a route has the protocol `kernel` and no metric. It either uses the tunnel `device`, or it
    is a direct route to a peer, such as `10.1.5.0/24 via 192.168.0.5 dev eth0`.
    """
    if route.protocol != "kernel" or route.metric:
        return False
    if route.device == device:
        return True
    return bool(route.gateway) and any(map(route.destination.subnet_of, networks))


def apply_vxlan_entries(device: str, wanted: Tables) -> None:
    """Correct the neighbours and the forwarding entries. Raises LinkError or ProgramError."""
    entries = ip_json("bridge", "fdb", "show", "dev", device)
    # The forwarding entries map MACs to PublicIPs.
    present = {
        row["mac"]: row["dst"]
        for row in entries
        if row.get("state") == "permanent" and "dst" in row
    }
    commands = [
        f"fdb delete {mac} dev {device}" for mac in present.keys() - wanted.forwarding.keys()
    ]
    for mac, address in wanted.forwarding.items():
        if present.get(mac) != address:
            commands.append(f"fdb replace {mac} dev {device} dst {address} self permanent")
    run_batch("bridge", commands)
    # The neighbours map gateways to MACs.
    entries = ip_json("ip", "-4", "neighbour", "show", "dev", device, "nud", "permanent")
    present = {entry["dst"]: entry.get("lladdr") for entry in entries}
    gone = present.keys() - wanted.neighbours.keys()
    commands = [f"neighbour delete {gateway} dev {device}" for gateway in gone]
    for gateway, mac in wanted.neighbours.items():
        if present.get(gateway) != mac:
            commands.append(f"neighbour replace {gateway} lladdr {mac} dev {device} nud permanent")
    run_batch("ip", commands)


def run_batch(program: str, commands: Sequence[str]) -> None:
    """Run commands of `ip` or `bridge`. One that fails does not stop the others.

    Raises:
        LinkError: a command has failed. The message names the first one.
    """
    if not commands:
        return
    argv = [program, "-force", "-batch", "-"]
    script = "\n".join((*commands, "")).encode()
    result = proc.run(argv, stdin=script, check=False, timeout=TIMEOUT_S)
    if result.returncode:
        output = result.stderr.decode(errors="replace")
        # The reason comes first, and then the failed command's line number: `Command failed -:3`.
        command = "-batch"
        if failure := re.search(r"Command failed -:(\d+)", output):
            command = commands[int(failure[1]) - 1]
            output = output[: failure.start()]
        reason = " ".join(output.split())
        hint = "this kernel does not support the backend" if "Unknown device type" in reason else ""
        raise LinkError(f"`{program} {command}` failed: {reason.rstrip('.')}", hint)
