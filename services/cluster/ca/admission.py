"""The routes that need no certificate: machines join, and machines and people renew.

A machine joins with a token, and sends its public key and its `proof`, a secret that it derives
from its private key. The cluster stores the public key and the proof's hash in an `Enrollment`.
From then on, the proof alone gets a new certificate for that key, even if the last one has expired.

A join also depends on these keys in etcd:

    machines/ID           the machine's registration in fleet, which exists while it is up
    changed/ID            its overrides: the metadata that its token or an administrator has set
    cluster/bound-groups  if it exists, a worker gets the configs of a group of machines only by its
                          overrides, and not by the metadata that it reports about itself

A stranger's request costs a hash comparison and, at a limited rate, one read from etcd. Nothing is
signed or written before the secret has been checked.
"""

from __future__ import annotations

import asyncio
import logging
import re
import time
from collections.abc import Mapping, Set
from contextlib import suppress
from dataclasses import replace

from services.cluster.ca import records, token
from services.cluster.ca.bootstrap import NETWORK_CONFIG
from services.cluster.ca.directory import RateLimit
from services.cluster.ca.joining import NOT_ENROLLED, REVOKED
from services.cluster.ca.member import Member
from services.cluster.ca.records import MEMBER, WORKER, Enrollment, JoinToken, State, Trust
from services.fleet.api.routes import Json, Request, RequestError, reply
from services.fleet.registry import Change, changes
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
"""With a machine ID, the keys of the group config that the machine is to run, and of its status."""
_NEW_TOKEN = "create another with `fleetctl token create`"


class Admissions:
    """The handlers. They raise RequestError or StoreError."""

    def __init__(self, member: Member) -> None:
        self._member = member
        self._directory = member.directory
        self._logged_refusals = RateLimit(per_second=0.2, burst=10)
        self._committing = asyncio.Lock()
        """Machines that share a token take turns, because each changes the token's record."""

    async def hello(self, _request: Request) -> HttpResponse:
        """Tell anybody the cluster's CAs and the time.

        `succession` has each later CA signed by the one before it, so that a client which has
        missed a rotation can verify the current CA.
        """
        trust = self._directory.state.trust
        if not trust.bundle:
            raise RequestError(503, "the cluster is starting")
        public = {"bundle": trust.bundle, "succession": trust.succession}
        return reply({"trust": public, "time": time.time()})

    async def join(self, request: Request) -> HttpResponse:
        """Enroll a machine that has a join token, and issue its certificate."""
        fields = request.json()
        try:
            return await self._join(fields, request.caller.address)
        except RequestError as error:
            if self._logged_refusals.allow():
                log.warning("refused a join from %s: %s", request.caller.address, error.message)
            raise

    async def _join(self, fields: Json, address: str) -> HttpResponse:
        """Check the token, sign a worker's certificate, and store its enrollment."""
        token_id, secret, machine_id, public_key, proof = (
            _field(fields, name) for name in ("token", "secret", "machineID", "publicKey", "proof")
        )
        member = self._member
        name = MACHINE_PREFIX + machine_id
        keys = (
            records.MACHINES + machine_id,
            records.TOKENS + token_id,
            f"machines/{machine_id}",
            f"changed/{machine_id}",
            *_CLUSTER_KEYS,
        )
        cached = self._directory.state
        # Credentials that this member has not cached may be new, so etcd is asked. But they may
        # also be guesses, so such reads have a rate limit, beyond which this raises.
        if not (_token(cached, token_id, secret) or _enrollment(cached, name, proof)):
            self._directory.limit_lookups()
        state = await records.read(member.store, *keys)
        existing = _enrollment(state, name, proof)
        if existing and existing.token == token_id and not existing.revoked:
            # The machine has joined with this token and key before, and has missed the response.
            return await self._renew(name, proof, address)
        check_join(state, machine_id, token_id, secret, proof, time.time(), address)

        applicant = Enrollment(
            WORKER,
            public_key,
            token.hash_secret(proof),
            token=token_id,
            hostname=drop_unprintable(str(fields.get("hostname", ""))[:253]),
            address=address,
        )
        issued, applicant = await member.issue(name, applicant, self._machine_lifetime)
        async with self._committing:
            async for state in member.attempts(*keys):  # Each attempt reads the keys again.
                join_token = check_join(
                    state, machine_id, token_id, secret, proof, time.time(), address
                )
                enrollment = replace(applicant, metadata=join_token.metadata)
                change, lost_metadata = _plan_join(state, machine_id, enrollment, join_token)
                if await records.commit(member.store, change):
                    break
        await member.update_etcd_user(name)
        if lost_metadata:
            message = (
                "machine %s has a new key, so `fleetctl metadata set` must set these again: %s"
            )
            log.warning(message, machine_id, ", ".join(lost_metadata))
        log.info("machine %s (%s) has joined with the token %s", machine_id, address, token_id)
        return await self._answer(issued, state.trust, enrollment)

    async def renew(self, request: Request) -> HttpResponse:
        """Confirm that a certificate's holder is still enrolled, and with `issue`, renew it."""
        fields = request.json()
        name = _field(fields, "name")
        proof = _field(fields, "proof")
        if not _enrollment(self._directory.state, name, proof):
            self._directory.limit_lookups()
        issue = fields.get("issue") is True
        return await self._renew(name, proof, request.caller.address, issue=issue)

    async def _renew(self, name: str, proof: str, address: str, issue: bool = True) -> HttpResponse:
        """Sign and record a new certificate. Without `issue`, only check the client's access."""
        member = self._member
        key = records.enrollment_key(name)
        # `key` is empty for a name that no enrollment can have. `check_renewal` then refuses it.
        async for state in member.attempts(key or records.TRUST, records.TRUST):
            now = time.time()
            issued = ""
            enrollment = check_renewal(state, name, proof, now)
            if not issue:
                break
            if enrollment.role == MEMBER:
                raise RequestError(400, "a member issues its own certificates")
            if enrollment.role == WORKER:
                enrollment = replace(enrollment, address=address)
                lifetime = self._machine_lifetime
            else:
                lifetime = user_lifetime(enrollment, now)
            issued, enrollment = await member.issue(name, enrollment, lifetime)
            if await records.commit(member.store, state.change({key: enrollment})):
                break
        await member.update_etcd_user(name)
        return await self._answer(issued, state.trust, enrollment)

    @property
    def _machine_lifetime(self) -> float:
        return self._member.identity.certificate_lifetime

    async def _answer(self, issued: str, trust: Trust, enrollment: Enrollment) -> HttpResponse:
        settings = {
            "name": self._member.identity.name,
            "certificate_lifetime": self._machine_lifetime,
            "metadata": enrollment.metadata,
            "network": await has_network(self._member),
        }
        fields = {"certificate": issued, "trust": trust.to_json(), "settings": settings}
        return reply(fields | {"time": time.time()})


