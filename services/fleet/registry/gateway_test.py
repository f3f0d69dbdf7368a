from services.fleet.registry.gateway import GatewayStore
from services.fleet.registry.store import Change
from services.fleet.registry.testkit import gateway
from services.lib.runtime import tasks


def test_a_key_need_not_be_utf_8(tmp_path):
    async def body():
        async with gateway(tmp_path) as registry:
            store = GatewayStore(registry._client, "")
            await store.commit([Change(puts=(("any\udcff", b"1"),))])
            assert [item.key for item in (await store.read(""))[0]] == ["any\udcff"]

    tasks.run(body())
