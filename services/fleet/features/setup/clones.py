"""Tells a member that has moved from a copy of a member that is still running.

Both find their address gone. But the copy finds a machine with its own private key at that address.
It stays out for good, or it would take the original's place during the original's next reboot.
"""

from __future__ import annotations

from contextlib import suppress

from services.fleet.features.ca.records import CLONES
from services.fleet.features.setup import markers, member, system
from services.fleet.features.setup.etcd_api import Etcd, MembershipError
from services.lib.certificates import pki
from services.lib.machine.identity import API_PORT, PEER_PORT, Identity

_NOTICE_S = 60


class ClonedMemberError(MembershipError):
    """This machine is a copy of a running member."""

    def __init__(self, original: str) -> None:
        super().__init__(
            f"this machine is a clone of the member {original}",
            "give it a factory reset; only if the original is gone for good, run"
            " `sudo fleetctl member rejoin`",
        )


def original_runs(own: Identity) -> bool:
    """Return whether another machine serves with this member's key at this member's address."""
    if not (own.is_member and member.has_lost_address(own)):
        return False
    key = pki.public_key(own.paths.key.read_text())
    for port in (PEER_PORT, API_PORT):
        with suppress(MembershipError, pki.PkiError):
            if pki.describe(Etcd(own.address, own.paths).certificate_at(port)).public_key == key:
                return True
    return False


def is_clone(own: Identity) -> bool:
    """Return whether this machine has found its original running, now or earlier."""
    return bool(markers.CLONE.get(own.paths)) or original_runs(own)


def stay_out(own: Identity, subnet: str) -> ClonedMemberError:
    """Stop a clone's services, tell the cluster, and return the error to report.

    Raises StrakeError or OSError.
    """
    if not markers.CLONE.get(own.paths):
        markers.CLONE.set(own.paths, own.address)
    system.stop(system.FLANNEL, system.FLEET, system.ETCD)
    key = f"{system.registry_prefix()}{CLONES}{member.own_address(subnet, own.members)}"
    for host in own.members:
        with suppress(MembershipError):
            Etcd(host, own.paths).put_for(key, own.address.encode(), _NOTICE_S)
            break
    return ClonedMemberError(own.address)
