"""Ask an etcd cluster about the health of its members, and hand over the leadership."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Sequence
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from services.lib.errors import StrakeError
from services.update.locksmith.connection import Connection
from services.update.locksmith.discovery import EtcdSetup
from services.update.locksmith.errors import LockError
from services.update.locksmith.quorum import EtcdCluster, Member

if TYPE_CHECKING:
    from services.etcd.client import Client, results

_STATUS_TIMEOUT_S = 3.0
_CATCH_UP_S = 2.0
"""A member lags if it takes longer than this to apply what was committed when it was asked."""
_POLL_S = 0.2
_DISCARD_PORT = 9


def find_local(etcd: EtcdSetup, lock: Connection | None) -> tuple[Connection, EtcdCluster] | None:
    """Return the cluster of the member on this machine, or None if no member is running here.

    `lock` leads to the cluster that keeps the reboot lock, if that is an etcd cluster.

    Raises:
        LockError: a member may be running, but its cluster cannot be asked.
    """
    failure = None
    if etcd.member is not None and etcd.member_active:
        try:
            return etcd.member, survey(etcd.member)
        except LockError as error:
            failure = error
    # A member whose settings allow no access can still be asked with the lock's credentials.
    cluster = survey_by_address(lock) if lock is not None else None
    if lock is not None and cluster is not None and not cluster.local_member.is_down:
        return lock, cluster
    if failure is not None:
        raise failure
    return None


def survey(connection: Connection) -> EtcdCluster:
    """Return the cluster of the local member, which `connection` leads to. Raises LockError."""

    async def ask(etcd: Client) -> EtcdCluster:
        status = await etcd.maintenance.status()
        local = status.header.member_id
        if status.is_learner:  # A learner does not serve the member list.
            problem = _problem(status, status.raft_index)
            learner = Member(local, f"{local:x}", problem, is_learner=True)
            return EtcdCluster(local, status.leader, (learner,))
        members = await etcd.cluster.members(linearizable=False)
        if all(member.id != local for member in members):
            raise LockError("the local etcd member has been removed from its cluster")
        return await _probe_all(etcd, members, local, status.leader)

    return connection.run(ask)


def survey_by_address(connection: Connection) -> EtcdCluster | None:
    """Return the cluster if one member's peer address is this machine's. Raises LockError.

    This finds a member that does not run in `etcd.service`, for example one in a container.
    """

    async def ask(etcd: Client) -> EtcdCluster | None:
        members = await etcd.cluster.members()
        local = [member.id for member in members if any(map(_is_local, member.peer_urls))]
        if len(local) != 1:
            return None
        return await _probe_all(etcd, members, local[0], (await etcd.maintenance.status()).leader)

    return connection.run(ask)


def hand_over(connection: Connection, cluster: EtcdCluster, leaving: frozenset[int]) -> None:
    """If the local member leads, make a member that stays the leader. Raises LockError."""
    successors = cluster.staying(leaving)
    if cluster.leader == cluster.local and successors:
        url = cluster.local_member.url
        connection.run(lambda etcd: etcd.maintenance.move_leader(successors[0].id, url))
        print(f"etcd's leadership was transferred to {successors[0].name}", flush=True)


async def _probe_all(
    etcd: Client, members: Sequence[results.Member], local: int, leader: int
) -> EtcdCluster:
    responses = await asyncio.gather(
        *(_reach(etcd, member, member.id == local) for member in members)
    )
    committed = max((status.raft_index for _, status in responses if status), default=0)

    async def probe(member: results.Member, url: str, status: results.Status | None) -> Member:
        for _ in range(int(_CATCH_UP_S / _POLL_S)):
            if status is None or status.raft_applied_index >= committed:
                break
            await asyncio.sleep(_POLL_S)
            status = await _status(etcd, url, member.id)
        return _assess(member, url, status, committed)

    probes = (probe(member, *reached) for member, reached in zip(members, responses, strict=True))
    return EtcdCluster(local, leader, tuple(await asyncio.gather(*probes)))


def _assess(
    member: results.Member, url: str, status: results.Status | None, committed: int
) -> Member:
    if not member.name:
        problem = "was added but has not started"
    elif status is None:
        problem = f"is down (no response at {', '.join(member.client_urls)})"
    else:
        problem = _problem(status, committed)
    name = member.name or f"{member.id:x}"
    return Member(member.id, name, problem, member.is_learner, is_down=status is None, url=url)


async def _reach(
    etcd: Client, member: results.Member, is_local: bool
) -> tuple[str, results.Status | None]:
    """Return the first URL at which a member responds, and its status."""
    # The empty URL stands for the client's own endpoint.
    urls = ("", *member.client_urls) if is_local else member.client_urls
    for url in urls:
        if status := await _status(etcd, url, member.id):
            return url, status
    return "", None


async def _status(etcd: Client, url: str, member: int) -> results.Status | None:
    """Return a member's status, or None if nothing or another member responds at the URL."""
    try:
        status = await etcd.maintenance.status(url, timeout=_STATUS_TIMEOUT_S)
    except StrakeError:
        return None
    return status if status.header.member_id == member else None


def _problem(status: results.Status, committed: int) -> str:
    if not status.leader:
        return "has no leader"
    if status.errors:
        return f"reports {' '.join(status.errors[0].split())}"
    if status.raft_applied_index < committed:
        return f"is {committed - status.raft_applied_index} entries behind"
    return ""


def _is_local(url: str) -> bool:
    """Return whether a URL's host is this machine. Connecting a UDP socket sends nothing."""
    try:
        for family, kind, _, _, address in socket.getaddrinfo(
            urlsplit(url).hostname, _DISCARD_PORT, type=socket.SOCK_DGRAM
        ):
            with socket.socket(family, kind) as probe:
                probe.connect(address)
                source_address = probe.getsockname()[0]
                if source_address == address[0]:
                    return True
    except (OSError, ValueError):
        return False
    return False
