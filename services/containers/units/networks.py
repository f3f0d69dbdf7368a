"""The commands that create a container's network, and keep other networks out of it.

podman's option `isolate` is not used. It admits containers of the default network and hosts that
route to the subnet, and it blocks published ports between two networks that have it.
"""

from __future__ import annotations

from services.containers.model.settings import Network

_TABLE = "inet gear_networks"


def commands(network: Network) -> list[list[str]]:
    """Return the commands to run before a container joins a network. They may be repeated."""
    bridge = _bridge(network.name)
    options = ["--ignore", f"--interface-name={bridge}"]
    if network.internal:
        options.append("--internal")
    chain = f"{_TABLE} {bridge}"
    rules = (
        "ct state established,related accept",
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
    return [["podman", "network", "create", *options, network.name], ["nft", "; ".join(firewall)]]


def _bridge(network: str) -> str:
    """Return an interface name, which starts as podman's own do, and has at most 15 characters."""
    from hashlib import sha256  # It is slow to load, and most containers join no network.

    return f"podman-{sha256(network.encode()).hexdigest()[:8]}"
