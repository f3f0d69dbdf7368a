"""The routes that need no certificate: machines join, and machines and people renew.

A stranger's request costs a hash comparison and, at a limited rate, one read from etcd. Nothing is
signed or written before the secret has been checked.
"""

from __future__ import annotations

import asyncio
import logging
import re
import time
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace

from services.fleet.api.routes import Json, Request, RequestError, reply
from services.fleet.cluster.ca import records, token
from services.fleet.cluster.ca.bootstrap import NETWORK_CONFIG
from services.fleet.cluster.ca.directory import RateLimit
from services.fleet.cluster.ca.joining import NOT_ENROLLED, REVOKED
from services.fleet.cluster.ca.member import Member
from services.fleet.cluster.ca.records import MEMBER, WORKER, Enrollment, JoinToken, State, Trust
from services.fleet.registry import changes
from services.fleet.registry.gateway import GatewayStore
from services.lib.machine.identity import MACHINE_PREFIX
from services.lib.text.controls import drop_unprintable
from services.lib.transport.http import HttpResponse

log = logging.getLogger("strake.fleet.authority")

_FIELDS = {
    "token": r"[0-9a-f]{12}",
    "secret": r"[0-9a-f]{32}",
    "machineID": r"[0-9a-f]{32}",
    "publicKey": r"[\x20-\x7e\r\n]{1,4096}",
    "proof": r"[0-9a-f]{64}",
    "name": r"[\w:.@-]{1,64}",
}
_CLUSTER_KEYS = (records.ROTATION, records.TRUST, records.BOUND_GROUPS)
_CONFIG_KEYS = ("config/target/", "config/status/")
_NEW_TOKEN = "create another with `fleetctl token create`"


class Admissions:
    """The handlers. They raise RequestError or StoreError."""

    def __init__(self, member: Member) -> None:
        self._member, self._directory = member, member.directory
        self._logged_refusals = RateLimit(0.2, 10)
        self._committing = asyncio.Lock()
        """Machines that share a token take turns, because each changes the token's record."""

    async def hello(self, _request: Request) -> HttpResponse:
        """Tell anybody the cluster's CAs and the time."""
        trust = self._directory.state.trust
        if not trust.bundle:
            raise RequestError(503, "the cluster is starting")
        public = {"bundle": trust.bundle, "succession": trust.succession}
        return reply({"trust": public, "time": time.time()})

    async def join(self, request: Request) -> HttpResponse:
        fields = request.json()
        try:
            return await self._join(fields, request.caller.address)
        except RequestError as error:
            if self._logged_refusals.allow():
                log.warning("refused a join from %s: %s", request.caller.address, error.message)
            raise

    async def _join(self, fields: Json, address: str) -> HttpResponse:
        token_id, secret, machine_id, public_key, proof = (
            _field(fields, each) for each in ("token", "secret", "machineID", "publicKey", "proof")
        )
        member, name = self._member, MACHINE_PREFIX + machine_id
        key, token_key = records.MACHINES + machine_id, records.TOKENS + token_id
        live, overrides = f"machines/{machine_id}", f"changed/{machine_id}"
        keys = (key, token_key, live, overrides, *_CLUSTER_KEYS)
        known = self._directory.state
        if not (_token(known, token_id, secret) or _holder(known, name, proof)):
            self._directory.limit_lookups()
        state = await records.read(member.store, *keys)
        if (old := _holder(state, name, proof)) and old.token == token_id and not old.revoked:
            return await self._renew(name, proof, address)  # The first answer was lost.
        check_join(state, machine_id, token_id, secret, proof, time.time(), address)
        hostname = drop_unprintable(str(fields.get("hostname", ""))[:253])
        new = Enrollment(WORKER, public_key, token.hash_secret(proof), token=token_id)
        new = replace(new, hostname=hostname, address=address)
        issued, new = await member.issue(name, new, member.identity.certificate_lifetime)
        async with self._committing:
            async for state in member.attempts(*keys):
                used = check_join(state, machine_id, token_id, secret, proof, time.time(), address)
                new, old = replace(new, metadata=used.metadata), state.enrollment(name)
                values = {key: new, token_key: replace(used, used=used.used + 1)}
                change = state.change(values, live, overrides, records.ROTATION)
                stored = state.others.get(overrides)
                earlier = old.metadata if old else {}
                if old and old.proof != new.proof and state.has(records.BOUND_GROUPS):
                    # Anybody with a token can take an ID, so its groups do not come with it.
                    earlier = changes.load(stored).get("metadata", {}) if stored else {}
                    configs = (prefix + machine_id for prefix in _CONFIG_KEYS)
                    change = replace(change, deletes=(*change.deletes, *configs))
                if used.metadata or earlier:
                    value = _overrides(stored, earlier, used.metadata)
                    change = replace(change, puts=(*change.puts, (overrides, value)))
                if await records.commit(member.store, change):
                    break
        await member.update_etcd_user(name)
        if old and (lost := earlier.keys() - used.metadata.keys() - old.metadata.keys()):
            message = (
                "machine %s has a new key, so `fleetctl metadata set` must set these again: %s"
            )
            log.warning(message, machine_id, ", ".join(sorted(lost)))
        log.info("machine %s (%s) has joined with the token %s", machine_id, address, token_id)
        return await self._answer(issued, state.trust, new)

    async def renew(self, request: Request) -> HttpResponse:
        fields = request.json()
        name, proof = _field(fields, "name"), _field(fields, "proof")
        if not _holder(self._directory.state, name, proof):
            self._directory.limit_lookups()
        return await self._renew(name, proof, request.caller.address, fields.get("issue") is True)

    async def _renew(self, name: str, proof: str, address: str, issue: bool = True) -> HttpResponse:
        member, key = self._member, records.enrollment_key(name)
        async for state in member.attempts(key or records.TRUST, records.TRUST):
            now, issued = time.time(), ""
            holder = check_renewal(state, name, proof, now)
            if not issue:
                break
            if holder.role == MEMBER:
                raise RequestError(400, "a member issues its own certificates")
            if holder.role == WORKER:
                holder, lifetime = replace(holder, address=address), self._machine_lifetime
            else:
                lifetime = user_lifetime(holder, now)
            issued, holder = await member.issue(name, holder, lifetime)
            if await records.commit(member.store, state.change({key: holder})):
                break
        await member.update_etcd_user(name)
        return await self._answer(issued, state.trust, holder)

    @property
    def _machine_lifetime(self) -> float:
        return self._member.identity.certificate_lifetime

    async def _answer(self, issued: str, trust: Trust, holder: Enrollment) -> HttpResponse:
        settings = {
            "name": self._member.identity.name,
            "certificate_lifetime": self._machine_lifetime,
            "metadata": holder.metadata,
            "network": await has_network(self._member),
        }
        fields = {"certificate": issued, "trust": trust.to_json(), "settings": settings}
        return reply(fields | {"time": time.time()})


