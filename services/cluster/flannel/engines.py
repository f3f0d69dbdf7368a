"""Gives the machine's subnet to podman and to Docker Engine.

podman's default network is redefined under its own name, so existing containers join it. It gets
the whole subnet, unless Docker Engine is installed or another bridge has the subnet's gateway.

In that case the subnet is shared. With 10.1.5.0/24, Docker's bridge has 10.1.5.1/24 but gives its
containers only addresses in 10.1.5.0/25. podman gets 10.1.5.128/25, whose route wins because it is
more specific. A Docker container still has the /24, so it looks for a podman container such as
10.1.5.130 on Docker's bridge. The host therefore answers ARP requests for podman's addresses on
that bridge (proxy ARP), and forwards the packets.

Both engines read files that survive a reboot, so containers need not wait for flanneld at boot.
"""

from __future__ import annotations

import fcntl
import json
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import IPv4Interface, IPv4Network
from pathlib import Path
from typing import Any

from services.cluster.flannel.state import Paths, State, write_if_changed
from services.cluster.flannel.uplink import (
    DOCKER_BRIDGE,
    PODMAN_BRIDGE,
    TIMEOUT_S,
    HostNetwork,
)
from services.lib import proc
from services.lib.errors import StrakeError
from services.lib.machine import podman
from services.lib.systemd import systemctl

_NETWORK = "podman"
_NETWORK_ID = "2f259bab93aaaaa2542ba43ef33eb990d0999ee1b9924b557b7be53c0b7a1bb9"
"""The ID that podman gives its default network."""
_MOVE_ATTEMPTS = 5
_SMALLEST_SHARED = 29
"""The prefix length of the smallest subnet that can be divided between the two engines."""


class EngineError(StrakeError):
    """A container engine cannot use the subnet."""


def gateway(subnet: IPv4Network) -> IPv4Interface:
    """Return the host's address on a subnet's bridge."""
    return IPv4Interface((subnet.network_address + 1, subnet.prefixlen))


def subnet_env(state: State, mtu: int) -> str:
    """Return the content of subnet.env."""
    return (
        f"FLANNEL_NETWORK={state.config.network}\nFLANNEL_SUBNET={gateway(state.subnet)}\n"
        f"FLANNEL_MTU={mtu}\nFLANNEL_IPMASQ={str(state.options.ip_masq).lower()}\n"
    )


def docker_opts_env(state: State, mtu: int) -> str:
    """Return the content of CoreOS's flannel_docker_opts.env.

    Docker is told to masquerade only if flannel does not.
    """
    return (
        f'DOCKER_OPT_BIP="--bip={gateway(state.subnet)}"\n'
        f'DOCKER_OPT_IPMASQ="--ip-masq={str(not state.options.ip_masq).lower()}"\n'
        f'DOCKER_OPT_MTU="--mtu={mtu}"\n'
    )


def halves(subnet: IPv4Network) -> tuple[IPv4Network, IPv4Network]:
    """Return Docker's and podman's halves of a subnet. A /30 is too small: both get all of it."""
    lower, upper = subnet.subnets() if subnet.prefixlen <= _SMALLEST_SHARED else (subnet, subnet)
    return lower, upper


def podman_network(subnet: IPv4Network, mtu: int) -> dict[str, Any]:
    """Return the definition of podman's default network."""
    return {
        "name": _NETWORK,
        "id": _NETWORK_ID,
        "driver": "bridge",
        "network_interface": PODMAN_BRIDGE,
        "subnets": [{"subnet": str(subnet), "gateway": str(gateway(subnet).ip)}],
        "dns_enabled": False,
        "options": {"mtu": str(mtu)},
        "ipam_options": {"driver": "host-local"},
    }


