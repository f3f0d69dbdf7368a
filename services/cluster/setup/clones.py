"""Tells a member that has moved from a clone, which is a copy of a member that is still running.

For example, the disk of the member at 10.0.0.1 boots at 10.0.0.9. If the member has moved, it may
keep its place under the new address. It is a clone if the original still runs, which shows in one
of two ways:

- Another machine presents a certificate with this member's key. That machine is a *twin*.
- The other members still reach an etcd with this member's ID at another machine's address.

A clone stays out of the cluster for good. Otherwise it would take the original's place during the
original's next reboot.

A *witness* is another member that has a quorum, and can thus tell which peers it reaches.
`interfaces.is_elsewhere` tells that an address is not one of this machine's.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from contextlib import suppress

from services.cluster.ca import records
from services.cluster.setup import markers, member, membership, survey, system
from services.cluster.setup.etcd_api import Etcd, MembershipError
from services.fleet import interfaces
from services.fleet.addresses import is_ip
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


def find_original(own: Identity, sleep: Callable[[float], None] = time.sleep) -> str:
    """Return the address at which another machine runs as this member, or ""."""
    if not own.is_member:
        return ""
    # Look first where the original was found before, or else at this member's recorded address.
    if twin := twin_among(own, [markers.CLONE.get(own.paths) or own.address]):
        return twin
    others = (host for host in own.members if host != own.address)
    quorum = survey.take(filter(interfaces.is_elsewhere, others), own.paths).quorum
    if quorum is None:
        return ""
    witness, listed = quorum
    if twin := twin_among(own, (entry.address for entry in listed)):
        return twin
    if not _reached_by(witness):
        return ""
    # If this machine has just moved, the witness may still have a stale connection to its old
    # address. Only a connection that outlasts `_STALE_CONNECTION_S` leads to a running original.
    sleep(_STALE_CONNECTION_S)
    return _reached_by(witness)


def twin_among(own: Identity, hosts: Iterable[str]) -> str:
    """Return the one of `hosts` that is another machine with this member's key, or ""."""
    key = pki.public_key(own.paths.key.read_text())
    for host in hosts:
        if not interfaces.is_elsewhere(host):
            continue
        for port in (PEER_PORT, API_PORT):
            with suppress(MembershipError, pki.PkiError):
                etcd = Etcd(host, own.paths)
                has_key = pki.describe(etcd.certificate_at(port)).public_key == key
                # A floating IP or NAT can lead back to this machine, which is no twin of itself.
                if has_key and not etcd.is_this_machine(port):
                    return host
    return ""


def _reached_by(witness: Etcd) -> str:
    """Return the address at which a member reaches another machine with this one's etcd ID.

    Return "" if no member does. An entry with a host name is ignored, because the witness may
    resolve that name to this machine.
    """
    with suppress(MembershipError, ValueError):
        member_id = system.etcd_member_id() or _enrolled_id(witness)
        members = witness.members()
        for entry in members:
            if (
                entry.id == member_id
                and is_ip(entry.address)
                and interfaces.is_elsewhere(entry.address)
                and membership.find_witness(witness, entry, members)
            ):
                return entry.address
    return ""


def _enrolled_id(witness: Etcd) -> int:
    """Return the etcd member ID that the registry has recorded for this machine, or 0."""
    found = witness.get(system.registry_prefix() + records.MACHINES + read_machine_id())
    if found is None:
        return 0
    value, _revision = found
    return int(records.Enrollment.decode(value).etcd_id)


def is_clone(own: Identity, sleep: Callable[[float], None]) -> bool:
    """Return whether this machine has ever found its original running, and record that."""
    if markers.CLONE.get(own.paths):
        return True
    # A member that still has its recorded address is never taken for a clone.
    if not (own.is_member and interfaces.is_elsewhere(own.address)):
        return False
    if original := find_original(own, sleep):
        markers.CLONE.set(own.paths, original)
    return bool(original)


def stay_out(own: Identity, subnet: str) -> ClonedMemberError:
    """Stop a clone's services, tell the cluster, and return the error to report.

    Raises StrakeError or OSError.
    """
    original = markers.CLONE.get(own.paths)
    system.stop(system.FLANNEL, system.FLEET, system.ETCD)
    key = f"{system.registry_prefix()}{records.CLONES}{member.own_address(subnet, own.members)}"
    for host in own.members:
        with suppress(MembershipError):
            Etcd(host, own.paths).put_for(key, original.encode(), _NOTICE_S)
            break
    return ClonedMemberError(original)
