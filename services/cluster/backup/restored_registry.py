"""Prepare fleet's keys in a restored etcd, so that no unit stops on the machines that still run.

Before fleet starts on the restored member, `prepare` does the following:

1. If asked to, it pauses the scheduled backups. A copy of the cluster that is restored as a
   rehearsal would otherwise write to the same destination, and delete the real cluster's backups.
2. If this member has a new address, the workers cannot reach it yet. A machine's *registration* is
   its key under `machines/`, and its units move once that key expires. So the workers'
   registrations get a new etcd lease of `grace` seconds, which keeps their units in place for that
   long. With a `grace` of 0, the registrations are left as they are.
3. It deletes the keys under `seen/`, of which each machine's agent has written one. An agent that
   finds its key missing knows that the registry was replaced, and keeps running the units that the
   backup lacks.
4. It tells service discovery of the restore, so that those units can keep their DNS names.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass

from services.cluster.backup import status
from services.cluster.ca import records
from services.cluster.ca.records import MEMBER, WORKER, Trust
from services.cluster.dns import records as dns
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
    workers_to_refresh: tuple[str, ...]
    """The addresses of the workers that were up, if they do not know this member's address."""
    paused_backups_to: str
    """The destination of the scheduled backups if they are paused, or ""."""


async def prepare(
    store: Store, machine_id: str, address: str, grace: int, *, pause_backups: bool
) -> RestoredCluster:
    """Take the steps above for the member `machine_id` at `address`. Raises StoreError."""
    # Step 1: move the schedule to the key of a paused one.
    if pause_backups and (schedule := (await status.read(store)).schedule):
        pause = Change(puts=((status.PAUSED, schedule.encode()),), deletes=(status.SCHEDULE,))
        await store.commit([pause])
    state = await records.read(store)
    active = {key: record for key, record in state.machines.items() if not record.revoked}
    workers_to_refresh = []
    if address not in state.trust.members:
        # Step 2: give the workers time to learn the address.
        workers = {key: record.address for key, record in active.items() if record.role == WORKER}
        workers_to_refresh = await _keep_registered(store, workers, grace)
    # Step 3: let the agents notice the restore.
    seen_keys, _ = await store.read("seen/")
    if seen_keys:
        await store.commit([Change(deletes=(item.key,)) for item in seen_keys])
    # Step 4: tell service discovery. `MARKER` has a random value that identifies the registry. It
    # is deleted, so that the machines notice the replacement, and keep the DNS records that they
    # have. `PUBLISHER` is deleted, so that a machine can be elected to publish the records.
    announcement = Change(
        puts=((dns.RESTORED, b""),),
        deletes=(dns.MARKER, dns.PUBLISHER),
        lease=await store.grant(_NAMES_S),
    )
    await store.commit([announcement])
    others = (
        record.address
        for key, record in active.items()
        if record.role == MEMBER and key != machine_id and record.address in state.trust.members
    )
    paused = (await status.read(store)).paused
    destination = paused.destination if paused else ""
    return RestoredCluster(
        state.trust, tuple(sorted(set(others))), tuple(sorted(workers_to_refresh)), destination
    )


async def _keep_registered(store: Store, workers: dict[str, str], grace: int) -> list[str]:
    """Renew the `workers` (addresses by ID) that are registered, and return their addresses."""
    lease = await store.grant(grace) if grace else 0
    addresses = []
    puts = []
    registrations, _ = await store.read("machines/")
    for item in registrations:
        machine_id = item.key.removeprefix("machines/")
        if machine_id in workers and item.value:
            addresses.append(workers[machine_id])
            unchanged = Guard(item.key, revision=item.revision)
            placeholder = (item.key, _awaited(item.value))
            puts.append(Change(guards=(unchanged,), puts=(placeholder,), lease=lease))
    if grace and puts:
        await store.commit(puts)
    return addresses


def _awaited(registration: bytes) -> bytes:
    """Mark a worker's registration as a placeholder, so that it is not taken for a live machine's.

    The mark goes away when the worker registers again. A malformed registration stays as it is.
    """
    with suppress(ValueError):
        return changes.dump(changes.load(registration) | {records.AWAITED: True})
    return registration
