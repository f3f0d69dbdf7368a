"""Watches a running machine for changes to its membership, and starts `fleet-join` to handle them.

This module starts `fleet-join.service` in three cases. In two of them, it first leaves a marker.

- An administrator has ordered a worker to become a member, or the reverse (marker `WANTED_ROLE`).
- A member's address no longer belongs to this machine.
- Another machine with a copy of this member's disk has replaced it in etcd (marker `CLONE`).

If etcd has simply removed this member, the module only shows a message at login.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Sequence
from contextlib import suppress

from services.cluster.ca import records
from services.cluster.ca.records import RoleOrder
from services.cluster.hosting import FeatureHost
from services.cluster.setup import markers, survey, system
from services.cluster.setup.etcd_api import LOOPBACK
from services.cluster.supervision import supervise
from services.fleet import interfaces
from services.fleet.addresses import is_ip
from services.fleet.api.routes import Route
from services.fleet.registry import Item, StoreError
from services.lib.machine import identity
from services.lib.machine.identity import CLIENT_PORT, Identity, member_url
from services.lib.runtime.tasks import until_first_error
from services.lib.systemd import systemctl

log = logging.getLogger("strake.fleet.setup")

_ADDRESS_POLL_S = 5.0
_PLACE_POLL_S = 30.0
"""How often to check that this machine still has its place in etcd's list of members."""
_RETRY_S = 2.0
_REMOVED = (
    "This machine's etcd is no longer a member of its cluster, which was recovered or has removed"
    " it (to add it again: sudo fleetctl member rejoin)"
)


class Watch:
    """Runs the checks in fleetd. A worker only watches for an order to change its role."""

    routes: Sequence[Route] = ()

    def __init__(self, host: FeatureHost, own: Identity) -> None:
        self._host = host
        self._own = own
        self._paths = own.paths

    async def run(self) -> None:
        parts = {"the watch for a new role": self._follow_orders}
        if self._own.is_member:
            parts["the check of the member's address"] = self._check_address
            parts["the check of the member's place"] = self._check_etcd_health
        await until_first_error(*(supervise(name, part) for name, part in parts.items()))

    async def _follow_orders(self) -> None:
        store = self._host.registry.store
        key = records.role_order_key(self._host.machine_id)
        while True:
            with suppress(StoreError):  # The agent logs that the registry is unreachable.
                items, revision = await store.read(key)
                await self._obey(items)
                async for items in store.watch(key, revision + 1):
                    await self._obey(items)
            await asyncio.sleep(_RETRY_S)

    async def _obey(self, items: Sequence[Item]) -> None:
        """Have `fleet-join` carry out the latest order, if it is new and has not expired."""
        with suppress(ValueError, IndexError):  # The order is absent, deleted or malformed.
            order = RoleOrder.decode(items[-1].value or b"")
            own = identity.load(self._paths)
            is_open = not order.accepted and time.time() < order.until
            if own and order.role != own.role and is_open:
                log.info("an administrator wants this machine to become a %s", order.role)
                markers.WANTED_ROLE.set(self._paths, order.role)
                await _start_joining()

    async def _check_address(self) -> None:
        """Start `fleet-join` whenever this member's address is no longer this machine's.

        Only one of the two loops runs: the first for an IP address, and the second for a host name.
        """
        address = self._own.address
        while is_ip(address):
            await asyncio.sleep(_ADDRESS_POLL_S)
            if not interfaces.is_own(address):
                await _start_joining()
        while True:  # If the name resolves to another machine, this one may be a clone.
            await asyncio.sleep(_PLACE_POLL_S)
            if await asyncio.to_thread(interfaces.is_elsewhere, address):
                await _start_joining()

    async def _check_etcd_health(self) -> None:
        """While the local etcd is unhealthy, check whether this member has been removed.

        The login message can show only one problem, so the check is skipped while it shows any.
        Once etcd is healthy again, the message `_REMOVED` is cleared.
        """
        while True:
            await asyncio.sleep(_PLACE_POLL_S)
            is_shown = system.shown_problem(self._paths) == _REMOVED
            etcd_problem = await self._host.etcd.health(member_url(LOOPBACK, CLIENT_PORT))
            if not etcd_problem:
                if is_shown:
                    system.show_problem(self._paths, "")
            elif not system.shown_problem(self._paths):
                await self._check_membership()

    async def _check_membership(self) -> None:
        """Notice that this member was removed, or that a copy took its place while it was off."""
        own = identity.load(self._paths)
        if not (own and own.is_member) or markers.JOINING.get(self._paths):
            return
        others = [host for host in own.members if host != own.address]
        quorum = (await asyncio.to_thread(survey.take, others, self._paths)).quorum
        if not quorum:
            return  # Only a member that is part of a quorum has a reliable list of members.
        _, members = quorum
        listed = [entry.address for entry in members]
        if not listed or own.address in listed:
            return
        from services.cluster.setup import clones  # It loads a large library.

        # Suppose that this machine was off, and a copy of its disk was booted at another address
        # and took over its membership. That `twin` is a listed member with this machine's key. The
        # twin stays, and this machine is marked as the clone, which `fleet-join` keeps out.
        if twin := await asyncio.to_thread(clones.twin_among, own, listed):
            markers.CLONE.set(self._paths, twin)
            await _start_joining()
        else:
            log.error("%s", _REMOVED)
            system.show_problem(self._paths, _REMOVED)


async def _start_joining() -> None:
    await systemctl.run_async("--no-block", "start", system.JOIN_UNIT)
