"""Restart a socket-activated container without losing a request.

Each port of such a container is a systemd socket, with a proxy that forwards to the container. The
sockets and their proxies keep running. While the container finishes its open connections and
restarts, a temporary nftables rule decides where the proxies' new connections go:

- to a canary, which is a second container of the new version that has passed the health check;
- or nowhere, if the container has a writable volume, which two containers must not share. The rule
  then drops the first packet of each connection, and TCP sends it again until the rule is gone.

A canary that is not healthy in time is normally removed. But if it can write data, for example to a
database over the network, it may be in the middle of a migration. It is then left running beside
the old version. The next attempt with the same new version waits for that canary again, and any
other change to the container ends it.
"""

from __future__ import annotations

import subprocess
import time
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace

from services.containers import units
from services.containers.api.errors import ApiError
from services.containers.api.interrupts import uninterrupted
from services.containers.api.messages import Progress
from services.containers.host import network, paths, supervisor, systemd
from services.containers.lifecycle import health, inventory
from services.containers.lifecycle.transaction import Transaction
from services.containers.model.container import Container, Port
from services.containers.model.environment import Variables
from services.containers.model.names import canary_name
from services.lib import proc
from services.lib.runtime import locks

DRAIN_S = 10.0
_TABLE = "ip gear_handover"
_APPLY_RULES = f"""\
trap 'nft delete table {_TABLE}' EXIT
trap exit HUP INT TERM
nft "$1" 2>&1 && echo && read -r _
"""
"""A shell script that applies the rules in `$1`, and deletes them when its input is closed.

So the rules go away even if gear is killed. It prints an empty line on success, or nft's error.
"""


@contextmanager
def diverted(old: Container, new: Container, address: str) -> Iterator[None]:
    """Keep connections away from a container during the block, and keep its proxies running.

    Args:
        address: the canary's IP address. If it is empty, there is no canary, and connections wait.
    """
    # The container's unit stops its proxies when it stops, unless this file is locked.
    lock = paths.real(paths.handover_lock(new.name))
    with locks.held(lock, create=0o666), _applied(rules(new.ports, address)):
        _drain(network.process_of(old.name), old.ports)
        yield


def rules(ports: Sequence[Port], address: str) -> str:
    """Return the nftables commands that send new connections to `address`, or make them wait.

    A proxy connects to 127.0.0.1 at a port's `backend`, which podman forwards to the container. The
    rules match those connections.
    """
    lines = [f"add table {_TABLE}", f"flush table {_TABLE}"]
    if address:
        # The priorities put these chains before podman's.
        lines += [
            f"add chain {_TABLE} divert {{ type nat hook output priority -110; }}",
            f"add chain {_TABLE} source {{ type nat hook postrouting priority 90; }}",
            f"add rule {_TABLE} source ip saddr 127.0.0.0/8 ip daddr {address} masquerade",
        ]
    else:
        lines.append(f"add chain {_TABLE} hold {{ type filter hook output priority -150; }}")
    for port in ports:
        match = f"ip daddr 127.0.0.1 tcp dport {port.backend}"
        lines.append(
            f"add rule {_TABLE} divert {match} dnat to {address}:{port.internal}"
            if address
            else f"add rule {_TABLE} hold {match} tcp flags syn drop"
        )
    return "\n".join(lines)


@contextmanager
def _applied(commands: str) -> Iterator[None]:
    with subprocess.Popen(
        ["sh", "-c", _APPLY_RULES, "sh", commands],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        env=dict(proc.FIXED_ENV),
        text=True,
        start_new_session=True,
    ) as keeper:
        assert keeper.stdout
        if (answer := keeper.stdout.readline()) != "\n":
            message = f"cannot divert connections with nftables: {answer.strip()}"
            raise ApiError(message, "install nftables, or stop the container before you change it")
        yield


@contextmanager
def canary(
    new: Container, variables: Variables, ports: Collection[int], timeout: float, progress: Progress
) -> Iterator[str]:
    """Run a healthy copy of a container without published ports, and yield its address.

    Raises Unhealthy if it does not listen on `ports` or fails its check, or Slow if it is left
    running.
    """
    anonymous = new.anonymous()
    copy = replace(
        anonymous,
        name=canary_name(new.name),
        ports=(),
        volumes=new.mounts,
        socket_activated=False,
        started=False,
        settings=replace(anonymous.settings, auto_update=False, stop_timeout=2),
    )
    files = units.derive(copy, variables)
    keeps_running = False
    supervisor.provide()
    try:
        with Transaction() as transaction:
            changed = transaction.replace(inventory.variable_files(copy.name), files)
        # If the files are unchanged and the canary runs, an earlier attempt has left it running. It
        # may be migrating, so it is awaited and not restarted.
        if changed or not network.process_of(copy.name):
            systemd.reload()
            health.launch(copy)
        try:
            health.wait(copy, ports, health.SETTLE_S, timeout=timeout)
        except (health.TimedOut, KeyboardInterrupt) as error:
            keeps_running = health.can_write_data(copy)
            if not keeps_running:
                raise
            name = f"{new.name} still serves as before; its new version beside it"
            way_back = f"sudo systemctl stop {copy.service}"
            raise health.left_running(name, error, way_back, progress) from None
        yield network.address_of(copy.podman_name)
    finally:
        if not keeps_running:
            with uninterrupted():
                _drain(network.process_of(copy.name), new.ports)
                inventory.remove(copy.name, list(files))


def _drain(pid: int, ports: Sequence[Port]) -> None:
    """Wait until a container has finished its connections, for at most DRAIN_S."""
    internal = {port.internal for port in ports}
    deadline = time.monotonic() + DRAIN_S
    while pid and time.monotonic() < deadline:
        time.sleep(0.05)
        if not internal & network.busy_ports(pid):
            return
