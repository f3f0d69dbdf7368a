"""Replacing the cluster's CA without downtime.

`Trust` is the record in etcd with the bundle of trusted CAs, and with the `issuer`, which is the CA
that signs. A machine *follows* it once it has installed that bundle and a certificate from that CA.

A rotation changes `Trust` three times. Before the second and the third change, the leader waits
until the machines have reported that they follow `Trust` as the previous change has left it.

1. Every machine trusts the new CA as well as the old one. All join tokens are revoked, because they
   name the old CA.
2. The new CA signs, and every machine gets a certificate from it.
3. The old CA is dropped.

The leader waits for every member of etcd, because a member that stays behind loses its peers. A
worker that stays behind catches up by itself, because `Trust.succession` has each new CA signed by
the CA before it. A worker that still trusts only CA 1 can thus verify CA 2, and with that CA 3.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping
from dataclasses import replace

from services.cluster.ca import etcd_members, records, token
from services.cluster.ca.member import Member
from services.cluster.ca.records import MEMBER, WORKER, Rotation, State, Status
from services.cluster.ca.signer import SigningError
from services.fleet.api.routes import Request, RequestError, reply
from services.fleet.registry import Change
from services.lib.transport.http import HttpResponse

log = logging.getLogger("strake.fleet.authority")


def require_none(state: State) -> None:
    """Raises RequestError unless the cluster has exactly one CA, and is going to keep it."""
    if not state.trust.bundle:
        raise RequestError(503, "the cluster is starting")
    if state.rotation or is_due(state):
        raise RequestError(409, "the CA is being rotated", "wait for it with `fleetctl rotate-ca`")


def is_due(state: State) -> bool:
    """Return whether a rotation must begin, because a former member may have the CA's key."""
    machines = state.machines.values()
    # The last CA whose key a machine may have is in `issuer` for an evicted member, and in `knows`
    # for a worker that was a member or was about to become one.
    evicted_members = [
        machine for machine in machines if machine.revoked and machine.role == MEMBER
    ]
    evicted_or_demoted = [machine for machine in machines if machine.revoked or machine.demoted]
    exposed_cas = [machine.issuer for machine in evicted_members]
    exposed_cas += [machine.knows for machine in evicted_or_demoted if machine.knows]
    return state.rotation is None and state.trust.issuer in exposed_cas


def follows(state: State, machine_id: str) -> bool:
    """Return whether a machine has reported that it follows the current `Trust`."""
    status = state.statuses.get(machine_id, Status())
    return status.issuer == state.trust.issuer and status.trusts == state.trust.cas


def lagging_members(state: State, etcd_addresses: Mapping[str, str]) -> list[str]:
    """Return the addresses of those of etcd's members that do not follow yet."""
    done = {machine.etcd_id for key, machine in state.machines.items() if follows(state, key)}
    return [address for etcd_id, address in etcd_addresses.items() if etcd_id not in done]


def lagging_workers(state: State, live: Iterable[str]) -> list[str]:
    """Return the IDs of the live workers that do not follow yet."""
    workers = {
        key
        for key, machine in state.machines.items()
        if machine.role == WORKER and not machine.revoked
    }
    return [key for key in live if key in workers and not follows(state, key)]


def next_step(state: State, rotation: Rotation) -> Change:
    """Build the transaction for the second or the third change."""
    trust = state.trust
    if trust.issuer != rotation.ca:
        return state.change({records.TRUST: replace(trust, issuer=rotation.ca)}, records.ROTATION)
    cas = token.fingerprints(trust.bundle)
    trust = replace(trust, bundle=cas.pop(rotation.ca), retired=(*trust.retired, *cas))
    return state.change({records.TRUST: trust, records.ROTATION: None})


async def begin(member: Member, state: State, given_ca: str = "") -> bool:
    """Make the first change. Return False if the records have changed since `state` was read.

    The new CA is generated, unless `given_ca` has one. Raises SigningError or StoreError.

    The signer returns the new CA in three forms: its self-signed `certificate`, the same `endorsed`
    by the old CA's signature, and `sealed` together with its encrypted key. `previous` is the
    fingerprint of the CA that this member has.
    """
    identity = member.identity
    trust = state.trust
    prepared = await member.signer.call(
        "prepare_rotation", str(identity.paths.directory), identity.name, given_ca
    )
    if prepared["previous"] != trust.issuer:
        raise SigningError("this member does not have the cluster's current CA")
    rotation = Rotation(token.fingerprint(prepared["certificate"]), prepared["sealed"])
    if rotation.ca in trust.retired:
        raise SigningError("the cluster has had this CA before", invalid=True)
    trust = replace(
        trust,
        bundle=trust.bundle + prepared["certificate"],
        succession=trust.succession + prepared["endorsed"],
    )
    change = state.change({records.TRUST: trust, records.ROTATION: rotation})
    if began := await records.commit(member.store, change):
        log.info("rotating the cluster's CA to %s", rotation.ca)
    return began


def has_own_ca(member: Member) -> bool:
    """Return whether the owner's CA has signed the cluster's. Raises OSError.

    In that case, a member's CA file has the chain to the owner's CA after the cluster's
    certificate.
    """
    return len(token.fingerprints(member.identity.paths.authority.read_text())) > 1


async def live_machines(member: Member) -> list[str]:
    """Return the IDs of the machines that are up. Raises StoreError."""
    items, _ = await member.store.read("machines/")
    return [item.key.removeprefix("machines/") for item in items]


async def start(member: Member, request: Request) -> HttpResponse:
    """Start a rotation of the cluster's CA."""
    fields = request.json()
    given_ca = str(fields.get("authority", ""))
    if has_own_ca(member) and not (given_ca or fields.get("selfSigned")):
        hint = "pass --ca-cert and --ca-key to have it sign the new one too, or pass --self-signed"
        raise RequestError(400, "the cluster's CA is signed by your own CA", hint)
    async for state in member.attempts():
        require_none(state)
        await _require_all_members_up(member, state)
        try:
            if await begin(member, state, given_ca):
                break
        except SigningError as error:
            raise RequestError(400 if error.invalid else 503, error.message) from error
    return reply({"revokedTokens": sorted(state.tokens)}, 202)


async def _require_all_members_up(member: Member, state: State) -> None:
    etcd_addresses = await etcd_members.addresses(member.etcd)
    live = await live_machines(member)
    up = {machine.etcd_id for key, machine in state.machines.items() if key in live}
    if down := [address for etcd_id, address in etcd_addresses.items() if etcd_id not in up]:
        hint = "a rotation needs every member: start it, or evict it"
        raise RequestError(409, f"the member {down[0]} is down", hint)


async def progress(member: Member, _request: Request) -> HttpResponse:
    """Show the cluster's CA and the progress of a rotation."""
    state = await records.read(member.store)
    etcd_addresses = await etcd_members.addresses(member.etcd)
    live = await live_machines(member)
    if state.rotation:
        phase = "reissuing" if state.trust.issuer == state.rotation.ca else "distributing"
    else:
        phase = "starting" if is_due(state) else "idle"
    return reply(
        {
            "phase": phase,
            "issuer": state.trust.issuer,
            "cluster": member.identity.name,
            "laggingMembers": lagging_members(state, etcd_addresses),
            "laggingWorkers": lagging_workers(state, live),
        }
    )