async def has_network(member: Member) -> bool:
    """Return whether the cluster has a container network. Raises StoreError."""
    return bool(await GatewayStore(member.etcd, "").get([NETWORK_CONFIG]))


def user_lifetime(holder: Enrollment, now: float) -> float:
    """Return the lifetime of a person's next certificate."""
    return min(records.USER_LIFETIME_S, holder.until - now if holder.until else float("inf"))


def check_join(
    state: State, machine_id: str, token_id: str, secret: str, proof: str, now: float, address: str
) -> JoinToken:
    """Return the token if it admits the machine. Raises RequestError."""
    found, old = _token(state, token_id, secret), state.machines.get(machine_id)
    if not state.trust.bundle:
        raise RequestError(503, "the cluster is starting")
    if found is None or state.rotation:
        raise RequestError(
            NOT_ENROLLED, "the join token is unknown or has been revoked", _NEW_TOKEN
        )
    if problem := found.problem(now):
        verb = "has" if problem == "expired" else "is"
        raise RequestError(NOT_ENROLLED, f"the join token {verb} {problem}", _NEW_TOKEN)
    if old is None:
        return found
    if old.revoked:
        if found.created <= old.revoked:
            hint = "only a token that was created after the eviction admits it again"
            raise RequestError(REVOKED, "this machine has been evicted", hint)
        if not old.cleared or (old.role == MEMBER and old.issuer in state.trust.cas):
            raise RequestError(409, "the eviction of this machine has not finished", "try again")
    elif old.role == MEMBER:
        hint = "give this machine its own /etc/machine-id, or evict that member"
        raise RequestError(NOT_ENROLLED, "this machine's ID belongs to a member", hint)
    elif state.has(f"machines/{machine_id}") and not token.matches(proof, old.proof):
        if not _is_awaited(state.others.get(f"machines/{machine_id}", b"")):
            hint = "after a reset, this ends within a minute; a clone needs its own /etc/machine-id"
            raise RequestError(409, "a running machine has this machine's ID", hint)
        if address != old.address:
            message = f"since a restore, the cluster waits for this machine's ID at {old.address}"
            hint = f"run `fleetctl evict --keep-token {machine_id[:8]}`, and use a new token"
            raise RequestError(409, message, hint)
    return found


def _is_awaited(registration: bytes) -> bool:
    with suppress(ValueError):
        return changes.load(registration).get(records.AWAITED) is True
    return False


def check_renewal(state: State, name: str, proof: str, now: float) -> Enrollment:
    """Return the enrollment of a client that may have a new certificate. Raises RequestError."""
    holder, is_machine = _holder(state, name, proof), name.startswith(MACHINE_PREFIX)
    if not state.trust.bundle:
        raise RequestError(503, "the cluster is starting")
    if is_machine:
        hint = "join again with a new token and `fleetctl join`"
    else:
        hint = "get new credentials with `sudo fleetctl user add NAME` on a member"
    if holder is None:
        raise RequestError(NOT_ENROLLED, f"the cluster does not know this key of {name}", hint)
    if holder.revoked:
        if holder.role == MEMBER:
            hint = "to use it again, reinstall it with a new machine ID and a current config"
        message = "this machine has been evicted" if is_machine else f"{name} has been revoked"
        raise RequestError(REVOKED, message, hint)
    if not is_machine and holder.expires <= now:
        raise RequestError(NOT_ENROLLED, f"the certificate of {name} has expired", hint)
    return holder


def _token(state: State, token_id: str, secret: str) -> JoinToken | None:
    found = state.tokens.get(token_id)
    return found if token.matches(secret, found.hash if found else "") else None


def _holder(state: State, name: str, proof: str) -> Enrollment | None:
    found = state.enrollment(name)
    return found if token.matches(proof, found.proof if found else "") else None


def _overrides(stored: bytes | None, old: Mapping[str, str], new: Mapping[str, str]) -> bytes:
    """Replace an earlier token's metadata in a machine's overrides, which it cannot write."""
    fields = changes.load(stored) if stored else {}
    kept = {key: value for key, value in fields.get("metadata", {}).items() if key not in old}
    return changes.dump(fields | {"metadata": {**kept, **new}})


def _field(fields: Json, name: str) -> str:
    value = fields.get(name)
    if not (isinstance(value, str) and re.fullmatch(_FIELDS[name], value, re.ASCII)):
        raise RequestError(400, f"the field {name} is missing or invalid")
    return value
