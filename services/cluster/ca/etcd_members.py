"""Reads etcd's member list, checks the members, and removes one.

Evictions and changes of a machine's role use this to protect the quorum, and a rotation of the CA
uses it to find the members that it must wait for.
"""

from __future__ import annotations

import asyncio
from urllib.parse import urlsplit

from services.etcd.client.gateway import GatewayClient
from services.etcd.client.json_api import Json


async def addresses(etcd: GatewayClient) -> dict[str, str]:
    """Return the address of each voting member by its ID, sorted by address. Raises StoreError."""
    found = {str(voter["ID"]): _address(voter) for voter in await _voters(etcd)}
    return dict(sorted(found.items(), key=lambda pair: pair[1]))


async def unresponsive(etcd: GatewayClient) -> dict[str, str]:
    """Like `addresses`, but only the members that do not respond now, or have no leader.

    Each member is asked directly, because etcd's own checks count a member as connected for a while
    after it has died. A member that only reports a full database (NOSPACE) can still vote, so it is
    not returned. Raises StoreError.
    """

    async def answers(member: Json) -> bool:
        for url in member.get("clientURLs", ()):
            problem = await etcd.health(url)
            if not problem or "NOSPACE" in problem:
                return True
        return False

    voters = await _voters(etcd)
    outcomes = zip(voters, await asyncio.gather(*map(answers, voters)), strict=True)
    return {str(voter["ID"]): _address(voter) for voter, is_up in outcomes if not is_up}


async def _voters(etcd: GatewayClient) -> list[Json]:
    members = (await etcd.call("cluster/member/list", {"linearizable": True})).get("members", ())
    return [member for member in members if not member.get("isLearner")]


def _address(member: Json) -> str:
    return urlsplit(member["peerURLs"][0]).hostname or ""


async def own_id(etcd: GatewayClient) -> str:
    """Return the ID of the member that the client talks to. Raises StoreError."""
    return str((await etcd.call("cluster/member/list", {}))["header"]["member_id"])


async def remove(etcd: GatewayClient, member_id: str) -> None:
    """Remove a member. etcd refuses if that would lose the quorum. Raises StoreError."""
    await etcd.call("cluster/member/remove", {"ID": member_id}, mutating=True)
