"""Evicting a machine.

The route takes away the machine's access, and leaves a record that keeps it out. The leader then
removes what the machine had in etcd, and rotates the CA if it was a member; see `leader`.

That record is the machine's `Enrollment`, with the time of the eviction in `revoked`. In each
function, the argument `member` is the machine that carries the eviction out.
"""

from __future__ import annotations

import asyncio
import json
import logging
import time
from contextlib import suppress
from dataclasses import replace

from services.cluster.ca import etcd_members, permissions, records, rotation
from services.cluster.ca.etcd_auth import key_range
from services.cluster.ca.member import Member
from services.cluster.ca.records import MEMBER, Enrollment, Record
from services.fleet.api.routes import Request, RequestError, reply
from services.fleet.registry import Change, Guard, StoreError, changes
from services.fleet.registry.gateway import GatewayStore
from services.lib.machine.identity import MACHINE_PREFIX
from services.lib.transport.http import HttpResponse

log = logging.getLogger("strake.fleet.authority")

_REBOOT_LOCK = "/coreos.com/updateengine/rebootlock/"
_QUORUM_ERRORS = ("not enough started members", "unhealthy cluster")
_ELECTION_ATTEMPTS = 20
_MAX_LEASE_S = 600.0
"""The longest wait for an evicted machine's lease to expire; see `clear`. There has to be a limit,
because the machine has chosen the lease's TTL itself."""


async def evict(member: Member, request: Request) -> HttpResponse:
    """Evict a machine from the cluster. Repeating this does no harm."""
    return await carry_out(member, request, keep_token=request.json().get("keepToken") is True)


async def carry_out(member: Member, request: Request, keep_token: bool) -> HttpResponse:
    """Evict the machine that a request names, and unless `keep_token`, revoke its join token."""
    machine_id = request.name
    key = records.MACHINES + request.name
    enrollment = (await records.read(member.store, key)).machines.get(machine_id)
    if enrollment is None:
        raise RequestError(404, "no machine has this ID", "see `fleetctl list-certificates`")
    if enrollment.role == MEMBER:
        await remove_from_etcd(member, machine_id, enrollment.etcd_id)
    # Take away the machine's etcd user first. Unlike the write below, that works even if etcd's
    # database is full, which this very machine may have caused.
    await member.auth.remove(MACHINE_PREFIX + machine_id)
    # `attempts` yields the current records again and again, until the transaction has succeeded.
    async for state in member.attempts():
        enrollment = state.machines.get(machine_id, enrollment)
        revoked_tokens: list[str] = []
        deletions: dict[str, Record | None] = {}
        if not enrollment.revoked:
            enrollment, revoked_tokens = _revoked(enrollment, state)
        if enrollment.token in state.tokens and not keep_token:
            deletions[records.TOKENS + enrollment.token] = None
            # For a member, `_revoked` has listed all tokens, so the list has this one already.
            revoked_tokens = revoked_tokens or [enrollment.token]
        # The change fails if the CAs in `TRUST` have changed since `_revoked` named the newest.
        change = state.change({key: enrollment, **deletions}, records.TRUST)
        if await records.commit(member.store, change):
            break
    await member.update_etcd_user(MACHINE_PREFIX + machine_id)
    await member.directory.await_revocation(MACHINE_PREFIX + machine_id)
    log.info("%s has evicted the machine %s", request.caller.name or "a local user", machine_id)
    # The cluster's CA may be signed by a CA of the cluster's owner. Evicting a member rotates the
    # cluster's CA, and the new one is self-signed. The response warns the owner of that change.
    loses_owners_ca = enrollment.role == MEMBER and rotation.has_own_ca(member)
    return reply({"revokedTokens": revoked_tokens, "losesOwnCA": loses_owners_ca})


def _revoked(enrollment: Enrollment, state: records.State) -> tuple[Enrollment, list[str]]:
    """Return the record of an evicted machine, and the tokens that a rotation will then revoke."""
    enrollment = replace(enrollment, revoked=time.time())
    if enrollment.role != MEMBER:
        return enrollment, []
    # Record the newest CA whose key the evicted member may have. The leader then replaces that CA.
    newest_ca = state.rotation.ca if state.rotation else state.trust.issuer
    return replace(enrollment, issuer=newest_ca), sorted(state.tokens)


