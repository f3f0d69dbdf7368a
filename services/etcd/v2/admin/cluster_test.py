"""Members and statistics in a cluster of three."""

from __future__ import annotations

import asyncio
import json

from services.etcd.ports.v2_stats import RaftStats
from services.etcd.server.testkit import in_group, until
from services.etcd.v2.router import V2Api
from services.lib.transport.http import Body, HttpRequest, call_handler
from services.lib.transport.peer import Peer
from tests.harness.ports import reserve_one


def client(node):
    api = V2Api(node, RaftStats(node))

    async def ask(method, path, **document):
        body = Body(1 << 20, asyncio.Future, lambda size: None)
        body.feed(json.dumps(document).encode(), True)
        headers = (("content-type", "application/json"),)
        request = HttpRequest(method, "/v2/" + path, headers, body, Peer("127.0.0.1:1"), "1.1")
        response = await call_handler(api.handle, request)
        assert isinstance(response.body, bytes)
        return response.status, json.loads(response.body or b"null")

    return ask


def test_members_and_statistics(tmp_path):
    async def test(group):
        leader, follower = client(group.leader), client(group.follower[1])
        leader_id, follower_id = f"{group.leader.member_id:x}", f"{group.follower[1].member_id:x}"
        assert (await follower("GET", "members/leader"))[1]["id"] == leader_id
        assert await follower("GET", "stats/leader") == (403, {"message": "not current leader"})

        for number in range(5):
            assert (await follower("PUT", f"auth/roles/r{number}", role=f"r{number}"))[0] == 201
        _, own = await follower("GET", "stats/self")
        assert (own["state"], own["leaderInfo"]["leader"]) == ("StateFollower", leader_id)
        assert own["recvAppendRequestCnt"] >= 5 and own["recvBandwidthRate"] > own["recvPkgRate"]
        _, own = await leader("GET", "stats/self")
        assert own["state"] == "StateLeader" and own["sendAppendRequestCnt"] >= 10
        figures = (await leader("GET", "stats/leader"))[1]["followers"][follower_id]
        assert figures["counts"]["success"] >= 5 and figures["latency"]["minimum"] > 0

        first, second = ([f"http://127.0.0.1:{reserve_one()}"] for _ in range(2))
        status, added = await follower("POST", "members", peerURLs=first)
        assert status == 201
        assert added == {"id": added["id"], "name": "", "peerURLs": first, "clientURLs": []}
        path = f"members/{added['id']}"
        assert await leader("PUT", path, peerURLs=second) == (204, None)
        assert {**added, "peerURLs": second} in (await leader("GET", "members"))[1]["members"]
        assert (await leader("PUT", f"members/{follower_id}", peerURLs=second))[0] == 409
        assert await leader("DELETE", path) == (204, None)
        gone = {"message": f"Member permanently removed: {added['id']}"}
        assert await follower("DELETE", path) == (410, gone)
        assert len((await leader("GET", "stats/leader"))[1]["followers"]) == 2

        name, survivor = group.follower
        for other in [each for each in group.nodes if each != name]:
            await group.nodes.pop(other).stop()
        await until(lambda: not survivor.replica.leader)
        assert await follower("GET", "members/leader") == (503, {"message": "During election"})
        assert len((await follower("GET", "members"))[1]["members"]) == 3

    in_group(tmp_path, test, {"strict-reconfig-check": "false"})
