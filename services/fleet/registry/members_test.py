"""Tests for discovering etcd's members and failing over to them."""

import asyncio
import json
from contextlib import asynccontextmanager, closing

import pytest

from services.etcd.client.gateway import GatewayClient, GatewayConfig
from services.fleet.registry.gateway import GatewayStore
from services.fleet.registry.members import Members, usable_urls
from services.fleet.registry.store import Change, StoreError
from services.fleet.registry.testkit import node, upstream_node
from services.lib.runtime import tasks


def test_usable_urls():
    urls = ["http://a:1", "https://a:2", "http://127.0.0.1:1", "http://[::]:1", "unix://x:1"]
    assert usable_urls({"clientURLs": urls}, ["http://localhost"]) == urls[:2]
    assert usable_urls({"clientURLs": urls}, ["https://b"]) == ["https://a:2"]
    assert usable_urls({"clientURLs": urls, "isLearner": True}, ["https://b"]) == []


def test_saved_members_apply_only_to_the_same_configuration(tmp_path):
    saved = tmp_path / "members"
    members = [{"clientURLs": ["http://b:1"]}]
    saved.write_text(json.dumps({"servers": ["http://a:1"], "members": members}))
    for config, expected in (
        (GatewayConfig(("http://a:1",)), ("http://a:1", "http://b:1")),
        (GatewayConfig(("http://c:1",)), ("http://c:1",)),
        (GatewayConfig(("http://a:1",), discover_members=False), ("http://a:1",)),
    ):
        client = GatewayClient(config)
        Members(client, config, saved)
        assert client.servers == expected


@pytest.mark.parametrize("server", [node, upstream_node])
def test_health(server, tmp_path):
    async def body():
        async with server(tmp_path) as url:
            config = GatewayConfig((url,), 60)
            with closing(GatewayClient(config)) as client:
                (member,) = await Members(client, config, tmp_path / "members").health()
                assert (member.url, member.error) == (url, "")
        assert url in (tmp_path / "members").read_text()

    tasks.run(body())


@asynccontextmanager
async def broken_member(status, reply):
    """Serve one reply to every request. A watch gets only its headers, and then silence."""

    async def serve(reader, writer):
        with closing(writer):
            if b"/v3/watch" in await reader.read(1 << 16):
                writer.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
                await reader.read()
                return
            body = json.dumps(reply).encode()
            writer.write(
                b"HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n%b" % (status, len(body), body)
            )

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"


@pytest.mark.parametrize(
    ("status", "reply"),
    [
        (503, {"message": "etcdserver: no leader"}),
        (429, {"message": "etcdserver: mvcc: database space exceeded"}),
        (200, {"error": {"grpc_code": 14, "message": "etcdserver: no leader"}}),
    ],
)
def test_failover_also_ends_the_watches_of_the_failed_member(status, reply, tmp_path):
    async def body():
        async with node(tmp_path) as good, broken_member(status, reply) as bad:
            with closing(GatewayClient(GatewayConfig((bad,), 60))) as client:
                client.set_discovered([good])
                store = GatewayStore(client)
                watch = asyncio.ensure_future(anext(store.watch("a", 1)))
                while not (client._streams or watch.done()):
                    await asyncio.sleep(0.005)
                assert await store.get(["a"]) == {}
                with pytest.raises(StoreError):
                    await asyncio.wait_for(watch, 30)
                assert await store.commit([Change(puts=(("a", b"1"),))]) == [True]

    tasks.run(body())
