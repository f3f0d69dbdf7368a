"""Prepare fleet's keys in a restored etcd, so that no unit stops on the machines that still run.

Before fleet starts, `prepare` does the following:

1. If asked to, it pauses the scheduled backups, so that a rehearsal deletes no real backup.
2. If this member has a new address, the workers are *stranded*: they cannot reach it yet. Their
   registrations get a lease of `grace` seconds, so that their units are not started elsewhere.
3. It deletes the keys under `seen/`. An agent that misses its key knows that the registry was
   replaced, and keeps running the units that the backup lacks.
4. It tells service discovery of the restore, so that those units can keep their DNS names.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass

from services.fleet.cluster.backup import status
from services.fleet.cluster.ca import records
from services.fleet.cluster.ca.records import MEMBER, WORKER, Trust
from services.fleet.cluster.dns import records as dns
from services.fleet.registry import Change, Guard, Store, changes

_NAMES_S = 86400
"""For this long, a machine that returns may keep the DNS names of the units that it has kept."""


@dataclass(frozen=True, slots=True)
class RestoredCluster:
    """What the restored data says about the cluster, for the advice that the command prints."""

    trust: Trust
    """The cluster's CAs and its members' addresses, as of the backup."""
    other_members: tuple[str, ...]
    """The addresses of the earlier members, apart from this machine."""
    stranded: tuple[str, ...]
    """The addresses of the workers that were up, if they do not know this member's address."""
    paused_backups_to: str
    """The destination of the scheduled backups if they are paused, or ""."""


async def prepare(
    store: Store, machine_id: str, address: str, grace: int, *, pause_backups: bool
) -> RestoredCluster:
    """Take the steps above for the member `machine_id` at `address`. Raises StoreError."""
    if pause_backups and (schedule := (await status.read(store)).schedule):
        await store.commit([Change((), ((status.PAUSED, schedule.encode()),), (status.SCHEDULE,))])
    state = await records.read(store)
    active = {key: each for key, each in state.machines.items() if not each.revoked}
    stranded = []
    if address not in state.trust.members:
        # Otherwise their units would be started elsewhere as soon as their leases have expired.
        lease, puts = await store.grant(grace) if grace else 0, []
        for item in (await store.read("machines/"))[0]:
            enrollment = active.get(item.key.removeprefix("machines/"))
            if enrollment and enrollment.role == WORKER and item.value:
                stranded.append(enrollment.address)
                unchanged = Guard(item.key, revision=item.revision)
                puts.append(Change((unchanged,), ((item.key, _awaited(item.value)),), (), lease))
        if grace and puts:
            await store.commit(puts)
    # Without its marker, an agent keeps the units that the registry would make it stop.
    if markers := [Change(deletes=(item.key,)) for item in (await store.read("seen/"))[0]]:
        await store.commit(markers)
    # Step 4: tell service discovery.
    restored = ((dns.RESTORED, b""),)
    await store.commit(
        [Change((), restored, (dns.MARKER, dns.PUBLISHER), await store.grant(_NAMES_S))]
    )
    others = (
        each.address
        for key, each in active.items()
        if each.role == MEMBER and key != machine_id and each.address in state.trust.members
    )
    paused = (await status.read(store)).paused
    destination = paused.destination if paused else ""
    return RestoredCluster(
        state.trust, tuple(sorted(set(others))), tuple(sorted(stranded)), destination
    )


def _awaited(registration: bytes) -> bytes:
    """Mark a registration. The worker removes the mark when it registers again."""
    with suppress(ValueError):
        return changes.dump(changes.load(registration) | {records.AWAITED: True})
    return registration
