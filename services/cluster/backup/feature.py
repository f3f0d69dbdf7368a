"""The parts of this package that run in fleetd, on the members of a secure cluster."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

from services.cluster.hosting import Feature, FeatureHost
from services.fleet.api.routes import Route


@dataclass(frozen=True, slots=True)
class BackupFeature:
    routes: Sequence[Route]
    schedule: Callable[[], Awaitable[None]]

    async def run(self) -> None:
        await self.schedule()


def create(host: FeatureHost) -> Feature | None:
    if host.identity is None or not host.identity.is_member:
        return None
    # These are imported late, so that they take no memory on machines that are not members.
    from services.cluster.backup.routes import Backups
    from services.cluster.backup.scheduler import Scheduler

    store = host.registry.store
    config = host.settings()
    scheduler = Scheduler(store, host.identity, lambda: host.lease.current, config.etcd)
    backups = Backups(store, host.identity, config.etcd, config.etcd_key_prefix, scheduler)
    return BackupFeature(backups.routes, scheduler.run)