async def has_network(member: Member) -> bool:
    """Return whether the cluster has a container network. Raises StoreError."""
    return bool(await GatewayStore(member.etcd, "").get([NETWORK_CONFIG]))


def user_lifetime(enrollment: Enrollment, now: float) -> float:
    """Return the lifetime of a person's next certificate.

    It ends no later than the person's access does, at `until`. An `until` of 0 means never.
    """
    access_left_s = enrollment.until - now if enrollment.until else float("inf")
    return min(records.USER_LIFETIME_S, access_left_s)


def check_join(
    state: State, machine_id: str, token_id: str, secret: str, proof: str, now: float, address: str
) -> JoinToken:
    """Return the token if it admits the machine. Raises RequestError.

    The token must be valid. No token is valid while the CA is being rotated, because a rotation
    revokes all tokens. If the cluster knows the machine's ID already, more rules apply:

    - An evicted machine needs a token that was created after the eviction, and the eviction must
      have finished: the machine's data in etcd is removed (`cleared`). An evicted member also had
      the CA's private key, so the cluster must have stopped trusting that CA.
    - Nobody may join with the ID of a member.
    - A machine with a new key, as after a factory reset, may take over a worker's ID once that
      worker is no longer registered.
    - After the cluster was restored from a backup, a worker that has not come back yet may be
      registered by a placeholder. A machine with a new key may then take over the ID, but only from
      the worker's earlier `address`.
    """
    join_token = _token(state, token_id, secret)
    previous = state.machines.get(machine_id)
    if not state.trust.bundle:
        raise RequestError(503, "the cluster is starting")
    if join_token is None or state.rotation:
        raise RequestError(
            NOT_ENROLLED, "the join token is unknown or has been revoked", _NEW_TOKEN
        )
    if problem := join_token.problem(now):
        verb = "has" if problem == "expired" else "is"
        raise RequestError(NOT_ENROLLED, f"the join token {verb} {problem}", _NEW_TOKEN)
    if previous is None:
        return join_token
    if previous.revoked:
        _check_readmission(state, previous, join_token)
    elif previous.role == MEMBER:
        hint = "give this machine its own /etc/machine-id, or evict that member"
        raise RequestError(NOT_ENROLLED, "this machine's ID belongs to a member", hint)
    elif state.has(f"machines/{machine_id}") and not token.matches(proof, previous.proof):
        _check_takeover(state, machine_id, previous, address)
    return join_token


def _check_readmission(state: State, previous: Enrollment, join_token: JoinToken) -> None:
    if join_token.created <= previous.revoked:
        hint = "only a token that was created after the eviction admits it again"
        raise RequestError(REVOKED, "this machine has been evicted", hint)
    has_trusted_ca_key = previous.role == MEMBER and previous.issuer in state.trust.cas
    if not previous.cleared or has_trusted_ca_key:
        raise RequestError(409, "the eviction of this machine has not finished", "try again")


