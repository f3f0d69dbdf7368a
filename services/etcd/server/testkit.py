"""An in-process test cluster: members on one event loop, with real sockets and directories."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import Callable, Coroutine, Mapping
from pathlib import Path
from typing import Any

from services.etcd.api.internal_pb2 import InternalRaftRequest
from services.etcd.auth.tokens import create_token_provider
from services.etcd.client.options.sources import parse
from services.etcd.daemon.config import Config, configure
from services.etcd.daemon.errors import BootstrapError, PeerError
from services.etcd.member.node import Node
from services.etcd.member.startup import bootstrap, force_new_cluster
from services.etcd.mvcc.lessor import Lessor
from services.etcd.mvcc.store import Store
from services.etcd.offline.restore import Target, restore
from services.etcd.peers.hub import TlsContexts
from services.etcd.raft.tracker import ProgressState
from services.etcd.state.backend import Settings
from services.etcd.state.results import Result
from services.etcd.state.state_machine import StateMachine
from services.etcd.storage.layout import DataDir
from tests.harness import ports

NAMES = ("a", "b", "c")


class Group:
    """A three-member cluster, with its nodes by name."""

    def __init__(self, directory: Path, options: Mapping[str, str] | None = None) -> None:
        self._directory = directory
        self.options = dict(options or {})
        self._urls = {name: f"http://127.0.0.1:{ports.reserve_one()}" for name in NAMES}
        self.nodes: dict[str, Node] = {}

    def new_url(self, name: str) -> str:
        """Give a new or existing member another peer URL for its next start, and return it."""
        self._urls[name] = f"http://127.0.0.1:{ports.reserve_one()}"
        return self._urls[name]

    def forget(self, name: str) -> None:
        """Delete a stopped member's data, and take it out of `--initial-cluster`."""
        shutil.rmtree(self._directory / name)
        del self._urls[name]

    def restore(self, name: str, snapshot: Path, alone: bool = False) -> None:
        """Replace a stopped member's data with a snapshot, and keep all its flags."""
        config = self._config(name)
        shutil.rmtree(config.data_dir)
        initial = ",".join(f"{other}={url}" for other, url in self._urls.items())
        if alone:
            initial = f"{name}={self._urls[name]}"
        target = Target(config.data_dir, None, name, initial, config.token, (self._urls[name],))
        restore(snapshot, target, skip_hash_check=False)

    def _config(self, name: str) -> Config:
        initial = ",".join(f"{other}={url}" for other, url in self._urls.items())
        flags = {
            "name": name,
            "data-dir": str(self._directory / name),
            "listen-peer-urls": self._urls[name],
            "initial-advertise-peer-urls": self._urls[name],
            "initial-cluster": initial,
            "heartbeat-interval": "50",
            "election-timeout": "500",
            **self.options,
        }
        return configure(parse([f"--{flag}={value}" for flag, value in flags.items()], {}))

    async def start(self, name: str, fetch_members: bootstrap.FetchMembers | None = None) -> None:
        """Start a node, or restart it. By default, no peer responds while it bootstraps."""
        config = self._config(name)
        machine = StateMachine(
            Store(Lessor(1)), create_token_provider("simple", 300.0, lambda: 0.0)
        )
        data = DataDir(config.data_dir, None)
        try:
            start_state = await bootstrap.prepare(config, data, machine, fetch_members or _no_peers)
        except BootstrapError:
            data.unlock()
            raise
        if config.extra["force_new_cluster"]:
            start_state = force_new_cluster.force_single_member(data, machine, start_state)
        node = Node(config, Settings(), data, machine, start_state, TlsContexts(), lambda: None)
        self.nodes[name] = node
        await node.start()

    async def ready(self) -> None:
        """Wait until all members are connected, published, and agree on the leader."""

        def is_ready() -> bool:
            nodes = self.nodes.values()
            others = [m for n in nodes for m in n.hub.members if n.hub.active_since(m) > 0]
            started = all(m.started for n in nodes for m in n.machine.cluster.members)
            agreed = len({node.replica.leader for node in nodes} - {0}) == 1
            return len(others) == 6 and started and agreed and self._all_replicating()

        await until(is_ready)

    def _all_replicating(self) -> bool:
        """Return whether the leader is in the REPLICATE state for every member.

        A follower may have applied an entry while its response is still in flight. Until the
        response arrives, the leader sends that follower no further entries.
        """
        leading = (node for node in self.nodes.values() if node.replica.is_leader)
        followed = (node.replica.node.status().progress.values() for node in leading)
        return any(all(p.state is ProgressState.REPLICATE for p in each) for each in followed)

    @property
    def leader(self) -> Node:
        """The current leader."""
        return next(node for node in self.nodes.values() if node.replica.is_leader)

    @property
    def follower(self) -> tuple[str, Node]:
        """The name and node of a follower."""
        return next(item for item in self.nodes.items() if not item[1].replica.is_leader)

    async def stop(self) -> None:
        """Stop all nodes."""
        for node in self.nodes.values():
            await node.stop()


async def _no_peers(url: str) -> dict[str, Any]:
    raise PeerError("no peer is running yet")


async def until(condition: Callable[[], bool]) -> None:
    """Poll until `condition` is true, for up to 30 seconds."""
    async with asyncio.timeout(30):
        while not condition():
            await asyncio.sleep(0.005)


def in_group(
    directory: Path,
    test: Callable[[Group], Coroutine[None, None, None]],
    options: Mapping[str, str] | None = None,
) -> None:
    """Run a test on a healthy cluster. `options` are additional flags for all members."""

    async def body() -> None:
        group = Group(directory, options)
        try:
            for name in NAMES:
                await group.start(name)
            await group.ready()
            async with asyncio.timeout(30):
                await test(group)
        finally:
            await group.stop()

    asyncio.run(body())


async def apply(node: Node, **fields: Any) -> Result:
    """Propose an `InternalRaftRequest` with these fields, and return its result."""
    request = InternalRaftRequest(**fields)
    request.header.ID = node.next_id()
    future: asyncio.Future[Result] = asyncio.get_running_loop().create_future()
    node.replica.propose(request.SerializeToString(), request.header.ID, future.set_result)
    return await future
