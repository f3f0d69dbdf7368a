"""Which subnet a machine gets, given the keys below flannel's prefix.

    config            the network config
    subnets/SUBNET    a lease. Without a TTL, it is a reservation
    owners/SUBNET     the ID of the machine that leased the subnet last. flannel has no such key

flannel recognizes a machine only by its address. With the key under `owners/`, a machine also keeps
its subnet when its address changes. That key stays when the lease expires, so that an absent
machine's subnet is given away only if no unused subnet is free.

A subnet's *name* is SUBNET in those keys, such as `10.1.5.0-24`. `secure` says that the cluster is
a secure one, in which members allocate the subnets and do not trust what workers claim.
"""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from ipaddress import IPv4Network
from itertools import islice

from services.cluster.flannel import leases
from services.cluster.flannel.leases import Endpoint
from services.cluster.flannel.network_config import NetworkConfig
from services.lib.errors import StrakeError

CONFIG = "config"
SUBNETS = "subnets/"
OWNERS = "owners/"
_CANDIDATES = 100
"""A new subnet is chosen at random from this many free ones, so that machines that start together
seldom choose the same."""


class ExhaustedError(StrakeError):
    """No subnet is free."""


@dataclass(frozen=True, slots=True)
class Entry:
    """The value of a key, and the revisions at which it was created and last modified.

    `lease` is the ID of the etcd lease that gives the key its TTL. It is 0 for a key without a TTL,
    such as a reservation.
    """

    value: bytes
    created: int = 0
    modified: int = 0
    lease: int = 0


@dataclass(slots=True)
class Snapshot:
    """The keys below flannel's prefix at one revision."""

    entries: dict[str, Entry] = field(default_factory=dict)
    revision: int = 0

    def under(self, directory: str) -> dict[str, Entry]:
        """Return the entries of a directory by name, the least recently written first."""
        by_age = sorted(self.entries.items(), key=lambda item: item[1].modified)
        return {
            key.removeprefix(directory): entry for key, entry in by_age if key.startswith(directory)
        }

    def last_owner(self, name: str) -> str:
        """Return the machine that leased a subnet last, or an empty string."""
        entry = self.entries.get(OWNERS + name)
        return entry.value.decode(errors="replace") if entry else ""

    def owner(self, name: str) -> str:
        """Return the machine that wrote a subnet's present lease, or "" if that is not known.

        For example, machine A's lease expires, and `owners/SUBNET` still names A. Then flannel or
        an administrator leases the subnet, and neither writes an owner. The key under `owners/` is
        then older than the lease's key, which shows that A is not the present owner.
        """
        lease = self.entries.get(SUBNETS + name)
        owner = self.entries.get(OWNERS + name)
        return self.last_owner(name) if lease and owner and owner.modified >= lease.created else ""


@dataclass(frozen=True, slots=True)
class Claim:
    """A machine's request for a subnet."""

    machine: str
    endpoint: Endpoint
    previous: IPv4Network | None = None
    avoid: tuple[IPv4Network, ...] = ()
    """The networks that the machine is attached to."""


@dataclass(frozen=True, slots=True)
class Choice:
    """The subnet for a claim, and the names of the machine's other subnets, which it gives up."""

    subnet: IPv4Network
    dropped: tuple[str, ...]


def choose(snapshot: Snapshot, config: NetworkConfig, claim: Claim, *, secure: bool) -> Choice:
    """Choose a machine's subnet.

    The first of these is taken that fits the config, and overlaps neither another machine's subnet
    nor one of the machine's own networks:

    1. The machine's reservation.
    2. Its present lease. Among several, the one that it has been using (`claim.previous`) is first.
    3. The subnet that it has been using, even if that lease is gone.
    4. A subnet whose last owner it was.
    5. A free subnet.

    Raises:
        ExhaustedError: no subnet is free.
    """
    present = snapshot.under(SUBNETS)
    owners = snapshot.under(OWNERS)
    mine = [name for name in present if _is_mine(snapshot, name, claim, secure)]
    once_owned = [name for name in owners if snapshot.last_owner(name) == claim.machine]
    taken = _taken(config, claim, [name for name in present if name not in mine])
    reserved = [name for name in mine if not present[name].lease]
    usable = (
        option
        for option in _preferred(reserved, mine, once_owned, claim)
        if option and config.admits(option) and not any(map(option.overlaps, taken))
    )
    subnet = next(usable, None) or _pick(config, taken, owners, claim)
    # The machine gives up its other subnets. Outside a secure cluster, it keeps its reservations.
    kept = {leases.name_of(subnet), *(() if secure else reserved)}
    return Choice(
        subnet,
        tuple(own_name for own_name in dict.fromkeys((*mine, *once_owned)) if own_name not in kept),
    )


