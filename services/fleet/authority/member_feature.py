"""The tasks of a member. Each is retried on its own, so that renewal goes on while etcd is away."""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from services.fleet.agent.features import supervise
from services.fleet.agent.hosting import Host
from services.fleet.agent.tasks import until_first_error
from services.fleet.api.routes import Route
from services.fleet.authority import bootstrap, routes
from services.fleet.authority.directory import Directory
from services.fleet.authority.duties import Duties
from services.fleet.authority.member import Member
from services.fleet.authority.renewal import Renewal
from services.fleet.authority.signer import Signer
from services.fleet.cluster.identity import Identity
from services.fleet.flannel.feature import release_subnet
from services.fleet.registry import Guard
from services.fleet.registry.gateway_client import GatewayClient


@dataclass(frozen=True, slots=True)
class _Task:
    run: Callable[[], Coroutine[Any, Any, None]]
    routes: Sequence[Route] = ()


class MemberFeature:
    def __init__(self, host: Host, identity: Identity, signer: Signer, renewal: Renewal) -> None:
        self._host, self._renewal = host, renewal
        directory = Directory(host.registry.store, host.users.changed)
        prefix = host.settings().etcd_key_prefix
        self.member = Member(host.machine_id, identity, host.etcd, prefix, signer, directory)
        self.routes = routes.create(self.member)
        host.users.role_of = directory.role_of

    async def run(self) -> None:
        await until_first_error(
            self._renewal.follow(),
            supervise("the renewal of certificates", _Task(self._renewal.maintain)),
            self._serve(),
        )

    async def _serve(self) -> None:
        member = self.member
        await supervise("the member's registration", _Task(self._bootstrap))
        await until_first_error(
            supervise("the list of the cluster's users", _Task(member.directory.follow)),
            supervise("the update of roles", _Task(partial(bootstrap.update_workers, member))),
            supervise("cluster maintenance", _Task(partial(self._host.leadership.run, self._lead))),
        )

    async def _bootstrap(self) -> None:
        """Bootstrap through this machine's own etcd, which an evicted member no longer has."""
        config, root = self._host.settings().etcd, self.member.identity.paths.root_certificate
        etcd = GatewayClient(replace(config, servers=config.servers[:1], certfile=str(root)))
        try:
            await bootstrap.run(replace(self.member, etcd=etcd))
        finally:
            etcd.close()

    async def _lead(self, leader: Guard) -> None:
        await Duties(self.member, partial(release_subnet, self._host), leader).run()
