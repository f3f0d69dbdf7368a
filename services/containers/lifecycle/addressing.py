"""Give a container an address in each of its networks, which it keeps when it is replaced.

Many programs resolve a peer's name only once, and podman gives every new container the next free
address. So gear takes addresses from the upper half of a subnet, and leaves podman the lower one.
"""

from __future__ import annotations

import zlib
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from ipaddress import ip_address, ip_network
from itertools import chain

from services.containers.api.errors import Conflict, Invalid
from services.containers.host import network as host_network
from services.containers.host import queries
from services.containers.host.network import PodmanNetwork
from services.containers.model.container import Attachment, Container, Port
from services.containers.model.settings import Network, Subnet
from services.containers.units import networks
from services.lib import proc
from services.lib.machine import podman


def attached(wanted: Container, old: Container | None, others: Sequence[Container]) -> Container:
    """Return a container with its addresses, and create its networks. The caller holds the lock.

    `old` is the container's installed version, and `others` are the host's other containers. In
    each subnet, the container gets the address that the user has fixed, or else the one that it
    had, or else a new one. It never gets an address that the file reserves for another container.
    """
    attachments = []
    for network in wanted.settings.networks:
        on_host = host_network.podman_networks().get(network.name) or _create(network)
        if not (on_host and on_host.bridge and on_host.subnets):
            continue  # Another driver or a DHCP server owns the addresses.
        old_attachment = old.attachment(network.name) if old else None
        # If the old version runs in this network with the same settings, no other container can
        # have the old version's addresses. podman then need not be asked who has which address.
        is_kept = bool(
            old
            and old_attachment
            and network in old.settings.networks
            and host_network.process_of(old.name)
        )
        owners = {} if is_kept else _owners(network.name, wanted, others)
        _require_free(network, owners)
        preferred = (*network.addresses, *(old_attachment.addresses if old_attachment else ()))
        ranges = {subnet.prefix: subnet.dynamic_range for subnet in network.subnets}
        subnets = tuple(
            subnet._replace(dynamic_range=ranges.get(subnet.prefix, ""))
            for subnet in on_host.subnets
        )
        taken = {*owners, *network.reserved}
        addresses = tuple(
            choose(_lasting_name(wanted), subnet, preferred, taken) for subnet in subnets
        )
        attachments.append(Attachment(network.name, on_host.bridge, subnets, addresses))
    return replace(wanted, attachments=tuple(attachments), has_stable_address=True)


def choose(name: str, subnet: Subnet, preferred: Sequence[str], taken: Collection[str]) -> str:
    """Return the first free address of `preferred` that is in the subnet, or else a new one.

    The search for a new one starts at an address that is computed from the name. So a container
    that is deleted and installed again normally gets the same address. In 10.89.0.0/24, the search
    starts between .128 and .254. From .200, it goes up to .254, and then down from .199 to .1. If
    the subnet has a `dynamic_range`, only that range is searched, in the same way.
    """
    prefix = ip_network(subnet.prefix)
    pool = ip_network(subnet.dynamic_range or subnet.prefix)
    last = pool.num_addresses - 2  # The one after it is the broadcast address.
    middle = pool.num_addresses // 2
    first = middle + zlib.crc32(name.encode()) % max(last - middle + 1, 1)
    numbers = chain(range(first, last + 1), range(first - 1, 0, -1))
    for address in chain(preferred, (str(pool[number]) for number in numbers)):
        if ip_address(address) in prefix and address != subnet.gateway and address not in taken:
            return address
    raise Conflict(f"the subnet {prefix} has no free address for {name}", "use a larger subnet")


def check_capacity(containers: Sequence[Container], installed: Sequence[Container]) -> None:
    """Raise Conflict unless there is an address for each container that does not have one yet."""
    joining = _without_address(containers, installed)
    existing = host_network.podman_networks() if joining else {}
    taken: dict[str, set[str]] = {}
    for container, network in joining:
        on_host = existing.get(network.name)
        if network.name not in taken:
            owners = _owners(network.name, container, installed) if on_host else {}
            taken[network.name] = {*owners, *network.reserved}
        for subnet in network.subnets or (on_host.subnets if on_host else ()):
            taken[network.name].add(networks.gateway_of(subnet))
            address = choose(_lasting_name(container), subnet, (), taken[network.name])
            taken[network.name].add(address)


def _without_address(
    containers: Sequence[Container], installed: Sequence[Container]
) -> list[tuple[Container, Network]]:
    placed = {(other.name, own.network) for other in installed for own in other.attachments}
    return [
        (container, network)
        for container in containers
        for network in container.settings.networks
        if (container.name, network.name) not in placed and not network.addresses
    ]


