"""fleetd's part of the container network.

fleetd takes the network over from flanneld, so that no second Python process has to stay. flanneld
brings the network up, connects to fleetd's socket, and sends its options as a line of JSON. fleetd
then runs the network for as long as that connection lasts, and writes its log messages back to it.

On a member of a secure cluster, fleetd also serves the route that leases subnets to the workers.

The rest of the package is imported only when it is needed.
"""

from __future__ import annotations

import asyncio
import json
import socket
from collections.abc import Sequence
from contextlib import closing, suppress
from typing import TYPE_CHECKING

from services.cluster.flannel import handover, moves
from services.cluster.hosting import FeatureHost
from services.etcd.client.gateway import GatewayClient
from services.fleet.api.access import Role
from services.fleet.api.routes import Request, RequestError, Route, reply
from services.lib.transport.http import HttpResponse

if TYPE_CHECKING:
    from services.cluster.flannel.controller import Controller
    from services.cluster.flannel.subnets import Subnets

_SERVICE = "flanneld.service"
_BARRIER_S = 15.0


class Flannel:
    """The *feature* that fleetd hosts: it calls `run`, and adds `routes` to its API."""

    def __init__(self, host: FeatureHost) -> None:
        self._host = host
        self._allocating = asyncio.Lock()
        self._handed_over = asyncio.Event()

    async def await_network(self) -> None:
        """Delay units by up to `_BARRIER_S` while flanneld starts for the first time.

        Containers that start before the machine has a subnet would get addresses that change later.
        If there is a saved state, the container engines have the subnet already, and nothing waits.
        """
        status = (await self._host.systemd.status([_SERVICE])).get(_SERVICE)
        if status and status.active == "activating":
            from services.cluster.flannel.state import PATHS

            if not PATHS.state.exists():
                with suppress(TimeoutError):
                    async with asyncio.timeout(_BARRIER_S):
                        await self._handed_over.wait()

    @property
    def routes(self) -> Sequence[Route]:
        if not (self._host.identity and self._host.identity.is_member):
            return ()
        return (Route("POST", "flannel/lease", Role.ADMIN, self._lease, machines=True),)

    async def run(self) -> None:
        """Serve one flanneld after another."""
        loop = asyncio.get_running_loop()
        with handover.bind(handover.FLEETD_SOCKET, socket.SOCK_STREAM) as listener:
            listener.listen()
            handover.knock()  # A flanneld that is running already then connects.
            while True:
                connection, _ = await loop.sock_accept(listener)
                reader, writer = await asyncio.open_unix_connection(sock=connection)
                with closing(writer):
                    if line := await reader.readline():
                        await self._serve(line, reader, writer)

    async def _serve(
        self, line: bytes, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        """Run the network with the options in `line`, until flanneld closes the connection."""
        from services.cluster.flannel import session
        from services.cluster.flannel.options import Options

        host = self._host
        loop = asyncio.get_running_loop()
        request = json.loads(line)

        def write(message: str) -> None:
            if not writer.is_closing():
                writer.write(f"{message}\n".encode(errors="replace"))

        def say(message: str) -> None:
            loop.call_soon_threadsafe(write, message)

        def started(controller: Controller) -> None:
            # flanneld has brought the network up. A controller that is ready retries after errors
            # instead of ending. It also does not repeat the messages that flanneld has logged.
            controller.ready.set()
            controller.notes = set(request["said"])
            self._handed_over.set()
            moves.announce()

        options = Options.from_json(request["options"])
        work = session.run(host.machine_id, options, host.identity, say, started, host.etcd)
        async with asyncio.TaskGroup() as group:
            task = group.create_task(work)
            with suppress(ConnectionError):
                await reader.read()
            task.cancel()

    async def _lease(self, request: Request) -> HttpResponse:
        """Acquire a container subnet for a worker, which cannot create the key in etcd itself."""
        from services.cluster.flannel.allocation import ExhaustedError
        from services.cluster.flannel.local import describe
        from services.cluster.flannel.network_config import ConfigError
        from services.cluster.flannel.session import NO_SUBNET
        from services.cluster.flannel.subnets import decode_claim

        if not request.caller.machine:
            raise RequestError(403, "only a machine can lease a subnet")
        try:
            claim = decode_claim(request.caller.machine, request.json())
        except ValueError as error:
            raise RequestError(400, f"the lease is invalid: {error}") from None
        try:
            async with self._allocating:
                acquired = await _subnets(self._host.etcd).acquire(claim)
        except (ExhaustedError, ConfigError) as error:
            raise RequestError(NO_SUBNET, describe(error)) from None
        return reply({"subnet": str(acquired.subnet), "revision": acquired.revision})


def create(host: FeatureHost) -> Flannel:
    """Return the feature. Until flanneld starts, it only listens on a socket."""
    feature = Flannel(host)
    host.start_barrier.append(feature.await_network)
    host.on_eviction.append(lambda etcd, machine_id: _subnets(etcd).release(machine_id))
    return feature


def _subnets(etcd: GatewayClient) -> Subnets:
    from services.cluster.ca.etcd_auth import EtcdAuth
    from services.cluster.flannel.subnets import Subnets

    return Subnets(etcd, permissions=EtcdAuth(etcd))
