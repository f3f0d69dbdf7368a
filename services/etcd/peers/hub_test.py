"""Raft messages between two hubs, of which only one can dial the other."""

from __future__ import annotations

import asyncio

from services.etcd.peers.hub import Hooks, Hub, TlsContexts
from services.etcd.raft.model import Message, MessageType
from services.etcd.storage.files import PosixFiles


def test_a_member_that_cannot_be_dialed_is_reached_over_its_own_connection(tmp_path):
    async def body():
        received = asyncio.Queue()

        def hub(member):
            hooks = Hooks(received.put_nowait, bool, max, asyncio.sleep, lambda _: False, bool)
            return Hub(1, member, PosixFiles(tmp_path), TlsContexts(), hooks)

        leader, follower = hub(1), hub(2)
        leader.set_members({2: (f"unix://{tmp_path}/absent:1",)})
        follower.set_members({1: (await leader.listen("http://127.0.0.1:0"),)})
        try:
            async with asyncio.timeout(120):
                while received.empty():
                    leader.send([Message(MessageType.HEARTBEAT, to=2, sender=1, term=7)])
                    await asyncio.sleep(0.01)
            assert received.get_nowait()[0].term == 7
        finally:
            await asyncio.gather(leader.stop(), follower.stop())

    asyncio.run(body())
