import asyncio
from contextlib import ExitStack

import dns.asyncquery
import dns.message
import pytest

from services.cluster.dns import server
from services.cluster.dns.testkit import loaded_zone, record
from services.lib.errors import StrakeError
from services.lib.runtime import tasks
from tests.harness import ports

ZONE = loaded_zone(record("web.service", "web", "10.244.1.2"))
QUERY = dns.message.make_query("web.cluster.internal", "A")


@pytest.fixture
def bound():
    (port,) = ports.reserve(1)
    with ExitStack() as stack:
        yield port, [stack.enter_context(sock) for sock in server.open_sockets(port=port)]


@pytest.mark.parametrize("transport", [dns.asyncquery.udp, dns.asyncquery.tcp])
def test_a_query_that_arrives_between_two_servers_is_answered(bound, transport):
    port, sockets = bound

    async def scenario():
        for _ in range(2):
            asked = asyncio.create_task(transport(QUERY, "127.0.0.1", 30, port))
            await asyncio.sleep(0.02)
            serving = asyncio.create_task(server.serve(ZONE, sockets))
            assert str((await asked).answer[0][0]) == "10.244.1.2"
            serving.cancel()
            await asyncio.wait([serving])

    tasks.run(scenario())


def test_idle_connections_do_not_lock_others_out(bound):
    port, sockets = bound

    async def scenario():
        serving = asyncio.create_task(server.serve(ZONE, sockets))
        idle = [await asyncio.open_connection("127.0.0.1", port) for _ in range(40)]
        assert (await dns.asyncquery.tcp(QUERY, "127.0.0.1", 30, port)).answer
        assert await idle[0][0].read() == b""
        for _, writer in idle:
            writer.close()
        serving.cancel()
        await asyncio.wait([serving])

    tasks.run(scenario())


def test_a_port_in_use_is_reported(bound):
    with pytest.raises(StrakeError, match="cannot serve DNS on 127.0.0.1"):
        server.open_sockets(port=bound[0])