@dataclass(frozen=True, slots=True)
class Engines:
    """The container engines of a machine. Methods may raise StrakeError or OSError."""

    paths: Paths
    say: Callable[[str], object]

    @property
    def _has_docker(self) -> bool:
        markers = ("usr/sbin/dockerd", "run/strake/extensions/enabled/docker")
        return any((self.paths.root / marker).exists() for marker in markers)

    def configure_docker(self, subnet: IPv4Network, mtu: int, host: HostNetwork) -> None:
        """Write the flags for the `dockerd` wrapper, and restart an idle Docker Engine.

        If Docker's bridge has the subnet already, proxy ARP is turned on there. If it has another
        subnet, Docker is restarted, but only if the flags have just changed and no container is on
        the bridge. Otherwise EngineError tells the owner what to do.
        """
        docker_half, _ = halves(subnet)
        flags = f"bip={gateway(subnet)}\nfixed_cidr={docker_half}\nmtu={mtu}\n"
        changed = write_if_changed(self.paths.saved / "docker.env", flags, 0o600)
        bridge = host.interface(DOCKER_BRIDGE)
        if not (bridge and self._has_docker):
            return
        if gateway(subnet) in bridge.addresses:
            settings = self.paths.root / "proc/sys/net/ipv4"
            (settings / "conf" / DOCKER_BRIDGE / "proxy_arp").write_text("1")
            with suppress(FileNotFoundError):
                (settings / "neigh" / DOCKER_BRIDGE / "proxy_delay").write_text("0")
        elif changed and not any(port.master == DOCKER_BRIDGE for port in host.interfaces):
            self.say(f"restarting Docker Engine to give it the subnet {subnet}")
            systemctl.run("--no-block", "try-restart", "docker", timeout=TIMEOUT_S)
        elif bridge.addresses:
            raise EngineError(
                f"Docker Engine's containers are in {bridge.addresses[0].network}, not in {subnet},"
                " so other machines cannot reach them",
                "remove your own --bip, if you have one, and restart them",
                command="systemctl restart docker",
            )

    def configure_podman(self, subnet: IPv4Network, mtu: int, host: HostNetwork) -> bool:
        """Define podman's default network. Return whether running containers have moved to it."""
        link = self.paths.root / f"etc/containers/networks/{_NETWORK}.json"
        target = self.paths.saved / link.name
        if link.exists() and not link.is_symlink():
            raise EngineError(f"podman does not use the subnet, because {link} is your own file")
        shared = self._has_docker or any(
            gateway(subnet) in other.addresses
            for other in host.interfaces
            if other.name != PODMAN_BRIDGE
        )
        _, podman_half = halves(subnet)
        wanted = podman_network(podman_half if shared else subnet, mtu)
        present = _read_json(link, {})
        try:
            if present != wanted:
                # If only the options differ, which hold the MTU, the containers can stay
                # connected. Any other change needs them to be disconnected first.
                with_new_options = present | {"options": wanted["options"]}
                self._redefine(link, target, wanted, in_place=with_new_options == wanted)
        finally:
            moved = self._reconnect()
        return moved

    def _redefine(self, link: Path, target: Path, network: dict[str, Any], in_place: bool) -> None:
        """Write the network's definition to `target`, and make `link` point to it.

        podman needs the old definition to disconnect a container. So unless `in_place` is set, all
        containers are disconnected first, and the definition changes only once the bridge is gone.
        A new container may connect in between, which is why there are several attempts.
        """
        bridge = self.paths.root / "sys/class/net" / PODMAN_BRIDGE
        link.parent.mkdir(parents=True, exist_ok=True)
        for _ in range(_MOVE_ATTEMPTS):
            with (self.paths.root / "run/lock/netavark.lock").open("ab") as lock:
                fcntl.lockf(lock, fcntl.LOCK_EX)  # podman holds it while it connects a container.
                # `brif` has an entry for each interface on the bridge.
                if bridge.exists() and not any((bridge / "brif").iterdir()):
                    proc.run(["ip", "link", "delete", PODMAN_BRIDGE], timeout=TIMEOUT_S)
                if in_place or not bridge.exists():
                    write_if_changed(target, json.dumps(network, indent=2))
                    # podman's API service reloads the networks when their directory changes.
                    link.unlink(missing_ok=True)
                    link.symlink_to(target)
                    return
            self._disconnect()
        raise EngineError(
            f"podman does not use the subnet yet, because containers stay on {PODMAN_BRIDGE}",
            "stop them",
            command=f"podman ps --filter network={_NETWORK}",
        )

    @property
    def _moving(self) -> Path:
        """The file with the names of the containers that have been disconnected for a move.

        podman remembers a disconnection. If this process ends before it has connected the
        containers again, the next process finds their names here.
        """
        return self.paths.saved / "moving.json"

    def _disconnect(self) -> None:
        listed = podman.run(
            "ps", "--filter", f"network={_NETWORK}", "--format", "{{.Names}}", timeout=TIMEOUT_S
        )
        names = listed.text.split()
        write_if_changed(self._moving, json.dumps([*_read_json(self._moving, []), *names]))
        for name in names:
            # It fails for a container that shares the network of another one, as in a pod.
            podman.run("network", "disconnect", _NETWORK, name, check=False, timeout=TIMEOUT_S)

    def _reconnect(self) -> bool:
        """Connect the containers that `_disconnect` has listed. Return whether there were any."""
        names = list(dict.fromkeys(_read_json(self._moving, [])))
        for name in names:
            result = podman.run(
                "network", "connect", _NETWORK, name, check=False, timeout=TIMEOUT_S
            )
            reason = result.stderr.decode(errors="replace").strip()
            if result.returncode == 0:
                self.say(f"the container {name} has moved to the new subnet, with a new address")
            elif not any(harmless in reason for harmless in _HARMLESS):
                self.say(f"warning: the container {name} has no network: {reason}")
        self._moving.unlink(missing_ok=True)
        return bool(names)


_HARMLESS = ("no such container", "invalid network mode", "already connected")
"""podman's errors for a container that is gone, or that was never disconnected."""


def _read_json(path: Path, default: Any) -> Any:
    try:
        value = json.loads(path.read_bytes())
    except (FileNotFoundError, ValueError):
        return default
    return value if isinstance(value, type(default)) else default
