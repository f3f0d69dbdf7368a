from contextlib import closing

import pytest

from services.etcd.client.gateway import GatewayClient, GatewayConfig
from services.fleet.registry import Change, Guard, StoreError, testkit
from services.fleet.registry.fencing import FencedClient
from services.fleet.registry.gateway import GatewayStore
from services.lib.runtime import tasks


def test_a_replaced_leader_changes_nothing(tmp_path):
    async def scenario():
        async with testkit.node(tmp_path) as url:
            config = GatewayConfig((url,), request_timeout=30.0)
            leads = GatewayStore(GatewayClient(config)).compare(Guard("successor", exists=False))
            with closing(FencedClient(config, tuple, leads)) as etcd:
                store = GatewayStore(etcd)
                await etcd.call("auth/role/add", {"name": "worker"})
                assert all(await store.commit([Change(puts=(("successor", b"x"),))]))
                assert not any(await store.commit([Change(deletes=("successor",))]))
                assert await store.get(["successor"])
                with pytest.raises(StoreError, match="no longer the leader"):
                    await etcd.call("auth/role/delete", {"role": "worker"})

    tasks.run(scenario())
