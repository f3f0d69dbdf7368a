"""A store in a single etcd member that runs in this process and listens on no port."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

from services.etcd.client.options.sources import parse
from services.etcd.daemon.config import configure
from services.etcd.daemon.errors import PeerError
from services.etcd.discovery.registry import StoreError
from services.etcd.member.node import Node
from services.etcd.member.startup import bootstrap
from services.etcd.peers.hub import TlsContexts
from services.etcd.ports.v2_stats import RaftStats
from services.etcd.server.serve import new_state_machine, settings_of
from services.etcd.storage.errors import DataDirError
from services.etcd.storage.layout import DataDir
from services.etcd.v2.router import V2Api
from services.lib.transport.http import Body, HttpRequest, HttpResponse, call_handler
from services.lib.transport.peer import Peer

_NAME = "discovery-service"
MAX_BYTES = 256 << 20
"""The store size at which writes are refused.

It is far below the member's quota, whose alarm would stay on until someone disarms it. Space comes
back by itself, as tokens expire and history is compacted.
"""


class EmbeddedStore:
    """Implements `registry.Store`."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self._api = V2Api(node, RaftStats(node))

    async def send(self, method: str, target: str, waits: bool) -> HttpResponse:
        if method == "PUT" and self.node.machine.store.size > MAX_BYTES:
            raise StoreError("the store is full", "lower --token-ttl or --max-tokens")
        # Call the member's v2 handler directly, with an empty body that is already complete.
        body = Body(0, asyncio.get_running_loop().create_future, lambda size: None)
        body.feed(b"", ended=True)
        request = HttpRequest(method, target, (), body, Peer(""), "1.1")
        return await call_handler(self._api.handle, request)


@asynccontextmanager
async def open_embedded(directory: Path) -> AsyncIterator[EmbeddedStore]:
    """Run the member. Raises ServerError, StorageError, OSError."""
    flags = [f"--name={_NAME}", f"--data-dir={directory}", "--auto-compaction-retention=1h"]
    config = replace(configure(parse(flags, {})), listen_peer_urls=())
    data = DataDir(directory)
    machine = new_state_machine(config)
    if data.cluster_file.exists() or (data.exists and data.identity().name != _NAME):
        raise DataDirError(
            f"{directory} is the data directory of an etcd member or proxy",
            "give the discovery service a directory of its own",
        )
    start_state = await bootstrap.prepare(config, data, machine, _no_peers)
    node = Node(config, settings_of(config), data, machine, start_state, TlsContexts(), _no_flush)
    await node.start()
    try:
        store = EmbeddedStore(node)
        if not await node.joined():
            raise DataDirError(f"cannot write to {directory}", "check that the disk has free space")
        yield store
    finally:
        await node.stop()


async def _no_peers(url: str) -> dict[str, Any]:
    raise PeerError("the embedded member has no peers")


def _no_flush() -> None:
    """Do nothing: the service's server writes its responses in the next loop iteration."""
