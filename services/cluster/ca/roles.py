"""The routes with which a worker becomes a member, a member a worker, and a machine leaves.

An administrator stores a `RoleOrder`, which the machine's fleetd watches. Nothing changes until the
machine accepts it, so an order for a machine that cannot obey does no harm.

A member runs etcd and has the CA's key, and a worker has neither. A machine's `Enrollment` stores
its role, and in `knows` the fingerprint of the last CA whose key it may have. If a machine that has
been demoted or evicted may have the key of the current CA, that CA is rotated. No order is given,
and no worker becomes a member, while a rotation is due or under way (`rotation.require_none`).

In each function, the argument `member` is the machine that serves the request. The machine whose
role changes is the one that the URL names.
"""

from __future__ import annotations

import logging
import time
from contextlib import suppress
from dataclasses import replace

from services.cluster.ca import etcd_members, eviction, records, rotation, seed
from services.cluster.ca.member import Member
from services.cluster.ca.records import MEMBER, WORKER, Enrollment, RoleOrder, State
from services.cluster.ca.signer import SigningError
from services.fleet.api.routes import Request, RequestError, no_content, reply
from services.fleet.registry import Change, Guard, Registry
from services.lib.machine.identity import MACHINE_PREFIX
from services.lib.transport.http import HttpResponse

log = logging.getLogger("strake.fleet.authority")

_VALID_S = 600.0
"""How long a machine has to accept an order."""


async def order(member: Member, request: Request) -> HttpResponse:
    """Order a machine to change its role, to member or worker."""
    machine_id = request.name
    role = request.json().get("role")
    if role not in (MEMBER, WORKER):
        raise RequestError(400, f"the role must be {MEMBER} or {WORKER}")
    state = await records.read(member.store)
    enrollment = _enrollment(state, machine_id)
    if enrollment.role == role:
        raise RequestError(409, f"this machine is a {role} already")
    rotation.require_none(state)
    if machine_id not in await rotation.live_machines(member):
        raise RequestError(409, "this machine is down", "start it, or evict it")
    if down := await etcd_members.unresponsive(member.etcd):
        hint = "start that member, or evict it"
        raise RequestError(409, f"etcd on the member {next(iter(down.values()))} is down", hint)
    if role == WORKER and len(await etcd_members.addresses(member.etcd)) == 1:
        raise RequestError(409, "the only member cannot be demoted", "add another member first")
    value = RoleOrder(role, time.time() + _VALID_S).encode()
    await member.store.commit([Change(puts=((records.role_order_key(machine_id), value),))])
    caller = request.caller.name or "a local user"
    log.info("%s has told the machine %s to become a %s", caller, machine_id, role)
    # A demotion rotates the CA. If the owner's own CA has signed the present CA, the response warns
    # that the new one will be self-signed.
    return reply({"losesOwnCA": role == WORKER and rotation.has_own_ca(member)}, 202)


async def progress(member: Member, request: Request) -> HttpResponse:
    """Show whether a machine has accepted the order to change its role."""
    role_order, _ = await _read_order(member, request.name)
    return reply({"accepted": role_order.accepted})


async def withdraw(member: Member, request: Request) -> HttpResponse:
    """Withdraw the order to change a machine's role, unless it has been accepted."""
    role_order, unchanged = await _read_order(member, request.name)
    change = Change(guards=(unchanged,), deletes=(unchanged.key,))
    if role_order.accepted or not await records.commit(member.store, change):
        raise RequestError(409, "the machine has begun to change its role")
    return no_content()


