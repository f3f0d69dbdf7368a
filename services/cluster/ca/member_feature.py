"""The CA's tasks on a *member*, which is a machine that runs etcd and has the CA's key.

`supervise` retries each task on its own, so that certificates are still renewed while etcd is down.
"""

from __future__ import annotations

import asyncio
from contextlib import closing, suppress
from dataclasses import replace
from functools import partial

from services.cluster.ca import bootstrap, routes
from services.cluster.ca.directory import Directory
from services.cluster.ca.leader import Leader
from services.cluster.ca.member import Member
from services.cluster.ca.renewal import Renewal
from services.cluster.ca.signer import Signer
from services.cluster.hosting import FeatureHost
from services.cluster.supervision import supervise
from services.etcd.client.gateway import GatewayClient
from services.fleet.registry import Guard
from services.fleet.registry.fencing import FencedClient
from services.fleet.registry.gateway import GatewayStore
from services.lib.machine.identity import Identity
from services.lib.runtime.tasks import until_first_error

_REGISTRATION_WAIT_S = 15.0


class MemberFeature:
    def __init__(
        self, host: FeatureHost, identity: Identity, signer: Signer, renewal: Renewal
    ) -> None:
        self._host = host
        self._renewal = renewal
        self._registered = asyncio.Event()
        self._interrupted = asyncio.Event()
        directory = Directory(host.registry.store, host.users.changed)
        prefix = host.settings().etcd_key_prefix
        self.member = Member(host.machine_id, identity, host.etcd, prefix, signer, directory)
        self.routes = routes.create(self.member)
        host.users.role_of = directory.role_of

    async def run(self) -> None:
        await until_first_error(
            self._renewal.follow(),
            supervise("the renewal of certificates", self._renewal.maintain),
            supervise("the member's registration", self._stay_registered),
            self._serve(),
        )

    async def _serve(self) -> None:
        """Start the tasks that need the cluster's records, once this member has registered."""
        member = self.member
        # Registering needs this machine's own etcd. If that is down, go on after a while, because
        # the tasks can use the etcd of the other members.
        with suppress(TimeoutError):
            async with asyncio.timeout(_REGISTRATION_WAIT_S):
                await self._registered.wait()
        await until_first_error(
            supervise("the list of the cluster's users", self._follow),
            supervise("the update of roles", partial(bootstrap.update_workers, member)),
            supervise("cluster maintenance", partial(self._host.leadership.run, self._lead)),
        )

    async def _follow(self) -> None:
        """Watch the cluster's users and machines. If the watch ends, wake `_stay_registered`."""
        try:
            await self.member.directory.follow()
        finally:
            self._interrupted.set()

    async def _stay_registered(self) -> None:
        """Register this member in etcd with `bootstrap.run`, now and after each interruption.

        An interruption is the end of the watch on the cluster's records. It may mean that etcd has
        been restored from a backup, which may lack this member.

        Only this machine's own etcd is used, which is the first of the servers. An evicted member's
        etcd is no longer part of the cluster, so an evicted member cannot register again.

        The client has the certificate of `root`, because this member's etcd user may not exist yet.
        """
        config = self._host.settings().etcd
        root = self.member.identity.paths.root_certificate
        own = replace(config, servers=config.servers[:1], certfile=str(root))
        while True:
            self._interrupted.clear()
            with closing(GatewayClient(own)) as etcd:
                await bootstrap.run(replace(self.member, etcd=etcd))
            self._registered.set()
            await self._interrupted.wait()

    async def _lead(self, leader: Guard) -> None:
        """Do the leader's work while this machine is the cluster's leader.

        `leader` is a condition on etcd that is true until this machine loses the leadership.
        `FencedClient` adds that condition to every write, so a former leader can change nothing.
        """
        host = self._host
        still_leads = GatewayStore(host.etcd, self.member.prefix).compare(leader)
        etcd = FencedClient(host.settings().etcd, lambda: host.etcd.servers, still_leads)
        with closing(etcd):
            await Leader(replace(self.member, etcd=etcd), partial(self._on_eviction, etcd)).run()

    async def _on_eviction(self, etcd: GatewayClient, machine_id: str) -> None:
        """Let the other features free what an evicted machine had, such as its subnet."""
        for free_resources in self._host.on_eviction:
            await free_resources(etcd, machine_id)