def _taken(config: NetworkConfig, claim: Claim, others: Sequence[str]) -> list[IPv4Network]:
    """Return the machine's own networks, and the subnets with the names `others`."""
    # `subnet_of` gives None for a name that is not a subnet.
    subnets = filter(None, map(leases.subnet_of, others))
    return [*claim.avoid, *(subnet for subnet in subnets if subnet.subnet_of(config.network))]


def _preferred(
    reserved: Sequence[str], mine: Sequence[str], once_owned: Sequence[str], claim: Claim
) -> tuple[IPv4Network | None, ...]:
    """Return the subnets of steps 1 to 4 of `choose`, in order. None stands for no subnet."""
    return (
        *map(leases.subnet_of, reserved),
        *(subnet for subnet in map(leases.subnet_of, mine) if subnet == claim.previous),
        *map(leases.subnet_of, mine),
        claim.previous,
        *map(leases.subnet_of, once_owned),
    )


def holds(snapshot: Snapshot, name: str, machine: str, *, secure: bool) -> bool:
    """Return whether a subnet's lease exists and belongs to `machine`.

    In a secure cluster, a worker can delete the key of its lease and create it again, after which
    `Snapshot.owner` is unknown. The subnet must remain that worker's. So in a secure cluster, the
    lease belongs to the last recorded owner, even if that record is older than the lease.
    """
    owner = snapshot.last_owner(name) if secure else snapshot.owner(name)
    return SUBNETS + name in snapshot.entries and owner == machine


def _is_mine(snapshot: Snapshot, name: str, claim: Claim, secure: bool) -> bool:
    """Return whether an existing lease belongs to the machine that makes the claim.

    A lease belongs to its owner. Its value also has an IP address, and in two cases the lease
    belongs to whichever machine has that address:

    - The lease has no known owner, as when flannel or an administrator has written it.
    - It is a reservation, whose machine may have been reinstalled with a new ID. This does not
      apply in a secure cluster, where a worker could claim another machine's address.
    """
    if holds(snapshot, name, claim.machine, secure=secure):
        return True
    entry = snapshot.entries[SUBNETS + name]
    is_reservation = not entry.lease
    by_address = not snapshot.owner(name) or (is_reservation and not secure)
    return by_address and leases.address_of(entry.value) == claim.endpoint.address


def _pick(
    config: NetworkConfig, taken: Sequence[IPv4Network], owners: dict[str, Entry], claim: Claim
) -> IPv4Network:
    """Return a random free subnet, if possible one that has never had an owner."""
    # Up to `len(owners)` of these have had an owner, which leaves `_CANDIDATES` unused ones.
    free = list(islice(_free(config, taken), _CANDIDATES + len(owners)))
    if not free:
        problem = f"no subnet is free between {config.subnet_min} and {config.subnet_max}"
        if overlap := next(filter(config.network.overlaps, claim.avoid), None):
            raise ExhaustedError(
                f"{problem} outside of the host's network {overlap}",
                "choose a Network that the machines do not use",
            )
        raise ExhaustedError(problem, "enlarge Network, or delete the leases of retired machines")
    unused = [subnet for subnet in free if leases.name_of(subnet) not in owners]
    return random.choice((unused or free)[:_CANDIDATES])


def _free(config: NetworkConfig, taken: Sequence[IPv4Network]) -> Iterator[IPv4Network]:
    """Yield the subnets of the config's range that overlap nothing in `taken`."""
    size = 1 << (32 - config.subnet_len)
    start = int(config.subnet_min)
    end = int(config.subnet_max) + size
    spans = sorted((int(net.network_address), int(net.broadcast_address)) for net in taken)
    # Yield the subnets in the gap before each taken span, and go on at the first subnet boundary
    # after the span. The extra span at `end` covers the gap after the last real one.
    for first, last in (*spans, (end, end)):
        while start + size <= min(first, end):
            yield IPv4Network((start, config.subnet_len))
            start += size
        start = max(start, (last // size + 1) * size)