async def remove_from_etcd(member: Member, machine_id: str, etcd_id: str) -> None:
    """Remove another member, unless etcd would lose its quorum. Raises RequestError."""
    members = await etcd_members.addresses(member.etcd)
    if etcd_id not in members:  # It has been removed already.
        return
    if len(members) == 1:
        raise RequestError(409, "the only member cannot be evicted", "add another member first")
    if machine_id == member.machine_id:
        raise RequestError(409, "a member cannot evict itself", "run this on another member")
    down = await etcd_members.unresponsive(member.etcd)
    down.pop(etcd_id, None)
    remaining = len(members) - 1
    keeps_majority = remaining - len(down) > remaining // 2
    if not keeps_majority:
        hint = f"first start or evict the members that are down: {', '.join(down.values())}"
        raise RequestError(409, "etcd would lose its quorum without this member", hint)
    failure = StoreError("etcd has not removed the member")
    try:
        await etcd_members.remove(member.etcd, etcd_id)
    except StoreError as error:
        if any(text in error.message for text in _QUORUM_ERRORS):
            hint = "first start or evict the members that are down"
            raise RequestError(
                409, "etcd would lose its quorum without this member", hint
            ) from error
        failure = error
    # The member list tells whether the removal has worked, even if the request has failed. If the
    # removed member was etcd's leader, the list cannot be read until a new leader is elected. So
    # the loop goes on only while reading fails, and the first list that it gets decides.
    for _ in range(_ELECTION_ATTEMPTS):
        with suppress(StoreError):
            if etcd_id not in await etcd_members.addresses(member.etcd):
                return
            break
        await asyncio.sleep(0.5)
    raise failure


async def clear(member: Member, machine_id: str, evicted_at: float) -> bool:
    """Remove an evicted machine's keys, and return whether all are gone. Raises StoreError.

    Once the machine's registration is deleted, the engine starts its units on other machines. Some
    units must never run twice, and they are known to have stopped only when the machine's lease has
    expired. If the machine has such a unit, this function therefore leaves the registration and
    returns False, until the lease has expired or `_MAX_LEASE_S` have passed since the eviction.
    """
    await member.update_etcd_user(MACHINE_PREFIX + machine_id)
    registration = f"machines/{machine_id}"
    # Delete every key that the machine could write, except for its registration.
    for permission in permissions.own(member.prefix, machine_id):
        if permission.kind != "READ" and permission.key != (member.prefix + registration).encode():
            deletion = {"success": [{"request_delete_range": key_range(permission)}]}
            await member.etcd.call("kv/txn", deletion, mutating=True)
    if time.time() < evicted_at + _MAX_LEASE_S and await member.store.get([registration]):
        placed, _ = await member.store.read(f"placed/{machine_id}/")
        # `alone` marks the assignment of a unit that must never run twice.
        if any(changes.load(item.value or b"{}").get("alone") for item in placed):
            return False
    last_keys = registration, f"changed/{machine_id}", records.role_order_key(machine_id)
    await member.store.commit([Change(deletes=last_keys)])
    return await _release_reboot_lock(GatewayStore(member.etcd, _REBOOT_LOCK), machine_id)


async def _release_reboot_lock(store: GatewayStore, machine_id: str) -> bool:
    """Free the reboot locks that a machine holds, in every group. Return whether that has worked.

    Each group has a key that ends in `semaphore`, with a value such as
    `{"holders": ["ID"], "semaphore": 0}`, in which the number counts the free locks. A value that
    is malformed, or does not list the machine, is left alone.
    """
    releases = []
    items, _ = await store.read("")
    for item in items:
        group, _, name = item.key.rpartition("/")
        with suppress(ValueError, KeyError, TypeError, AttributeError, RecursionError):
            if name == "semaphore":
                document = json.loads(item.value or b"")
                document["holders"].remove(machine_id)
                document["semaphore"] += 1
                guard = Guard(item.key, revision=item.revision)
                put = (item.key, changes.dump(document))
                holder_key = f"{group}/holders/{machine_id}".removeprefix("/")
                releases.append(Change(guards=(guard,), puts=(put,), deletes=(holder_key,)))
    return all(await store.commit(releases))
