"""The health of an etcd cluster: its members, leader, alarms and latency."""

from __future__ import annotations

import asyncio
import time
from contextlib import suppress
from typing import Any

from services.etcd.client import AuthError, Client, EtcdError, Get
from services.etcd.client.results import Member

Json = dict[str, Any]

_TIMEOUT_S = 2.0


async def health(etcd: Client) -> Json:
    """Ask every member. This works without a quorum. Raises EtcdError if no member responds."""
    members = sorted(await etcd.cluster.members(linearizable=False), key=lambda each: each.name)
    quorum, alarms, rows = await asyncio.gather(
        _quorum(etcd), _alarms(etcd), asyncio.gather(*(_member(etcd, each) for each in members))
    )
    return {"members": rows, "quorum": quorum, "alarms": alarms}


async def _member(etcd: Client, member: Member) -> Json:
    row: Json = {
        "id": f"{member.id:x}",
        "name": member.name,
        "urls": member.client_urls,
        "learner": member.is_learner,
    }
    failure = "it has not started yet"
    for url in member.client_urls:
        try:
            await etcd.maintenance.status(url, timeout=_TIMEOUT_S)  # Connecting is not timed.
            started = time.monotonic()
            status = await etcd.maintenance.status(url, timeout=_TIMEOUT_S)
        except EtcdError as error:
            failure = error.message
            continue
        if status.header.member_id != member.id:  # Members may advertise a loopback address.
            failure = f"another member responds at {url}"
            continue
        return row | {
            "latency": time.monotonic() - started,
            "leader": status.leader == member.id,
            "version": status.version,
            "size": status.db_size,
            "term": status.raft_term,
            "index": status.raft_index,
            "problems": status.errors,
        }
    return row | {"error": failure}


async def _quorum(etcd: Client) -> Json:
    """Time a linearizable read. As in `etcdctl endpoint health`, a denial proves the quorum too."""
    started = time.monotonic()
    try:
        await etcd.kv.do(Get("health", count_only=True), timeout=_TIMEOUT_S)
    except AuthError:
        pass
    except EtcdError as error:
        return {"error": error.message}
    return {"latency": time.monotonic() - started}


async def _alarms(etcd: Client) -> list[Json] | None:
    """Return the alarms, or None if they cannot be read."""
    with suppress(EtcdError, TimeoutError):
        async with asyncio.timeout(_TIMEOUT_S):
            alarms = await etcd.maintenance.alarms()
        return [{"member": f"{each.member_id:x}", "type": each.type.name} for each in alarms]
    return None
