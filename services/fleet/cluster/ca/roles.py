"""The routes with which a worker becomes a member, a member a worker, and a machine leaves.

An administrator stores a `RoleOrder`, which the machine's fleetd watches. Nothing changes until the
machine accepts it, so an order for a machine that cannot obey does no harm.
"""

from __future__ import annotations

import logging
import time
from contextlib import suppress
from dataclasses import replace

from services.fleet.api.routes import Request, RequestError, no_content, reply
from services.fleet.cluster.ca import etcd_members, eviction, records, rotation, seed
from services.fleet.cluster.ca.member import Member
from services.fleet.cluster.ca.records import MEMBER, WORKER, Enrollment, RoleOrder, State
from services.fleet.cluster.ca.signer import SigningError
from services.fleet.registry import Change, Guard, Registry
from services.lib.machine.identity import MACHINE_PREFIX
from services.lib.transport.http import HttpResponse

log = logging.getLogger("strake.fleet.authority")

_VALID_S = 600.0


async def order(member: Member, request: Request) -> HttpResponse:
    """The route that tells a machine to change its role."""
    machine_id, role = request.name, request.json().get("role")
    if role not in (MEMBER, WORKER):
        raise RequestError(400, f"the role must be {MEMBER} or {WORKER}")
    state = await records.read(member.store)
    holder = _holder(state, machine_id)
    if holder.role == role:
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
    return reply({"losesOwnCA": role == WORKER and rotation.has_own_ca(member)}, 202)


async def progress(member: Member, request: Request) -> HttpResponse:
    """The route that tells whether the machine has accepted its order."""
    return reply({"accepted": (await _read(member, request.name))[0].accepted})


async def withdraw(member: Member, request: Request) -> HttpResponse:
    """The route that deletes an order, unless it has been accepted."""
    found, unchanged = await _read(member, request.name)
    change = Change((unchanged,), deletes=(unchanged.key,))
    if found.accepted or not await records.commit(member.store, change):
        raise RequestError(409, "the machine has begun to change its role")
    return no_content()


async def accept(member: Member, request: Request) -> HttpResponse:
    """The route with which a machine takes up its order. A future member gets the CA's key."""
    machine_id, public_key = request.name, str(request.json().get("publicKey", ""))
    if request.caller.machine != machine_id:
        raise RequestError(403, "only the machine itself can accept a new role")
    found, unchanged = await _read(member, machine_id)
    if time.time() >= found.until:
        raise RequestError(410, "the order to change the role has expired or was withdrawn")
    state = await records.read(member.store)
    holder = _holder(state, machine_id)
    if found.role == MEMBER:
        rotation.require_none(state)
        # An eviction has to know that this worker may have the key.
        holder = replace(holder, knows=state.trust.issuer, demoted=False)
    change = state.change({records.MACHINES + machine_id: holder}, records.TRUST)
    put = unchanged.key, replace(found, accepted=True).encode()
    change = Change((*change.guards, unchanged), (*change.puts, put))
    if not await records.commit(member.store, change):
        raise RequestError(409, "the cluster has changed meanwhile", "try again")
    if found.role == MEMBER:
        return reply({"seed": seed.of_running(member.identity, state.trust).encode()})
    await _demote(member, machine_id, holder, public_key)
    return reply({})


async def _demote(member: Member, machine_id: str, holder: Enrollment, public_key: str) -> None:
    key, name = records.MACHINES + machine_id, MACHINE_PREFIX + machine_id
    await member.issue(name, replace(holder, public_key=public_key), 1)  # Checks the key.
    await eviction.remove_from_etcd(member, machine_id, holder.etcd_id)
    registry = Registry(member.store)
    for machine in await registry.machines():
        if machine.id == machine_id and machine.metadata:
            # A worker's own metadata selects no groups, so the machine would lose its configs.
            await registry.change_machine(machine_id, machine.metadata)
    async for state in member.attempts(key, records.TRUST, records.ROTATION):
        newest = state.rotation.ca if state.rotation else state.trust.issuer
        holder = _holder(state, machine_id)
        holder = replace(holder, role=WORKER, public_key=public_key, etcd_id="", knows=newest)
        change = state.change({key: replace(holder, demoted=True)}, records.TRUST)
        if await records.commit(member.store, change):
            break
    await member.update_etcd_user(name)
    log.info("the machine %s is now a worker", machine_id)
    state = await records.read(member.store)
    if rotation.is_due(state):  # The leader does this too, unless it runs an older release.
        with suppress(SigningError):
            await rotation.begin(member, state)


async def leave(member: Member, request: Request) -> HttpResponse:
    """The route with which a machine evicts itself. The token of a worker stays valid."""
    request.require_json()
    request.caller.require_own(request.name, "remove")
    if not request.caller.machine:
        raise RequestError(403, "only a machine can leave", "use `fleetctl evict`")
    return await eviction.carry_out(member, request, keep_token=True)


def _holder(state: State, machine_id: str) -> Enrollment:
    holder = state.machines.get(machine_id)
    if holder is None or holder.revoked:
        raise RequestError(404, "no machine has this ID", "see `fleetctl list-certificates`")
    return holder


async def _read(member: Member, machine_id: str) -> tuple[RoleOrder, Guard]:
    """Return an order, which has expired if there is none, and the guard that it is unchanged."""
    key, found = records.role_order_key(machine_id), RoleOrder()
    item = (await member.store.get([key])).get(key)
    with suppress(ValueError):
        found = RoleOrder.decode(item.value or b"" if item else b"")
    return found, Guard(key, revision=item.revision if item else 0)