async def accept(member: Member, request: Request) -> HttpResponse:
    """Accept the order to change a machine's role. The machine itself calls this.

    A future member gets a seed: the file with the cluster's settings and the CA's key, from which
    it sets itself up. A member that is to become a worker is demoted at once.
    """
    machine_id = request.name
    public_key = str(request.json().get("publicKey", ""))
    if request.caller.machine != machine_id:
        raise RequestError(403, "only the machine itself can accept a new role")
    role_order, unchanged = await _read_order(member, machine_id)
    if time.time() >= role_order.until:
        raise RequestError(410, "the order to change the role has expired or was withdrawn")
    state = await records.read(member.store)
    enrollment = _enrollment(state, machine_id)
    if role_order.role == MEMBER:
        rotation.require_none(state)
        # The worker is about to get the CA's key. Record that, so that the CA is rotated if the
        # worker is evicted before it has become a member.
        enrollment = replace(enrollment, knows=state.trust.issuer, demoted=False)
    # One transaction stores the enrollment and marks the order as accepted. It fails if the
    # enrollment, the order or the list of trusted CAs (`TRUST`) has changed since it was read.
    change = state.change({records.MACHINES + machine_id: enrollment}, records.TRUST)
    put = unchanged.key, replace(role_order, accepted=True).encode()
    change = Change(guards=(*change.guards, unchanged), puts=(*change.puts, put))
    if not await records.commit(member.store, change):
        raise RequestError(409, "the cluster has changed meanwhile", "try again")
    if role_order.role == MEMBER:
        return reply({"seed": seed.of_running(member.identity, state.trust).encode()})
    await _demote(member, machine_id, enrollment, public_key)
    return reply({})


async def _demote(member: Member, machine_id: str, enrollment: Enrollment, public_key: str) -> None:
    """Remove a member from etcd's member list, enroll it as a worker, and begin a rotation.

    `public_key` is the key for which it will get a worker's certificates.
    """
    key = records.MACHINES + machine_id
    name = MACHINE_PREFIX + machine_id
    # Sign a certificate and discard it, so that an unusable key is refused before any change.
    await member.issue(name, replace(enrollment, public_key=public_key), lifetime=1)
    await eviction.remove_from_etcd(member, machine_id, enrollment.etcd_id)
    await _copy_metadata_to_overrides(Registry(member.store), machine_id)
    async for state in member.attempts(key, records.TRUST, records.ROTATION):
        as_worker = replace(
            _enrollment(state, machine_id),
            role=WORKER,
            public_key=public_key,
            etcd_id="",
            # If a rotation has begun meanwhile, the member may have the new CA's key already.
            knows=state.rotation.ca if state.rotation else state.trust.issuer,
            demoted=True,
        )
        if await records.commit(member.store, state.change({key: as_worker}, records.TRUST)):
            break
    await member.update_etcd_user(name)
    log.info("the machine %s is now a worker", machine_id)
    state = await records.read(member.store)
    if rotation.is_due(state):  # The leader does this too, unless it runs an older release.
        with suppress(SigningError):
            await rotation.begin(member, state)


async def _copy_metadata_to_overrides(registry: Registry, machine_id: str) -> None:
    """Store a machine's current metadata as if an administrator had set it.

    Metadata such as `role=db` selects a machine's group configs. A cluster may refuse to do that by
    what a worker reports about itself, but it always accepts what an administrator has set. Without
    this copy, a demoted member could lose its configs.
    """
    for machine in await registry.machines():
        if machine.id == machine_id and machine.metadata:
            await registry.change_machine(machine_id, machine.metadata)


async def leave(member: Member, request: Request) -> HttpResponse:
    """Let a machine evict itself. The token that it joined with stays valid."""
    request.require_json()
    request.caller.require_own(request.name, "remove")
    if not request.caller.machine:
        raise RequestError(403, "only a machine can leave", "use `fleetctl evict`")
    return await eviction.carry_out(member, request, keep_token=True)


def _enrollment(state: State, machine_id: str) -> Enrollment:
    """Return the enrollment of a machine that has not been evicted. Raises RequestError."""
    enrollment = state.machines.get(machine_id)
    if enrollment is None or enrollment.revoked:
        raise RequestError(404, "no machine has this ID", "see `fleetctl list-certificates`")
    return enrollment


async def _read_order(member: Member, machine_id: str) -> tuple[RoleOrder, Guard]:
    """Return a machine's order, and a transaction guard that requires the order to be unchanged.

    If there is no valid order, the result is an empty one with `until=0`, which counts as expired.
    """
    key = records.role_order_key(machine_id)
    role_order = RoleOrder()
    item = (await member.store.get([key])).get(key)
    if item and item.value:
        with suppress(ValueError):
            role_order = RoleOrder.decode(item.value)
    return role_order, Guard(key, revision=item.revision if item else 0)
