"""The network's NAT rules in nftables, and its exception from iptables' FORWARD policy."""

from __future__ import annotations

from collections.abc import Sequence
from ipaddress import IPv4Network

from services.cluster.flannel.state import State
from services.cluster.flannel.uplink import TIMEOUT_S
from services.lib import proc

_TABLE = "table ip flannel"
_CHAIN = "FLANNEL-FWD"
_JUMP = f"-A FORWARD -j {_CHAIN}"
_ADMITTED = "0x01000000"
"""The bit of a packet's mark with which the image's container-firewall.nft lets it through."""


def nat_rules(state: State, host_networks: Sequence[IPv4Network]) -> str:
    """Return an `nft` script that replaces the table.

    Traffic between containers must keep its source address, but podman and Docker masquerade
    whatever leaves their bridge. Only the first translation of a connection counts. So this chain
    runs before theirs, and "translates" the source address of such traffic to that same address,
    such as 10.1.5.2 to 10.1.5.2. `host_networks` are the parts of flannel's network that the host
    uses for something else. Traffic to those parts does not get this translation.

    Connections to a published port (`ct status dnat`) are left to the engines, which must
    masquerade those that return to the same bridge.

    A second chain, `forward`, sets `_ADMITTED` on what the cluster sends to this machine's subnet.
    """
    network = state.config.network
    subnet = state.subnet
    options = state.options
    except_host = "".join(f" ip daddr != {other}" for other in host_networks)
    rules = [
        "ct status dnat return",
        f"ip saddr {subnet} ip daddr {network}{except_host} snat to ip saddr",
    ]
    if options.ip_masq:
        action = "masquerade" if options.ip_masq_fully_random_disable else "masquerade fully-random"
        rules.append(f"ip saddr {subnet} ip daddr != 224.0.0.0/4 {action}")
        if device := state.config.backend.device:
            # Also masquerade what enters the tunnel from outside the container network, so that the
            # replies come back through the tunnel.
            rules.insert(0, f'ip saddr != {network} oifname "{device}" {action}')
    # Without a tunnel, the cluster's packets arrive like any others.
    backend = state.config.backend
    is_tunnelled = backend.device and not backend.direct_routing
    from_cluster = f'iifname "{backend.device}" ' if is_tunnelled else ""
    hook = "type nat hook postrouting priority srcnat - 10"
    lines = (
        _TABLE,  # This creates the table if it is missing, so that the deletion cannot fail.
        f"delete {_TABLE}",
        f"{_TABLE} {{",
        "chain postrouting {",
        hook,
        *rules,
        "}",
        "chain forward {",
        "type filter hook forward priority filter - 10",
        f"{from_cluster}ip daddr {subnet} meta mark set meta mark | {_ADMITTED}",
        "}\n}\n",
    )
    return "\n".join(lines)


def forward_rules(network: IPv4Network | None, present: Sequence[str]) -> list[str]:
    """Return the `iptables-restore` lines that make FORWARD accept the traffic of `network`.

    If `network` is None, the lines remove those rules. `present` is the output of `iptables
    --list-rules`, and the result is empty if nothing has to change.

    The rules have to be in iptables' own table. Docker sets the policy DROP there, and a rule in
    another table cannot override that.
    """
    wanted = [f"-A {_CHAIN} {side} {network} -j ACCEPT" for side in ("-s", "-d")] if network else []
    in_chain = [line for line in present if line.startswith(f"-A {_CHAIN} ")]
    lines = []
    if in_chain != wanted:
        # The first line creates the chain, or empties it if it exists.
        lines += [f":{_CHAIN} - [0:0]", *wanted]
    if wanted and not any(line.endswith(f" -j {_CHAIN}") for line in present):
        lines.append(_JUMP)
    return lines


class Firewall:
    """Writes rules only if they differ. Methods may raise ProgramError."""

    def __init__(self) -> None:
        self._applied = ("", "")
        """The last script, and how `nft` listed the table after it."""

    def apply_nat(self, script: str) -> None:
        if self._applied != (script, _list_table()):
            proc.run(["nft", "--file", "-"], stdin=script.encode(), timeout=TIMEOUT_S)
            self._applied = script, _list_table()

    def apply_forward(self, network: IPv4Network | None) -> None:
        present = proc.run(["iptables", "--wait", "--list-rules"], timeout=TIMEOUT_S).text
        if lines := forward_rules(network, present.splitlines()):
            script = "\n".join(("*filter", *lines, "COMMIT\n")).encode()
            proc.run(["iptables-restore", "--wait", "--noflush"], stdin=script, timeout=TIMEOUT_S)


def _list_table() -> str:
    return proc.run(["nft", "list", *_TABLE.split()], check=False, timeout=TIMEOUT_S).text
