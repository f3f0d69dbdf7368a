"""The gateway's listener, and the state of its endpoints.

An `End` is one of the two sockets of a relayed connection. It passes itself to its callback once it
is connected, and copying starts when the client's end is joined with the member's.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Sequence
from random import Random

from services.etcd.proxy.command import Flags, fields, log
from services.etcd.proxy.errors import describe
from services.etcd.proxy.targets import Target, bind_listeners, dial, find_targets
from services.etcd.proxy.tcp.balancer import Balancer
from services.etcd.proxy.tcp.relay import End
from services.lib.cli.durations import format_duration
from services.lib.runtime.tasks import Owner
from services.lib.systemd.notify import sd_notify
from services.lib.transport.sockets import Sockets, accept

_DELAY_FOR_ZERO = 300.0
"""What `--retry-delay 0` means, as in upstream etcd."""


async def serve(flags: Flags) -> None:
    """Run the gateway until the task is cancelled. Raises StrakeError if it cannot start."""
    listeners = bind_listeners(flags)
    targets = await find_targets(flags, flags["trusted_ca_file"], listeners)
    if flags["trusted_ca_file"] and (flags["insecure_discovery"] or not flags["discovery_srv"]):
        log.warning("ignoring --trusted-ca-file, which only verifies endpoints from SRV records")
    gateway = Gateway(targets, listeners, flags["retry_delay"] or _DELAY_FOR_ZERO)
    loop = asyncio.get_running_loop()
    servers = [
        await accept(loop, lambda: End(gateway.accept), sock, socket.SOMAXCONN)
        for sock in listeners
    ]
    endpoints = [target.endpoint.target for target in targets]
    log.info("ready to proxy client requests", extra=fields(endpoints=endpoints))
    sd_notify("READY=1")
    try:
        await loop.create_future()
    finally:
        for server in servers:
            server.close()
        await gateway.tasks.cancel()


class Gateway:
    """Connects clients to targets. A target that fails is inactive until it accepts again."""

    def __init__(self, targets: Sequence[Target], listeners: Sockets, retry_delay: float) -> None:
        self._targets = targets
        self._listeners = listeners
        self._retry_delay = retry_delay
        self._balancer = Balancer(Random())
        self._inactive: dict[Target, asyncio.Task[None]] = {}
        """The task that retries each inactive target."""
        self.tasks = Owner()

    def accept(self, client: End) -> None:
        """Relay a new connection, or close it if no target can be reached."""
        self.tasks.start(self._relay(client))

    async def _relay(self, client: End) -> None:
        untried = list(self._targets)
        while untried and not client.transport.is_closing():
            # Inactive targets are the last resort, so that a restarted cluster is usable at once.
            active = [target for target in untried if target not in self._inactive]
            target = self._balancer.pick(active or untried)
            untried.remove(target)
            try:
                sock = await dial(target.endpoint, self._listeners)
            except OSError as error:
                self._deactivate(target, error)
                continue
            self._activate(target)
            await asyncio.get_running_loop().create_connection(lambda: End(client.join), sock=sock)
            return
        client.transport.close()

    def _deactivate(self, target: Target, error: OSError) -> None:
        if target not in self._inactive:
            self._inactive[target] = self.tasks.start(self._retry(target))
            self._warn("deactivated endpoint", target, error)

    def _activate(self, target: Target) -> None:
        if retrying := self._inactive.pop(target, None):
            retrying.cancel()
            log.info("activated", extra=fields(address=target.endpoint.target))

    async def _retry(self, target: Target) -> None:
        while target in self._inactive:
            await asyncio.sleep(self._retry_delay)
            try:
                (await dial(target.endpoint, self._listeners)).close()
            except OSError as error:
                self._warn("failed to activate endpoint", target, error)
            else:
                self._activate(target)

    def _warn(self, message: str, target: Target, error: OSError) -> None:
        address = target.endpoint.target
        interval = format_duration(self._retry_delay)
        log.warning(
            message, extra=fields(address=address, interval=interval, error=describe(error))
        )
