"""Test helpers that run a single-node etcd: this project's in-process, or upstream's binary."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from pathlib import Path
from typing import Any

from services.etcd.auth.tokens import create_token_provider
from services.etcd.client.gateway import GatewayClient, GatewayConfig
from services.etcd.client.options.sources import parse
from services.etcd.daemon.config import configure
from services.etcd.daemon.errors import PeerError
from services.etcd.member.node import Node
from services.etcd.member.startup import bootstrap
from services.etcd.mvcc.lessor import Lessor
from services.etcd.mvcc.store import Store
from services.etcd.peers.hub import TlsContexts
from services.etcd.ports.client_ports import ClientPorts
from services.etcd.state.backend import Settings
from services.etcd.state.state_machine import StateMachine
from services.etcd.storage.layout import DataDir
from services.fleet.registry.gateway import GatewayStore
from tests.faults.processes import LocalCluster, Program
from tests.harness import ports
from tests.harness.programs import programs

Server = Callable[[Path], AbstractAsyncContextManager[str]]


@asynccontextmanager
async def gateway(directory: Path, server: Server | None = None) -> AsyncIterator[GatewayStore]:
    """Yield a `GatewayStore` connected to a node that `server` runs. The default is `node`."""
    async with (server or node)(directory) as url:
        cluster = GatewayClient(GatewayConfig((url,), request_timeout=30.0))
        try:
            yield GatewayStore(cluster)
        finally:
            cluster.close()


@asynccontextmanager
async def node(directory: Path) -> AsyncIterator[str]:
    """Run a single-node etcd cluster in the current event loop and yield its client URL."""
    client, peer = (f"http://127.0.0.1:{port}" for port in ports.reserve(2))
    flags = {
        "name": "one",
        "data-dir": str(directory / "one"),
        "listen-client-urls": client,
        "advertise-client-urls": client,
        "listen-peer-urls": peer,
        "initial-advertise-peer-urls": peer,
        "initial-cluster": f"one={peer}",
        "heartbeat-interval": "10",
        "election-timeout": "100",
    }
    config = configure(parse([f"--{flag}={value}" for flag, value in flags.items()], {}))
    machine = StateMachine(Store(Lessor(1)), create_token_provider("simple", 300.0, lambda: 0.0))
    data = DataDir(config.data_dir, None)
    start = await bootstrap.prepare(config, data, machine, _no_peers)
    client_ports = ClientPorts(config, None)
    node = Node(config, Settings(), data, machine, start, TlsContexts(), client_ports.flush)
    await node.start()
    try:
        await client_ports.open_metrics(node)
        await node.joined()
        await client_ports.open_clients()
        yield client
    finally:
        await client_ports.close(0.0)
        await node.stop()


@asynccontextmanager
async def upstream_node(directory: Path) -> AsyncIterator[str]:
    """Run upstream etcd as a single-node cluster and yield its client URL."""
    program = Program("etcd", (str(programs("peers") / "etcd"),))
    flags = ("--heartbeat-interval=10", "--election-timeout=100")
    with LocalCluster(program, directory, 1, flags) as cluster:
        cluster.wait_healthy()
        yield cluster.members[0].client_url


async def _no_peers(url: str) -> dict[str, Any]:
    raise PeerError("a new single-node cluster has no peers")
