"""Tells a member that has moved from a copy of a member that is still running.

Both find their address gone. But the copy finds a machine with its own private key at that address,
or, if it cannot reach that address, hears from the other members that they still do.
It stays out for good, or it would take the original's place during the original's next reboot.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from contextlib import suppress

from services.fleet import interfaces
from services.fleet.features.ca import records
from services.fleet.features.setup import markers, member, system
from services.fleet.features.setup.etcd_api import Etcd, MembershipError
from services.lib.certificates import pki
from services.lib.machine.identity import API_PORT, PEER_PORT, Identity
from services.lib.systemd.machine_id import read as read_machine_id

_NOTICE_S = 60
_STALE_CONNECTION_S = 20
"""etcd drops its connection to an address that is gone well within this time."""


class ClonedMemberError(MembershipError):
    """This machine is a copy of a running member."""

    def __init__(self, original: str) -> None:
        super().__init__(
            f"this machine is a clone of the member {original}",
            "give it a factory reset; only if the original is gone for good, run"
            " `sudo fleetctl member rejoin`",
        )


def original_of(own: Identity) -> str:
    """Return the address at which this member's original would run."""
    return markers.CLONE.get(own.paths) or own.address


def original_runs(own: Identity, sleep: Callable[[float], None] = time.sleep) -> bool:
    """Return whether another machine runs as this member."""
    if not (own.is_member and (markers.CLONE.get(own.paths) or member.has_lost_address(own))):
        return False
    if twin_among(own, [original_of(own)]):
        return True
    if not _others_reach_original(own):
        return False
    sleep(_STALE_CONNECTION_S)
    return _others_reach_original(own)


def twin_among(own: Identity, hosts: Iterable[str]) -> str:
    """Return the one of `hosts` that is another machine with this member's key, or ""."""
    key = pki.public_key(own.paths.key.read_text())
    for host in hosts:
        if interfaces.is_own(host):
            continue
        for port in (PEER_PORT, API_PORT):
            with suppress(MembershipError, pki.PkiError):
                if pki.describe(Etcd(host, own.paths).certificate_at(port)).public_key == key:
                    return host
    return ""


def _others_reach_original(own: Identity) -> bool:
    """Ask by etcd's member ID, because a replacement may have got the original's address."""
    original = original_of(own)
    key = system.registry_prefix() + records.MACHINES + read_machine_id()
    for host in own.members:
        if host in (original, own.address):
            continue
        witness = Etcd(host, own.paths)
        with suppress(MembershipError, ValueError):
            listed = {entry.id for entry in witness.members() if entry.address == original}
            if enrolled := witness.get(key):
                listed &= {int(records.Enrollment.decode(enrolled[0]).etcd_id)}
            if listed & witness.connected_peers():
                return not interfaces.is_own(original)  # The address may have come back.
    return False


def is_clone(own: Identity, sleep: Callable[[float], None]) -> bool:
    """Return whether this machine has ever found its original running, and record that."""
    if not markers.CLONE.get(own.paths) and original_runs(own, sleep):
        markers.CLONE.set(own.paths, own.address)
    return bool(markers.CLONE.get(own.paths))


def stay_out(own: Identity, subnet: str) -> ClonedMemberError:
    """Stop a clone's services, tell the cluster, and return the error to report.

    Raises StrakeError or OSError.
    """
    original = original_of(own)
    system.stop(system.FLANNEL, system.FLEET, system.ETCD)
    key = f"{system.registry_prefix()}{records.CLONES}{member.own_address(subnet, own.members)}"
    for host in own.members:
        with suppress(MembershipError):
            Etcd(host, own.paths).put_for(key, original.encode(), _NOTICE_S)
            break
    return ClonedMemberError(original)
