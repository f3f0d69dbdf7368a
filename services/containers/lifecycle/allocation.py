"""Give a container its share of the host: ports and user IDs. It keeps them when it is replaced.

A port's `internal` number is the container's, and its `external` number is the host's. If the
container is socket-activated, each port also gets a `backend` number on 127.0.0.1.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from services.containers.api.errors import Conflict
from services.containers.model.container import DNS_PORT, Container, Port
from services.containers.units.options import UID_COUNT

IsFree = Callable[[int, str, str], bool]
"""Takes a port, an address and a protocol."""

EXTERNAL_PORTS = range(4000, 30000)
BACKEND_PORTS = range(30000, 32768)
"""Both ranges are below the ports that Linux gives to outgoing connections."""
DNS_PORT_HINT = (
    "the resolvers of the host and of podman have that port at their own addresses; put the host's"
    " address in front of the published port, as in 192.0.2.7:53"
)
_RESERVED_PORTS = frozenset({4001, 7001})
"""etcd's legacy ports, which are free until etcd starts."""
_FIRST_UIDS = range(0x70000000, 0x7FFD0000, UID_COUNT)
"""The host's UIDs at which the user namespace of an isolated container can start.

Neither systemd-nspawn nor `podman --userns=auto` picks from these. Builds use the range that starts
where this one ends.
"""


def assign_ports(
    wanted: Container,
    old: Container | None,
    others: Sequence[Container],
    is_free: IsFree,
) -> Container:
    """Return the container with all its ports. Raises Conflict if one is taken."""
    owners = {port: other.name for other in others for port in _sockets(other.ports)}
    old_ports = old.ports if old else ()
    for port in wanted.ports:
        _require_unowned(port, owners)
        if port.external and not any(map(port.collides, old_ports)):
            require_free(port, is_free)
    taken = {port.external for port in wanted.ports}

    def choose(preferred: Iterable[int], pool: range, protocol: str = "tcp") -> int:
        """Take the first preferred port that is still available, or else a free one of the pool."""
        number = next((wish for wish in preferred if wish and wish not in taken), 0)
        if not number:
            excluded = {*taken, *_numbers([*owners, *old_ports]), *_RESERVED_PORTS}
            number = next((n for n in pool if n not in excluded and is_free(n, "", protocol)), 0)
        if not number:
            raise Conflict(f"no port from {pool.start} to {pool.stop - 1} is free")
        taken.add(number)
        return number

    ports = []
    for port in wanted.ports:
        reusable = _reusable_numbers(port, old_ports, owners)
        external = port.external or choose(reusable, EXTERNAL_PORTS, port.protocol)
        old_backends = (own.backend for own in old_ports if own.external == external)
        backend = choose(old_backends, BACKEND_PORTS) if wanted.socket_activated else 0
        ports.append(port._replace(external=external, backend=backend))
    return replace(wanted, ports=tuple(ports))


def _require_unowned(port: Port, owners: Mapping[Port, str]) -> None:
    colliding = (name for other_port, name in owners.items() if other_port.collides(port))
    if owner := next(colliding, ""):
        message = f"port {port.external} is taken by the container {owner}"
        raise Conflict(message, f"choose another, or write {port.internal}:0 for a free one")


def _reusable_numbers(
    port: Port, old_ports: Sequence[Port], owners: Mapping[Port, str]
) -> Iterator[int]:
    """Yield the external numbers that a port had in the replaced container, and may keep."""
    for old_port in old_ports:
        if (old_port.internal, old_port.protocol) != (port.internal, port.protocol):
            continue
        # At another address, the old number could collide with another container's port.
        if old_port.address == port.address or old_port.external not in _numbers(owners):
            yield old_port.external


def require_free(port: Port, is_free: IsFree) -> None:
    if not is_free(port.external, port.address, port.protocol):
        message = f"port {port.external}{port.suffix} is taken by another program"
        if port.external == DNS_PORT and not port.address:
            raise Conflict(message, DNS_PORT_HINT)
        command = f"sudo ss -l{port.protocol[0]}np sport = :{port.external}"
        raise Conflict(message, "find it", command=command)


def assign_uids(
    wanted: Container, old: Container | None, others: Sequence[Container], subordinate: str
) -> Container:
    """Return the container with its user namespace.

    Args:
        subordinate: the text of /etc/subuid and /etc/subgid, whose ranges belong to users.
    """
    if not wanted.isolate:
        return replace(wanted, first_uid=0)
    if old and old.first_uid:
        return replace(wanted, first_uid=old.first_uid)
    taken = [(other.first_uid, UID_COUNT) for other in others if other.first_uid]
    users_ranges = re.findall(r":([0-9]+):([0-9]+)", subordinate)  # Each line is USER:START:COUNT.
    taken += [(int(start), int(count)) for start, count in users_ranges]
    for first in _FIRST_UIDS:
        if not any(start < first + UID_COUNT and first < start + count for start, count in taken):
            return replace(wanted, first_uid=first)
    raise Conflict("no range of user IDs is free for an isolated container")


def _sockets(ports: Sequence[Port]) -> list[Port]:
    """Return the ports, and the loopback ports behind those that are socket-activated."""
    return [
        *ports,
        *(Port(port.internal, port.backend, address="127.0.0.1") for port in ports if port.backend),
    ]


def _numbers(ports: Iterable[Port]) -> list[int]:
    return [number for port in ports for number in (port.external, port.backend) if number]
