"""Configuration from etcd as a feature of fleetd."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from services.cluster.hosting import FeatureHost
from services.fleet.api.access import Role
from services.fleet.api.routes import Route
from services.fleet.registry import Guard


class Configs:
    """The API for configs, and their rollout while this machine's engine leads."""

    def __init__(self, host: FeatureHost) -> None:
        self._host = host
        self.routes: Sequence[Route] = ()
        # A machine without an identity is in a cluster without TLS, where every machine serves the
        # API for configs. In a secure cluster, only the members serve it, and not the workers.
        if host.identity is None or host.identity.is_member:
            from services.cluster.group_config.readers import ungranted
            from services.cluster.group_config.routes import ConfigApi

            self.routes = ConfigApi(host.registry, partial(ungranted, host)).routes
        # A worker that reports `role=db` about itself *claims* that group, and with it the group's
        # config. Only a secure cluster can forbid that. These routes show and change the setting.
        if host.identity and host.identity.is_member:
            from services.cluster.group_config import claims

            store = host.registry.store
            self.routes = (
                *self.routes,
                Route("GET", "cluster/group-claims", Role.VIEWER, partial(claims.show, store)),
                Route("PUT", "cluster/group-claims", Role.ADMIN, partial(claims.change, store)),
            )

    async def run(self) -> None:
        await self._host.leadership.run(self._lead)

    async def _lead(self, guard: Guard) -> None:
        from services.cluster.group_config.leader import Leader

        if self._host.identity:
            from services.cluster.ca.bootstrap import SECURING
            from services.cluster.group_config import claims

            if not SECURING.exists():  # `fleetctl secure` does this once all workers have joined.
                await claims.deny_by_default(self._host.registry.store, guard)
        await Leader(self._host.registry.store, self._host.machine_id, guard).run()


def create(host: FeatureHost) -> Configs:
    return Configs(host)
