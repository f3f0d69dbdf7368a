import asyncio

from services.cluster.flannel.options import Options
from services.cluster.flannel.session import (
    etcd_config,
    is_left_from_open_cluster,
    member_addresses,
    serve_health,
)
from services.lib.machine.identity import Identity
from services.lib.runtime import tasks

WORKER = Identity("prod", "worker", ("etcd.example.org", "192.0.2.1"))


def test_a_secure_cluster_supplies_the_defaults():
    assert etcd_config(Options(), None).servers[0] == "http://127.0.0.1:2379"
    config = etcd_config(Options(), WORKER)
    assert (config.servers, config.keyfile) == (WORKER.etcd_urls, str(WORKER.paths.key))
    assert etcd_config(Options(etcd_username="flannel"), WORKER).keyfile == ""
    assert [str(address) for address in member_addresses(WORKER)] == ["192.0.2.1"]


def test_plain_endpoints_are_left_from_before_the_cluster_was_closed():
    assert is_left_from_open_cluster(Options(("http://a:2379",)))
    assert not is_left_from_open_cluster(Options(("https://a:2379",)))
    assert not is_left_from_open_cluster(Options())


def test_healthz():
    async def get(path):
        async with await serve_health("127.0.0.1", 0) as server:
            reader, writer = await asyncio.open_connection(*server.sockets[0].getsockname())
            writer.write(b"GET %s HTTP/1.1\r\n\r\n" % path)
            response = await reader.read()
            writer.close()
            return response

    assert tasks.run(get(b"/healthz")).endswith(b"\r\n\r\nflanneld is running")
    assert tasks.run(get(b"/")).startswith(b"HTTP/1.1 404")
