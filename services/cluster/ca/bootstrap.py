"""What each member does in etcd when fleetd starts. Any number of members may do it at once.

It runs with the member's `root` certificate, because the member's own etcd user may not exist yet.

The *seed* is the cluster's initial settings in a member's config. Its `Bootstrap` part has the
first join token, grants, container network and administrator. `Trust` is the record in etcd that
lists the cluster's CAs and members. An empty `Record` is a flag: only its key's existence counts.
"""

from __future__ import annotations

import logging
import socket
import time
from dataclasses import replace
from pathlib import Path

from services.cluster.ca import etcd_members, grants, permissions, proof, records, token
from services.cluster.ca.member import WORKER_ROLE, Member
from services.cluster.ca.records import MEMBER, WORKER, Enrollment, JoinToken, Record, Trust
from services.cluster.ca.seed import Bootstrap, load_bootstrap
from services.fleet.registry import Change, Guard, changes
from services.fleet.registry.gateway import GatewayStore
from services.lib.errors import StrakeError
from services.lib.machine.identity import ADMIN_NAME, MACHINE_PREFIX

log = logging.getLogger("strake.fleet.authority")

NETWORK_CONFIG = "/coreos.com/network/config"
SECURING = Path("/var/lib/fleet/closing/in-progress")
"""Exists while an open cluster is being secured. That procedure enables authentication itself."""


class BootstrapError(StrakeError):
    """This machine cannot register as a member."""


async def run(member: Member) -> None:
    """Create what is missing. Raises StrakeError or OSError."""
    await member.auth.ensure_root()
    if not SECURING.exists():
        await member.auth.enable()
    await member.auth.ensure_role(WORKER_ROLE, permissions.shared(member.prefix))
    await member.auth.ensure_role(grants.ROLE)
    await _store_trust(member)
    await _store_seed(member, load_bootstrap(member.identity.paths))
    await _register(member)


async def update_workers(member: Member) -> None:
    """Give the workers the permissions that this release has added. Raises StoreError."""
    state = await records.read(member.store)
    for machine_id, enrollment in state.machines.items():
        if enrollment.role == WORKER and not enrollment.revoked:
            await member.update_etcd_user(MACHINE_PREFIX + machine_id)


async def _store_trust(member: Member) -> None:
    """Store this member's CA in `Trust`, if `Trust` lists it neither as current nor as retired.

    That happens in a new etcd. It also happens after a restore from a backup that is older than the
    CA: the backup has CA 1, but the members have since rotated to CA 2. CA 2 then becomes the only
    trusted CA, and CA 1 is retired. Any rotation that was under way in the backup is dropped.
    """
    paths = member.identity.paths
    authority = token.fingerprints(paths.authority.read_text())
    fingerprint, certificate = next(iter(authority.items()))
    async for state in member.attempts(records.TRUST):
        stored = state.trust
        if fingerprint in (*stored.cas, *stored.retired):
            return
        members = tuple((await etcd_members.addresses(member.etcd)).values())
        trust = Trust(
            certificate, fingerprint, members, (*stored.retired, *stored.cas), stored.succession
        )
        change = state.change({records.TRUST: trust})
        if await records.commit(member.store, replace(change, deletes=(records.ROTATION,))):
            return


async def _store_seed(member: Member, seed: Bootstrap) -> None:
    """Store the seed's settings, but only once in the cluster's life.

    Otherwise a token that an administrator has revoked would come back whenever a member starts.
    """
    state = await records.read(member.store)
    if state.has(records.BOOTSTRAPPED) or seed == Bootstrap():
        return
    if seed.network is not None:
        put = (NETWORK_CONFIG, changes.dump(seed.network))
        absent = Guard(NETWORK_CONFIG, exists=False)
        await records.commit(GatewayStore(member.etcd, ""), Change(guards=(absent,), puts=(put,)))
    for prefix in seed.grants:
        await _grant(member, prefix)
    values: dict[str, Record] = {records.BOOTSTRAPPED: Record()}
    # A group config is for all machines with certain metadata, such as role=db. Once the key
    # BOUND_GROUPS exists, a worker gets that config only if its token or an administrator gave it
    # role=db. It is no longer enough that the worker reports role=db about itself.
    may_rely_on_reports = await _may_rely_on_reported_metadata(member)
    if seed.bound_groups and not may_rely_on_reports:
        values[records.BOUND_GROUPS] = Record()
    if seed.token_id:
        values[records.TOKENS + seed.token_id] = JoinToken(
            seed.token_hash, time.time(), seed.token_expires, seed.token_metadata
        )
    if seed.admin_proof:
        values[records.USERS + ADMIN_NAME] = Enrollment(
            "admin", seed.admin_public_key, seed.admin_proof, seed.admin_expires, state.trust.issuer
        )
    if await records.commit(member.store, state.change(values)):
        log.info("initialized the cluster %s", member.identity.name)


async def _grant(member: Member, prefix: str) -> None:
    """Let the applications on workers use the etcd keys below a prefix, if that is allowed."""
    try:
        grants.check(prefix, member.prefix)
    except grants.GrantError as error:
        log.warning("ignoring a grant of the seed: %s", error)
    else:
        await grants.add(member.auth, prefix)


async def _may_rely_on_reported_metadata(member: Member) -> bool:
    """Return whether workers may be in groups only by the metadata that they report themselves.

    That is so in a cluster that is being secured, and in one that has group configs already.
    """
    if SECURING.exists():
        return True
    groups, _revision = await member.store.read("config/groups/")
    return bool(groups)


async def _register(member: Member) -> None:
    """Store this machine's enrollment as a member, and make its etcd user root."""
    key = records.MACHINES + member.machine_id
    name = MACHINE_PREFIX + member.machine_id
    enrollment = Enrollment(
        MEMBER,
        proof=proof.digest(member.identity.paths.key.read_bytes()),
        hostname=socket.gethostname(),
        address=member.identity.address,
        etcd_id=await etcd_members.own_id(member.etcd),
    )
    async for state in member.attempts(key, records.TRUST):
        previous = state.enrollment(name)
        if previous and previous.has_valid_certificate(state.trust, time.time()):
            _check_id_is_free(previous, enrollment)
        if previous == enrollment:
            break
        if await records.commit(member.store, state.change({key: enrollment})):
            break
    await member.update_etcd_user(name)


def _check_id_is_free(previous: Enrollment, enrollment: Enrollment) -> None:
    """Raise BootstrapError if somebody else may have a valid certificate for this machine's ID.

    The etcd user of that ID is about to become root, and so would whoever has the certificate.
    `previous` is the ID's earlier enrollment, whose certificate is still valid. It is somebody
    else's if it was evicted, or if it is a worker's with a different key.
    """
    if previous.revoked or (previous.role == WORKER and previous.proof != enrollment.proof):
        article = "an evicted" if previous.revoked else "a"
        raise BootstrapError(
            f"this machine's ID belongs to {article} {previous.role} whose"
            " certificate is still valid: reinstall the machine with a new /etc/machine-id"
        )
