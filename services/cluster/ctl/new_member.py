"""What the commands of `restores` and `recovery` share: this machine's address, and the advice."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from dataclasses import replace

from services.cluster.backup import status
from services.cluster.backup.archive import BackupError
from services.cluster.backup.restored_registry import RestoredCluster
from services.cluster.ca.seed import MemberSeed
from services.cluster.ctl.local import say
from services.cluster.setup import member
from services.fleet import interfaces
from services.fleet.addresses import AddressError
from services.fleet.ctl.flags import UsageError
from services.lib.machine import identity


def without_foreign_subnet(seed: MemberSeed) -> MemberSeed:
    """Return the seed, without its subnet if this machine is not in that."""
    if not seed.subnet:
        return seed
    try:
        interfaces.choose(seed.subnet, ())
    except AddressError:
        say(f"The members' subnet {seed.subnet} no longer applies: this machine is not in it")
        return replace(seed, subnet="")
    return seed


def choose_address(seed: MemberSeed, given: Sequence[str], others: Sequence[str] = ()) -> str:
    """Return this machine's address, which is the first of these that applies.

    1. If addresses are `given`, the one among them that is this machine's.
    2. The address that this machine has as a member, unless it has lost that address.
    3. The address that a new member would choose beside `others`, or else beside the seed's
       members.
    4. The machine's only address.
    """
    if given:
        address = interfaces.listed(given)
        if address is None:
            own = ", ".join(interfaces.own_addresses())
            raise UsageError(f"this machine is not among {', '.join(given)}", f"it has {own}")
        return address
    own_identity = identity.load()
    if own_identity and own_identity.is_member and not member.has_lost_address(own_identity):
        member.check_host_name(own_identity)
        return own_identity.address
    try:
        return member.own_address(seed.subnet, others or seed.members)
    except AddressError as error:
        candidates = interfaces.own_addresses()
        if len(candidates) == 1:
            return candidates[0]
        hint = "name it with --members for `backup restore`, and otherwise with --address"
        raise BackupError(error.message, hint) from None


def advise(restored: RestoredCluster, address: str, grace: str) -> None:
    """Print what the operator must still do. `address` is that of the new cluster's only member."""
    if workers := restored.workers_to_refresh:
        say(f"Within {grace}, or their units move, run this on {', '.join(workers)}:")
        say(f"    sudo fleetctl member refresh {address}")
    # If the old cluster had no member at this address, the administrators' fleetctl does not know
    # the address either.
    if address not in restored.trust.members:
        say(f"With your own credentials, run: fleetctl member refresh {address}")
    say("`fleetctl recover` lists the units that keep running although the data lacks them")
    if restored.paused_backups_to:
        say(f"Scheduled backups to {restored.paused_backups_to} are paused: {status.RESUME_HINT}")
    if restored.other_members:
        print(
            f"WARNING: the earlier members {', '.join(restored.other_members)} have the CA's key."
            " Use `fleetctl evict` on those that do not come back.",
            file=sys.stderr,
        )
