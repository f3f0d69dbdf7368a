from __future__ import annotations

import asyncio
from contextlib import closing
from pathlib import Path

import pytest

from services.fleet.registry.gateway import GatewayStore
from services.fleet.registry.gateway_client import EtcdConfig, GatewayClient
from services.fleet.registry.store import Change, StoreError
from services.fleet.registry.testkit import Server, node, upstream_node
from tools.testing import ports

ROOT = {"name": "root", "password": "sesame"}


@pytest.mark.parametrize("server", [node, upstream_node])
def test_reauthenticates_when_the_token_is_invalid(server: Server, tmp_path: Path) -> None:
    async def body() -> None:
        async with server(tmp_path) as url:
            with closing(GatewayClient(EtcdConfig((url,), 60))) as admin:
                await admin.call("auth/user/add", ROOT)
                await admin.call("auth/user/grant", {"user": "root", "role": "root"})
                await admin.call("auth/enable", {})
            config = EtcdConfig((url,), 60, username=ROOT["name"], password=ROOT["password"])
            with closing(GatewayClient(config)) as client:
                await client.call("auth/user/changepw", ROOT)  # This invalidates the user's tokens.
                assert await GatewayStore(client).get(["version"]) == {}

    asyncio.run(body())


def test_concurrent_failures_fail_over_only_once(tmp_path: Path) -> None:
    async def body() -> None:
        async with node(tmp_path) as url:
            dead = f"http://127.0.0.1:{ports.reserve_one()}"
            with closing(GatewayClient(EtcdConfig((dead, url), 60))) as client:
                store = GatewayStore(client)
                assert await asyncio.gather(store.get(["a"]), store.get(["b"])) == [{}, {}]

    asyncio.run(body())


def test_follows_servers_that_change_while_it_runs(tmp_path: Path) -> None:
    async def body() -> None:
        async with node(tmp_path) as url:
            current = [f"http://127.0.0.1:{ports.reserve_one()}"]
            with closing(GatewayClient(EtcdConfig(tuple(current), 60), lambda: current)) as client:
                current[:] = [url]
                with pytest.raises(StoreError):
                    await GatewayStore(client).get(["a"])
                store = GatewayStore(client, "")
                await store.commit([Change(puts=(("any\udcff", b"1"),))])
                assert [item.key for item in (await store.read(""))[0]] == ["any\udcff"]
                assert client.servers == (url,)

    asyncio.run(body())
