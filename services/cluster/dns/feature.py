"""Service discovery as a feature of fleetd.

`LocalUnits` adds the health, address and ports to the states that this machine reports. One elected
machine publishes those as records in etcd. `Replica` copies all records into this machine's `Zone`,
from which its DNS server answers.
"""

from __future__ import annotations

import asyncio
import math
import socket
from contextlib import suppress
from pathlib import Path

from services.cluster.dns import resolver, routes, server
from services.cluster.dns.local_units import LocalUnits
from services.cluster.dns.pages import PagedStore
from services.cluster.dns.replica import Replica
from services.cluster.dns.zone import Zone
from services.cluster.flannel import moves
from services.cluster.hosting import FeatureHost
from services.cluster.supervision import supervise
from services.fleet.agent.containers import Containers
from services.fleet.agent.unit_files import STATE_DIR
from services.fleet.registry import StoreError
from services.lib.errors import StrakeError
from services.lib.runtime.tasks import until_first_error

_RECORDS_ON_DISK = Path("/var/lib/fleet/dns-records")
_PUBLISHER_TTL_S = 5
_RETRY_DELAY_S = 0.5
_RESOLVER_WAIT_S = 5.0
"""The longest time for which the start of units waits until the cluster's names can be resolved."""


class ServiceDiscovery:
    """Reports this machine's units, resolves those of the cluster, and may publish them."""

    def __init__(self, host: FeatureHost) -> None:
        self._host = host
        self._settings = host.settings()
        self._store = PagedStore(host.etcd, self._settings.etcd_key_prefix)
        self._zone = Zone(self._settings.dns_domain)
        self._replica = Replica(
            self._store, self._zone, host.machine_id, STATE_DIR / "dns-records", _RECORDS_ON_DISK
        )
        self._sockets: list[socket.socket] = []
        if not self._settings.disable_dns:
            with suppress(StrakeError):  # `_serve` tries again, and reports it.
                self._sockets = server.open_sockets()
        self._resolves = asyncio.Event()
        self.routes = routes.create(self._zone)
        self._units = LocalUnits(
            lambda: host.machine().address, self._update_unit_states, STATE_DIR, Containers()
        )
        self._update_unit_states()
        host.units.observe(self._on_unit)
        host.on_reload.append(self._update_unit_states)
        host.start_barrier.append(self._until_resolving)
        # The container network announces when it may have given containers new addresses.
        moves.listeners.append(self._units.containers.inspect_again)

    async def run(self) -> None:
        parts = {
            "the search for containers": self._units.containers.run,
            "the copy of the DNS records": self._replica.run,
            "the DNS server": self._serve,
            "the setup of systemd-resolved": self._set_up_resolver,
        }
        # A worker may not write the records. An open cluster, which has no access control, gives
        # its machines no `identity`, and any of them may publish.
        if self._host.identity is None or self._host.identity.is_member:
            parts["the publication of DNS records"] = self._publish
        try:
            await until_first_error(*(supervise(name, part) for name, part in parts.items()))
        finally:
            await self._units.close()

    def _update_unit_states(self) -> None:
        """Have the agent report the states of all units again, with health, address and ports.

        The agent keeps `LocalUnits.amend`, which adds those details, and uses it for later reports.
        """
        self._host.units.amend(self._units.amend)

    def _on_unit(self, name: str) -> None:
        """Forget a unit once it is no longer on this machine."""
        if name not in self._host.units.local:
            self._units.forget(name)

    async def _serve(self) -> None:
        if not self._settings.disable_dns:
            self._sockets = self._sockets or server.open_sockets()
            await server.serve(self._zone, self._sockets)

    async def _set_up_resolver(self) -> None:
        """Point systemd-resolved at this machine's DNS server, or undo that if DNS is disabled.

        The start of units waits for `_resolves`. So that event is set even if the setup fails.
        """
        try:
            if self._settings.disable_dns:
                await resolver.undo()
            else:
                await resolver.maintain(
                    self._zone.domain, STATE_DIR / "dns-upstream", self._resolves
                )
        finally:
            self._resolves.set()

    async def _until_resolving(self) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(_RESOLVER_WAIT_S):
                await self._resolves.wait()

    async def _publish(self) -> None:
        """Stand for election as the publisher of the records, and publish them while elected."""
        from services.cluster.dns import publisher  # Workers do not need it.

        # If the publisher's machine dies, its units move after `agent_ttl` and need new records.
        # The publisher's lease is shorter, so that there is a new publisher by then.
        ttl = min(_PUBLISHER_TTL_S, math.ceil(self._settings.agent_ttl / 2))

        async def publish(_lease: int) -> None:
            while True:
                await self._replica.is_current.wait()
                with suppress(StoreError):  # The agent logs that the registry is unreachable.
                    await publisher.run(
                        self._store, self._host.machine_id, ttl, self._replica.former
                    )
                await asyncio.sleep(_RETRY_DELAY_S)

        # Publish only while this machine has its lease in the registry. It has none while another
        # machine uses the same machine ID.
        await self._host.lease.run(publish)


def create(host: FeatureHost) -> ServiceDiscovery:
    return ServiceDiscovery(host)
