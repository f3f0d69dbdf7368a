"""Tests the paths on which the cluster's own services depend, before and after a config.

A config may add a firewall. A test from the machine to itself would not notice that, because a
firewall usually spares the loopback interface and established connections. So a member has other
machines connect to its ports. And the container network is tested from inside running containers.

A *member* is a machine that runs etcd, and a *worker* is any other machine of the cluster.
`host.identity` has the machine's certificates, and is None in an *open* cluster, which has no TLS.
"""

from __future__ import annotations

import asyncio
import os
import socket
import struct
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from pathlib import Path
from urllib.parse import urlsplit

from services.cluster.flannel import leases, state
from services.cluster.hosting import FeatureHost
from services.fleet.agent.unit_files import STATE_DIR
from services.fleet.api import journal_relay
from services.fleet.model import FleetMachine
from services.fleet.reachability import TIMEOUT_S, can_connect
from services.lib.machine.identity import API_PORT, CLIENT_PORT, PEER_PORT
from services.lib.runtime.tasks import until_first_error

Results = dict[str, str]
"""For each path that could be tested, what does not work, or "" if it does."""

_TRIED = 3
"""How many machines or containers a test uses. One machine that gets through is enough."""
_NAMESPACES = (Path("/run/netns"), Path("/run/docker/netns"))
_ECHO_REQUEST = b"\x08\x00\xf7\xff\x00\x00\x00\x00"
"""An ICMP ping: the type 8, the code 0, the checksum, and 0 as its ID and sequence number."""
_DISCARD_PORT = 9


async def examine(host: FeatureHost, is_member: bool) -> Results:
    """Test every path. `is_member` is whether etcd runs here. Raises StoreError."""
    others = [
        machine for machine in await host.registry.machines() if machine.id != host.machine_id
    ]
    parts = _ports(host, others, is_member), _containers(host, others)
    return {name: text for part in await until_first_error(*parts) for name, text in part.items()}


async def _ports(host: FeatureHost, others: Sequence[FleetMachine], is_member: bool) -> Results:
    """Test the ports of etcd and the API.

    A worker of a secure cluster connects to the members' API. A member has other machines connect
    to its own ports. A machine of an open cluster that runs no etcd has nothing to test.
    """
    identity = host.identity
    if identity and not identity.is_member:
        reached = await until_first_error(
            *(can_connect(member, API_PORT) for member in identity.members)
        )
        return {"api": "" if any(reached) else f"it cannot reach port {API_PORT} of any member"}
    if not (is_member or identity):
        return {}
    return await _own_ports(host, others)


async def _own_ports(host: FeatureHost, others: Sequence[FleetMachine]) -> Results:
    """Have other members and workers connect to the ports that this member serves to them."""
    identity = host.identity
    members = {urlsplit(url).hostname for url in host.etcd.servers}
    served = (CLIENT_PORT, API_PORT) if identity else (CLIENT_PORT,)
    address = (identity.address if identity else "") or host.machine().address
    ask = partial(_ask_to_connect, host, address)
    other_members = [machine for machine in others if machine.address in members]
    workers = [machine for machine in others if machine.address not in members]
    from_members, from_workers = await until_first_error(
        ask("the other members", other_members, (*served, PEER_PORT)),
        ask("the workers", workers, served),
    )
    return from_members | from_workers


async def _ask_to_connect(
    host: FeatureHost,
    address: str,
    who: str,
    machines: Sequence[FleetMachine],
    ports: Sequence[int],
) -> Results:
    """Have some `machines` connect to this one's ports. `who` names them in the results."""

    async def ask(machine: FleetMachine) -> list[int]:
        # A worker sends its response through a member's API. If that is blocked, none arrives.
        with suppress(TimeoutError):
            return await journal_relay.open_ports(host.registry.store, machine.id, address, ports)
        return []

    replies = await until_first_error(*map(ask, machines[:_TRIED]))
    reached = {port for reply in replies for port in reply}
    if not machines:
        return {}
    # If no port was reached, the response itself may have been blocked, so it is not known which
    # of the ports is closed.
    if not reached:
        text = f"{who} cannot reach at least one of its TCP ports {', '.join(map(str, ports))}"
        return {f"{who} {port}": text for port in ports}
    return {
        f"{who} {port}": "" if port in reached else f"{who} cannot reach its TCP port {port}"
        for port in ports
    }


