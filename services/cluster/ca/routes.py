"""The table of the routes that members serve, and the smaller handlers."""

from __future__ import annotations

import time
from functools import partial

from services.cluster.ca import (
    admission,
    etcd_members,
    eviction,
    grants,
    member_health,
    records,
    roles,
    rotation,
    seed,
    tokens,
    users,
    wire,
)
from services.cluster.ca.member import Member
from services.cluster.ca.records import MEMBER, State, Status
from services.fleet.api.access import Role
from services.fleet.api.routes import Json, Request, Route, no_content, reply
from services.fleet.model import FleetMachine
from services.fleet.registry import Registry
from services.lib.text.controls import drop_unprintable
from services.lib.transport.http import HttpResponse

_OVERDUE = 0.25
"""The renewal of a running machine is overdue if less than this share of the lifetime is left."""
_MAX_ERROR = 300


def create(member: Member) -> list[Route]:
    admissions = admission.Admissions(member)
    table = (
        ("GET", "machines", Role.VIEWER, _list_machines),
        ("POST", "machines/*/evict", Role.ADMIN, eviction.evict),
        ("POST", "machines/*/role", Role.ADMIN, roles.order),
        ("GET", "machines/*/role", Role.ADMIN, roles.progress),
        ("DELETE", "machines/*/role", Role.ADMIN, roles.withdraw),
        ("GET", "ca", Role.VIEWER, rotation.progress),
        ("POST", "ca/rotate", Role.ADMIN, rotation.start),
        ("POST", "member-seed", Role.ADMIN, _member_seed),
        ("GET", "tokens", Role.ADMIN, tokens.list_all),
        ("POST", "tokens", Role.ADMIN, tokens.create),
        ("DELETE", "tokens/*", Role.ADMIN, tokens.revoke),
        ("GET", "users", Role.ADMIN, users.list_all),
        ("PUT", "users/*", Role.ADMIN, users.add),
        ("DELETE", "users/*", Role.ADMIN, users.revoke),
        ("GET", "grants", Role.VIEWER, _list_grants),
        ("PUT", "grants/*", Role.ADMIN, _add_grant),
        ("DELETE", "grants/*", Role.ADMIN, _revoke_grant),
    )
    # `machines=True` admits every machine of the cluster too, besides the callers with the role.
    accept_role = partial(roles.accept, member)
    leave = partial(roles.leave, member)
    return [
        Route("POST", "cluster/hello", Role.NONE, admissions.hello),
        Route("POST", "cluster/join", Role.NONE, admissions.join),
        Route("POST", "cluster/renew", Role.NONE, admissions.renew),
        Route("POST", "cluster/machines/*/role/accept", Role.ADMIN, accept_role, machines=True),
        Route("POST", "cluster/machines/*/leave", Role.ADMIN, leave, machines=True),
        *(
            Route(method, f"cluster/{path}", role, partial(call, member))
            for method, path, role, call in table
        ),
    ]


async def _list_machines(member: Member, _request: Request) -> HttpResponse:
    """List every enrolled machine with the state of its certificate.

    A member may be missing from etcd's member list without having been evicted. Its state is then
    `replaced` if another member of etcd has its address, and otherwise `removed`.
    """
    state = await records.read(member.store)
    etcd_addresses = await etcd_members.addresses(member.etcd)
    live = {machine.id: machine for machine in await Registry(member.store).machines()}
    rows = []
    for machine_id, enrollment in sorted(state.machines.items()):
        removed = enrollment.role == MEMBER and enrollment.etcd_id not in etcd_addresses
        row = _describe(state, machine_id, live.get(machine_id), member)
        if removed and not enrollment.revoked:
            condition = "replaced" if enrollment.address in etcd_addresses.values() else "removed"
            row |= {"state": condition, "problem": ""}
        rows.append(row)
    rows = await member_health.amend(rows, state, member.etcd)
    return reply({"machines": rows, "servedBy": member.machine_id, "members": state.trust.members})


def _describe(state: State, machine_id: str, live: FleetMachine | None, member: Member) -> Json:
    """Return a machine's row. `live` is its registration in fleet, or None if it is down."""
    enrollment = state.machines[machine_id]
    # If the machine has not reported a status yet, use the last certificate that it was issued.
    status = state.statuses.get(machine_id) or Status(enrollment.expires, enrollment.issuer)
    problem = ""
    if enrollment.revoked:
        # `cleared` means that all of the machine's data in etcd has been removed.
        condition = "evicted" if enrollment.cleared else "evicting"
        status = Status()
    else:
        condition = "up" if live else "down"
        problem = _certificate_problem(status, state, member, is_up=bool(live))
    return {
        "id": machine_id,
        # A member's enrollment has the address of its etcd. A worker's has only the address from
        # which it last joined or renewed, so the one that it reports now is preferred.
        "address": live.address if live and enrollment.role != MEMBER else enrollment.address,
        "hostname": (live.hostname if live else "") or enrollment.hostname,
        "role": enrollment.role,
        "state": condition,
        "expires": wire.timestamp(status.expires),
        "problem": problem,
        "token": enrollment.token or None,
    }


def _certificate_problem(status: Status, state: State, member: Member, *, is_up: bool) -> str:
    seconds_left = status.expires - time.time()
    overdue_below_s = member.identity.certificate_lifetime * _OVERDUE
    if status.error:
        return drop_unprintable(status.error[:_MAX_ERROR])
    if status.expires and seconds_left <= 0:
        return "the certificate has expired"
    if status.issuer and status.issuer != state.trust.issuer:
        return "the certificate is from an earlier CA"
    if is_up and status.expires and seconds_left < overdue_below_s:
        return "the renewal is overdue"
    return ""


async def _member_seed(member: Member, request: Request) -> HttpResponse:
    """Return the file, with the CA's key, that makes a machine a member."""
    request.require_json()
    state = await records.read(member.store)
    rotation.require_none(state)
    member_seed = seed.of_running(member.identity, state.trust)
    return reply({"seed": member_seed.encode(), "network": await admission.has_network(member)})


async def _list_grants(member: Member, _request: Request) -> HttpResponse:
    """List the key prefixes in etcd that are granted to workers."""
    granted = await grants.listed(member.auth)
    rows = [{"prefix": prefix, "readOnly": read_only} for prefix, read_only in granted.items()]
    return reply({"grants": rows})


async def _add_grant(member: Member, request: Request) -> HttpResponse:
    """Grant workers access to a key prefix in etcd, optionally read-only."""
    read_only = request.json().get("readOnly") is True
    grants.check(request.name, member.prefix, read_only)
    grants.check_overlaps(request.name, read_only, await grants.listed(member.auth))
    await grants.add(member.auth, request.name, read_only)
    return no_content()


async def _revoke_grant(member: Member, request: Request) -> HttpResponse:
    """Revoke the workers' access to a key prefix in etcd."""
    await grants.revoke(member.auth, request.name)
    return no_content()
