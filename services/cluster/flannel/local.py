"""Applies a state to this machine. Every call blocks, and may raise StrakeError or OSError.

A `State` has flannel's network config, this machine's subnet, and the leases of all machines. The
uplink is the interface that carries the traffic between machines.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path

from services.cluster.flannel import engines, firewall, leases, links, uplink, wireguard
from services.cluster.flannel.leases import Endpoint, Lease
from services.cluster.flannel.network_config import Backend
from services.cluster.flannel.options import Options
from services.cluster.flannel.state import Paths, State, write_if_changed
from services.cluster.flannel.uplink import HostNetwork, Uplink, UplinkError
from services.lib.errors import StrakeError
from services.lib.proc import ProgramError


@dataclass(frozen=True, slots=True)
class Survey:
    """The host's present network settings, and the uplink that was chosen from them."""

    host: HostNetwork
    uplink: Uplink


@dataclass(frozen=True, slots=True)
class Outcome:
    """What applying a state has done."""

    peers: Sequence[Lease]
    """The leases of the other machines, apart from the invalid ones."""
    notes: Sequence[str] = ()
    """The problems that do not keep the network from working."""
    containers_moved: bool = False
    """Whether running containers were reconnected, because podman's network was redefined."""


def describe(error: Exception) -> str:
    """Return an error and its hint as one line."""
    hint = getattr(error, "hint", "")
    text = f"{error}; {hint}" if hint else str(error)
    return " ".join(text.split())


class Local:
    """This machine's kernel, firewall and container engines."""

    def __init__(
        self,
        machine_id: str,
        options: Options,
        members: Sequence[IPv4Address],
        paths: Paths,
        say: Callable[[str], object],
    ) -> None:
        self._machine_id = machine_id
        self._options = options
        self._members = members
        self._paths = paths
        self._engines = engines.Engines(paths, say)
        self._firewall = firewall.Firewall()
        self._wireguard = wireguard.Device()
        self._keys: wireguard.KeyPair | None = None
        self._networks: dict[IPv4Network, None] = {}
        """Every network that this process has routed, so that the routes into an earlier network
        are removed when the config changes."""

    def survey(self) -> Survey:
        host = uplink.read()
        return Survey(host, uplink.choose(host, self._options, self._members))

    def endpoint(self, backend: Backend, chosen: Uplink) -> Endpoint:
        """Return the value of this machine's lease.

        The MAC is derived from the machine ID, and WireGuard's key is stored. Both therefore stay
        the same across reboots, and when the machine's address changes.
        """
        if backend.type == "vxlan":
            digest = hashlib.sha256(f"flannel {self._machine_id}".encode()).digest()
            first_byte = (digest[0] & 0xFC) | 0x02  # Its two low bits say: local and unicast.
            mac = bytes((first_byte, *digest[1:6])).hex(":")
            return Endpoint(chosen.public, backend.type, backend.vni, mac)
        if backend.type == "wireguard":
            key = self._key_pair().public
            return Endpoint(chosen.public, backend.type, public_key=key, port=backend.port)
        if chosen.public != chosen.address:
            raise UplinkError(
                f"host-gw does not work through NAT, but --public-ip is not {chosen.address}",
                "use vxlan or wireguard",
            )
        return Endpoint(chosen.public, backend.type)

    def _key_pair(self) -> wireguard.KeyPair:
        if self._keys is None:
            path = self._options.wireguard_key_file or self._paths.saved / "wgkey"
            self._keys = wireguard.load_keys(Path(path))
        return self._keys

    def apply(self, state: State, survey: Survey) -> Outcome:
        """Make the machine match a state. The subnet file is written last."""
        config = state.config
        chosen_uplink = survey.uplink
        own = Lease(state.subnet, self.endpoint(config.backend, chosen_uplink))
        # The parts of flannel's network that the host uses for something else, such as its LAN.
        attached = survey.host.attached(config.network, chosen_uplink, state.subnet)
        peers, notes = leases.select_peers(state.leases, config, own, attached)
        notes += _warnings(state, survey)
        self._firewall.apply_nat(firewall.nat_rules(state, attached))
        notes += self._route(state, own, peers, survey)
        mtu = config.backend.inner_mtu(chosen_uplink.interface.mtu)
        moved = False
        forwarded = config.network if state.options.iptables_forward_rules else None
        try:
            self._firewall.apply_forward(forwarded)
        except ProgramError as error:
            notes.append(f"cannot add the rules to iptables' FORWARD chain: {describe(error)}")
        try:
            moved = self._engines.configure_podman(state.subnet, mtu, survey.host)
        except (StrakeError, OSError) as error:
            notes.append(describe(error))
        try:
            self._engines.configure_docker(state.subnet, mtu, survey.host)
        except (StrakeError, OSError) as error:
            notes.append(describe(error))
        docker_opts = self._paths.run / "flannel_docker_opts.env"
        write_if_changed(docker_opts, engines.docker_opts_env(state, mtu))
        write_if_changed(Path(state.options.subnet_file), engines.subnet_env(state, mtu))
        return Outcome(peers, notes, moved)

    def _route(self, state: State, own: Lease, peers: Sequence[Lease], survey: Survey) -> list[str]:
        """Set up the tunnel device and the peers' routes. Return notes on those that failed."""
        backend = state.config.backend
        host = survey.host
        settings = self._paths.root / "proc/sys/net"
        (settings / "ipv4/ip_forward").write_text("1")
        if commands := links.device_commands(backend, own, survey.uplink, host):
            links.run_batch("ip", commands)
            with suppress(FileNotFoundError):  # Accept no router advertisements from peers.
                (settings / "ipv6/conf" / backend.device / "disable_ipv6").write_text("1")
            host = uplink.read()
        if backend.type == "wireguard":
            self._wireguard.configure(backend, self._key_pair(), wireguard.peers_of(backend, peers))
        if (device := host.interface(backend.device)) and not device.up:
            links.run_batch("ip", [f"link set {device.name} up"])
        tables = links.tables(state.config, peers, host)
        if backend.type == "vxlan":
            links.apply_vxlan_entries(backend.device, tables)
        self._networks[state.config.network] = None
        routes = links.route_commands(tables.routes, host, backend.device, [*self._networks])
        try:
            links.run_batch("ip", list(routes))
        except links.LinkError as error:  # One bad lease must not keep this machine from starting.
            tables.notes.append(describe(error))
        return tables.notes


def _warnings(state: State, survey: Survey) -> list[str]:
    network = state.config.network
    interface = survey.uplink.interface
    notes = [
        f"the network {network} overlaps {address.network} on {interface.name}: choose a Network"
        " that the machines do not use"
        for address in interface.addresses
        if address.network.overlaps(network)
    ]
    if state.config.backend.mtu > interface.mtu:
        notes.append(f"Backend.MTU has no effect: the MTU of {interface.name} is {interface.mtu}")
    return notes