async def _containers(host: FeatureHost, others: Sequence[FleetMachine]) -> Results:
    """Test the container network from the host, and both it and DNS from some containers."""
    peers = _peers(others)
    # A test has its network namespace (None for the host's), its function, and the text for a
    # failure.
    tests: dict[str, tuple[Path | None, Callable[[], bool], str]] = {}
    reaches = partial(_reaches_any, peers)
    if peers:
        text = "it cannot reach the other machines' container network (UDP 8472 or 51820)"
        tests["network"] = None, reaches, text
    servers = _redirected_servers()
    namespaces = sorted(path for directory in _NAMESPACES for path in directory.glob("*"))
    for path in namespaces[:_TRIED]:
        if peers:
            tests[f"network {path}"] = path, reaches, "its containers cannot reach other machines"
        if servers:
            resolves = partial(_resolves, servers[0], host.settings().dns_domain)
            text = "its containers cannot resolve the cluster's names (at 169.254.53.53)"
            tests[f"dns {path}"] = path, resolves, text
    passed = await until_first_error(*(_run_in(path, call) for path, call, _ in tests.values()))
    return _results({name: text for name, (_, _, text) in tests.items()}, passed)


def _results(texts: Mapping[str, str], passed: Sequence[bool | None]) -> Results:
    pairs = zip(texts.items(), passed, strict=True)
    return {name: "" if works else text for (name, text), works in pairs if works is not None}


def _peers(others: Sequence[FleetMachine]) -> list[str]:
    """Return addresses that running machines have inside the container network.

    For the subnet 10.1.5.0/24, they are 10.1.5.0 on the tunnel device and 10.1.5.1 on the bridge.
    """
    running = {machine.address for machine in others}
    addresses = []
    with suppress(state.StateError):
        saved = state.load(state.PATHS)
        for name, value in saved.leases if saved else ():
            if (subnet := leases.subnet_of(name)) and str(leases.address_of(value)) in running:
                addresses += [str(subnet.network_address), str(subnet.network_address + 1)]
    return addresses[: 2 * _TRIED]


def _redirected_servers() -> list[str]:
    """Return the containers' name servers, whose queries fleetd redirects to this machine."""
    with suppress(OSError):
        # Each line of the file is `nameserver ADDRESS`.
        return (STATE_DIR / "dns-upstream").read_text().split()[1::2]
    return []


async def _run_in(namespace: Path | None, call: Callable[[], bool]) -> bool | None:
    """Run a test in a network namespace, or in the host's for None. Return whether it has passed.

    The result is None if the namespace is gone. Entering a namespace changes the whole thread, so
    each test has a new thread.
    """
    result: Future[bool | None] = Future()

    def run() -> None:
        if result.set_running_or_notify_cancel():
            try:
                is_inside = namespace is None or _enter(namespace)
                result.set_result(call() if is_inside else None)
            except OSError:
                result.set_result(False)

    threading.Thread(target=run, daemon=True).start()
    return await asyncio.wrap_future(result)


def _enter(namespace: Path) -> bool:
    with suppress(OSError), namespace.open("rb") as file:
        os.setns(file)
        return True
    return False


def _reaches_any(addresses: Sequence[str]) -> bool:
    """Return True if an address can be reached, and otherwise raise OSError.

    All addresses are pinged. A firewall may drop pings, so if none replies, a TCP connection to the
    first address is tried. A refusal also shows that packets get there and back.
    """
    with socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_ICMP) as sock:
        for address in addresses:
            with suppress(OSError):
                sock.sendto(_ECHO_REQUEST, (address, 0))
        end = time.monotonic() + TIMEOUT_S
        with suppress(TimeoutError):
            while (left := end - time.monotonic()) > 0:
                sock.settimeout(left)
                packet, (sender, _) = sock.recvfrom(256)
                ip_header_bytes = 4 * (packet[0] & 15)
                is_echo_reply = packet[ip_header_bytes:][:1] == b"\0"  # the ICMP type
                if sender in addresses and is_echo_reply:
                    return True
    with suppress(ConnectionRefusedError):
        socket.create_connection((addresses[0], _DISCARD_PORT), TIMEOUT_S).close()
    return True


def _resolves(server: str, domain: str) -> bool:
    """Ask for the SOA record of the cluster's domain. Raises OSError if nothing answers."""
    name = b"".join(bytes((len(label),)) + label for label in domain.encode().split(b"."))
    # The header has the ID 1, Recursion Desired and one question. The name ends with a zero byte,
    # and is followed by the type SOA (6) and the class IN (1).
    query = struct.pack("!6H", 1, 0x0100, 1, 0, 0, 0) + name + struct.pack("!BHH", 0, 6, 1)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        sock.settimeout(TIMEOUT_S)
        sock.connect((server, 53))
        sock.send(query)
        return bool(sock.recv(512))