def _check_takeover(state: State, machine_id: str, previous: Enrollment, address: str) -> None:
    if not _is_awaited(state.others.get(f"machines/{machine_id}", b"")):
        hint = "after a reset, this ends within a minute; a clone needs its own /etc/machine-id"
        raise RequestError(409, "a running machine has this machine's ID", hint)
    if address != previous.address:
        message = f"since a restore, the cluster waits for this machine's ID at {previous.address}"
        hint = f"run `fleetctl evict --keep-token {machine_id[:8]}`, and use a new token"
        raise RequestError(409, message, hint)


def _plan_join(
    state: State, machine_id: str, enrollment: Enrollment, join_token: JoinToken
) -> tuple[Change, list[str]]:
    """Return a join's transaction, and the keys of an administrator's metadata that it drops.

    The transaction stores the enrollment and counts a use of the token. In the machine's overrides,
    the metadata of this token replaces that of the token with which the machine joined before.

    Metadata that an administrator has set normally stays. But anybody with a token can join under
    the ID of a worker that is down, with a new key. With `cluster/bound-groups`, that machine would
    inherit the worker's groups and their secrets. So if the key is new and `cluster/bound-groups`
    exists, all overridden metadata and the worker's group config are dropped. For example, the
    worker loses the `role=db` that an administrator has set, and `role` is among the returned keys.
    """
    overrides_key = f"changed/{machine_id}"
    values = {
        records.MACHINES + machine_id: enrollment,
        records.TOKENS + enrollment.token: replace(join_token, used=join_token.used + 1),
    }
    # The transaction also fails if one of these three keys has changed since `state` was read.
    change = state.change(values, f"machines/{machine_id}", overrides_key, records.ROTATION)
    overrides = state.others.get(overrides_key)
    previous = state.machines.get(machine_id)
    from_previous_token = set(previous.metadata if previous else ())
    dropped_keys = from_previous_token
    has_new_key = previous is not None and previous.proof != enrollment.proof
    if has_new_key and state.has(records.BOUND_GROUPS):
        dropped_keys = set(changes.load(overrides).get("metadata", {}) if overrides else ())
        configs = (prefix + machine_id for prefix in _CONFIG_KEYS)
        change = replace(change, deletes=(*change.deletes, *configs))
    if join_token.metadata or dropped_keys:
        value = _edit_overrides(overrides, drop=dropped_keys, add=join_token.metadata)
        change = replace(change, puts=(*change.puts, (overrides_key, value)))
    return change, sorted(dropped_keys - from_previous_token - set(join_token.metadata))


def _is_awaited(registration: bytes) -> bool:
    """Return whether a registration is only a placeholder that a restore keeps for a worker."""
    with suppress(ValueError):
        return changes.load(registration).get(records.AWAITED) is True
    return False


def check_renewal(state: State, name: str, proof: str, now: float) -> Enrollment:
    """Return the enrollment of a client that may have a new certificate. Raises RequestError."""
    enrollment = _enrollment(state, name, proof)
    is_machine = name.startswith(MACHINE_PREFIX)
    if not state.trust.bundle:
        raise RequestError(503, "the cluster is starting")
    if is_machine:
        hint = "join again with a new token and `fleetctl join`"
    else:
        hint = "get new credentials with `sudo fleetctl user add NAME` on a member"
    if enrollment is None:
        raise RequestError(NOT_ENROLLED, f"the cluster does not know this key of {name}", hint)
    if enrollment.revoked:
        if enrollment.role == MEMBER:
            hint = "to use it again, reinstall it with a new machine ID and a current config"
        message = "this machine has been evicted" if is_machine else f"{name} has been revoked"
        raise RequestError(REVOKED, message, hint)
    if not is_machine and enrollment.expires <= now:
        raise RequestError(NOT_ENROLLED, f"the certificate of {name} has expired", hint)
    return enrollment


def _token(state: State, token_id: str, secret: str) -> JoinToken | None:
    """Return the token with this ID, if the secret is right."""
    join_token = state.tokens.get(token_id)
    expected_hash = join_token.hash if join_token else ""
    return join_token if token.matches(secret, expected_hash) else None


def _enrollment(state: State, name: str, proof: str) -> Enrollment | None:
    """Return the enrollment for a common name, if the proof is right."""
    enrollment = state.enrollment(name)
    expected_hash = enrollment.proof if enrollment else ""
    return enrollment if token.matches(proof, expected_hash) else None


def _edit_overrides(stored: bytes | None, *, drop: Set[str], add: Mapping[str, str]) -> bytes:
    """Return a machine's stored overrides, with some metadata keys dropped and others added."""
    fields = changes.load(stored) if stored else {}
    kept = {key: value for key, value in fields.get("metadata", {}).items() if key not in drop}
    return changes.dump(fields | {"metadata": {**kept, **add}})


def _field(fields: Json, name: str) -> str:
    value = fields.get(name)
    if not (isinstance(value, str) and re.fullmatch(_FIELDS[name], value, re.ASCII)):
        raise RequestError(400, f"the field {name} is missing or invalid")
    return value