def check(
    container: Container,
    installed: Container | None,
    others: Sequence[Container],
    peers: Collection[str] = (),
) -> None:
    """Refuse the subnets, addresses and IPv6 ports that cannot work on this host.

    Args:
        installed: the container's present version, whose ports are not checked again.
        others: the host's other containers.
        peers: the present containers of its deployment. `container` may ask for an address that
            one of them has now, as when the file swaps the fixed addresses of two services.
    """
    known = installed.ports if installed else ()
    ipv6_ports = [port for port in container.ports if ":" in port.address and port not in known]
    wanted = container.settings.networks
    has_network_settings = any(
        network.ipv6 or network.subnets or network.mtu or network.addresses for network in wanted
    )
    if not ipv6_ports and not has_network_settings:
        return  # Nothing can conflict, so podman need not be asked.
    existing = host_network.podman_networks()
    for network in wanted:
        if on_host := existing.get(network.name):
            _check_existing(network, on_host)
            owners = _owners(network.name, container, others).items()
            _require_free(network, {address: name for address, name in owners if name not in peers})
        else:
            _check_new(network, existing)
        _check_addresses(network, on_host.subnets if on_host else network.subnets)
    if not container.socket_activated:  # Otherwise systemd listens on its ports, and not podman.
        _check_ipv6_ports(container, ipv6_ports, existing)


def _check_ipv6_ports(
    container: Container, ports: Sequence[Port], existing: Mapping[str, PodmanNetwork]
) -> None:
    has_ipv6 = any(
        network.ipv6 or (network.name in existing and existing[network.name].has_ipv6)
        # A container that names no network is in podman's default one.
        for network in container.settings.networks or [Network("podman")]
    )
    for port in ports:
        if port.address == "::1":
            raise Invalid(f"podman cannot publish {port.host_side}", "use 127.0.0.1")
        if not has_ipv6:
            raise Invalid(
                f"{container.name} cannot publish {port.host_side}: none of its networks has IPv6",
                "let it join one that has",
                command="sudo podman network create --ipv6 NAME",
            )


def _lasting_name(container: Container) -> str:
    """Return the name from which a container's address is computed.

    That is Compose's `container_name` if there is one, so the address stays if the service is
    renamed.
    """
    return container.container_name or container.name


def _create(network: Network) -> PodmanNetwork | None:
    """Create a network in which podman assigns only the lower half of each subnet.

    podman accepts that limit only together with an explicit subnet. If the user has named none, the
    network is created twice: once to let podman choose a free subnet, and again with that subnet
    and the limit.
    """

    proc.run(networks.creation(network, network.subnets), base=podman.system_environment())
    queries.forget("network")
    on_host = host_network.podman_networks().get(network.name)
    if on_host and not network.subnets:
        podman.run("network", "rm", network.name, check=False)
        # The network is then the same again, so podman need not be asked about it.
        proc.run(networks.creation(network, on_host.subnets), base=podman.system_environment())
    return on_host


def _owners(network: str, container: Container, others: Sequence[Container]) -> dict[str, str]:
    """Return who else has each address of a network. A stopped container keeps its own."""
    running = host_network.used_addresses(network).items()
    owners = {address: name for address, name in running if name != container.podman_name}
    for other in others:
        if attachment := other.attachment(network):
            owners |= dict.fromkeys(attachment.addresses, other.name)
    return owners


def _require_free(network: Network, owners: Mapping[str, str]) -> None:
    for address in network.addresses:
        if address in owners:
            message = f"the address {address} in {network.name} belongs to {owners[address]}"
            raise Conflict(message, "choose another, or delete that container first")


def _check_existing(network: Network, on_host: PodmanNetwork) -> None:
    """Raise Conflict if the existing network `on_host` lacks something that `network` asks for."""
    gateways = {subnet.prefix: subnet.gateway for subnet in on_host.subnets}
    lacking = [
        f"the subnet {subnet.prefix}" for subnet in network.subnets if subnet.prefix not in gateways
    ]
    lacking += (
        f"the gateway {subnet.gateway}"
        for subnet in network.subnets
        if subnet.gateway not in ("", gateways.get(subnet.prefix))
    )
    if network.ipv6 and not on_host.has_ipv6:
        lacking.append("IPv6")
    if network.mtu not in (0, on_host.mtu):
        lacking.append(f"the MTU {network.mtu}")
    if lacking:
        raise Conflict(
            f"the network {network.name} exists without {lacking[0]}, and podman cannot change it",
            "give the network another name, or stop its containers and remove it",
            command=f"sudo podman network rm {network.name}",
        )


def _check_new(network: Network, existing: Mapping[str, PodmanNetwork]) -> None:
    """Raise Conflict if a new network's subnet overlaps that of a network or an interface."""
    used = host_network.interface_subnets()
    used |= {subnet.prefix: name for name, other in existing.items() for subnet in other.subnets}
    for subnet in network.subnets:
        for prefix, user in used.items():
            if ip_network(subnet.prefix).overlaps(ip_network(prefix)):
                message = f"the subnet {subnet.prefix} of {network.name} overlaps that of {user}"
                raise Conflict(message, "choose another subnet")


def _check_addresses(network: Network, subnets: Sequence[Subnet]) -> None:
    for address in network.addresses:
        if not any(ip_address(address) in ip_network(subnet.prefix) for subnet in subnets):
            message = f"the address {address} is in no subnet of {network.name}"
            raise Invalid(message, "give the network a subnet that has it")
        if address in map(networks.gateway_of, subnets):
            raise Invalid(f"the address {address} is the gateway of {network.name}")
