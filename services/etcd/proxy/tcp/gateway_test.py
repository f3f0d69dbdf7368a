"""The gateway between real sockets, and its choice of endpoints."""

import asyncio
import hashlib
import os
import signal
import socket
import subprocess
import sys
from collections import Counter
from contextlib import asynccontextmanager
from random import Random
from unittest import mock

import pytest

from services.etcd.client.endpoints import Endpoint
from services.etcd.client.errors import OptionError
from services.etcd.client.testkit import python_env
from services.etcd.proxy.targets import Target, find_targets
from services.etcd.proxy.tcp.__main__ import COMMAND, main
from services.etcd.proxy.tcp.balancer import Balancer
from services.etcd.proxy.tcp.gateway import serve
from services.etcd.testkit_dns import name_server
from services.lib.runtime import tasks
from services.lib.transport.testkit_certs import write_pem
from services.lib.transport.tls import TlsConfig, make_context
from tests.harness.ports import reserve


def run(scenario):
    return asyncio.run(asyncio.wait_for(scenario, 30))


@asynccontextmanager
async def gateway(ports, *flags):
    """Yield a function that connects to a gateway in front of loopback ports."""
    [port] = reserve(1)
    endpoints = ",".join(f"http://127.0.0.1:{each}" for each in ports)
    argv = ["start", f"--listen-addr=127.0.0.1:{port}", f"--endpoints={endpoints}", *flags]
    ready = asyncio.Event()
    with mock.patch(f"{serve.__module__}.sd_notify", side_effect=lambda state: ready.set()):
        async with tasks.running(serve(COMMAND.parse(argv, {}))):
            await ready.wait()
            yield lambda: asyncio.open_connection("127.0.0.1", port)


async def named(port, name):
    def greet(_, writer):
        writer.write(name)
        writer.close()

    return await asyncio.start_server(greet, "127.0.0.1", port)


async def ask(connect):
    reader, writer = await connect()
    answer = await reader.read()
    writer.close()
    return answer


def test_failed_endpoints_are_skipped_and_retried():
    async def scenario():
        ports = reserve(2)
        async with gateway(ports, "--retry-delay=50ms") as connect:
            assert await ask(connect) == b""
            async with await named(ports[0], b"a"):
                assert [await ask(connect) for _ in range(3)] == [b"a"] * 3
                async with await named(ports[1], b"b"):
                    while await ask(connect) != b"b":
                        await asyncio.sleep(0.01)
                    assert sorted([await ask(connect), await ask(connect)]) == [b"a", b"b"]

    run(scenario())


def test_back_pressure_and_half_close():
    async def scenario():
        [port], go = reserve(1), asyncio.Event()

        async def digest(reader, writer):
            await go.wait()
            writer.write(hashlib.sha256(await reader.read()).digest())
            writer.close()

        async with (
            await asyncio.start_server(digest, "127.0.0.1", port),
            gateway([port]) as connect,
        ):
            reader, writer = await connect()
            data = Random(1).randbytes(1 << 20) * 48
            writer.write(data)
            writer.write_eof()
            await asyncio.sleep(0.3)
            assert writer.transport.get_write_buffer_size() > 8 << 20
            go.set()
            assert await reader.read() == hashlib.sha256(data).digest()
            writer.close()

    run(scenario())


def test_the_lowest_priority_wins_and_weights_share_it():
    heavy, light, spare = (
        Target(Endpoint.parse(name), priority, weight)
        for name, priority, weight in (("heavy", 1, 3), ("light", 1, 1), ("spare", 2, 100))
    )
    balancer = Balancer(Random(1))
    picks = Counter(balancer.pick([spare, light, heavy]) for _ in range(1000))
    assert not picks[spare] and 700 < picks[heavy] < 800


def test_discovered_endpoints_need_a_certificate_for_the_domain(tmp_path):
    pem, (secure, plain) = write_pem(tmp_path), reserve(2)
    records = {
        "_etcd-client-ssl._tcp.localhost.": (f"1 7 {secure} 127.0.0.1.",),
        "_etcd-client._tcp.localhost.": (f"2 0 {plain} 127.0.0.1.",),
    }

    async def found(*flags, ca=""):
        parsed = COMMAND.parse(["start", *flags], {"ETCD_DISCOVERY_SRV": "localhost"})
        return [(t.endpoint.port, t.priority, t.weight) for t in await find_targets(parsed, ca, ())]

    async def scenario():
        context = make_context(TlsConfig(pem["certificate"], pem["key"]))
        async with await asyncio.start_server(
            lambda _, w: w.close(), "127.0.0.1", secure, ssl=context
        ):
            assert await found("--insecure-discovery") == [(secure, 1, 7), (plain, 2, 0)]
            assert await found(ca=pem["ca"]) == [(secure, 1, 7)]
            with pytest.raises(OptionError, match="no endpoint in the SRV records"):
                await found()

    with name_server(records):
        run(scenario())


@pytest.mark.parametrize("endpoint", ["127.0.0.1", "http://localhost", "[::ffff:127.0.0.1]"])
def test_an_endpoint_that_is_the_gateway_is_refused(endpoint, capsys):
    [port] = reserve(1)
    assert main(["start", f"--listen-addr=127.0.0.1:{port}", f"--endpoints={endpoint}:{port}"]) == 1
    assert "should not resolve to the listen addr" in capsys.readouterr().err


def test_help_lists_the_flags(capsys):
    assert main([]) == main(["start", "--help"]) == 0
    assert "--retry-delay '1m0s'" in capsys.readouterr().out


def test_readiness_is_reported_and_a_signal_stops_it():
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(f"\0gateway-test-{os.getpid()}")
        manager.settimeout(30)
        argv = [sys.executable, "-m", "services.etcd.proxy.tcp", "start"]
        flags = ["--listen-addr=127.0.0.1:0", f"--endpoints=127.0.0.1:{reserve(1)[0]}"]
        env = {**python_env(), "NOTIFY_SOCKET": f"@gateway-test-{os.getpid()}"}
        with subprocess.Popen([*argv, *flags], env=env) as process:
            try:
                assert manager.recv(100) == b"READY=1"
            finally:
                process.send_signal(signal.SIGTERM)
        assert process.returncode == 0


def test_flags_may_come_before_the_command():
    flags = COMMAND.parse(["--endpoints", "a:1", "start", "--endpoints=b:2"], {})
    assert flags["endpoints"] == ("a:1", "b:2")
