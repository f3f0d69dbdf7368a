"""The interface between fleetd and the features that it hosts."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from services.cluster.member_client import MemberClient
    from services.etcd.client.gateway import GatewayClient
    from services.fleet.agent.unit_manager import UnitManager
    from services.fleet.api.gates import Users
    from services.fleet.api.routes import Route
    from services.fleet.client.settings import Settings
    from services.fleet.metrics import Metrics
    from services.fleet.model import FleetMachine
    from services.fleet.registry import Guard, Registry
    from services.fleet.scoped_tasks import TaskScope
    from services.lib.machine.identity import Identity
    from services.lib.systemd.manager import Systemd


@dataclass(frozen=True, slots=True)
class FeatureHost:
    """What fleetd offers to a feature."""

    machine_id: str
    settings: Callable[[], Settings]
    """Returns the current settings, which a reload may change."""
    machine: Callable[[], FleetMachine]
    """Describes this machine, without the overrides that were set through the API."""
    etcd: GatewayClient
    registry: Registry
    systemd: Systemd
    units: UnitManager
    identity: Identity | None
    """This machine's role and certificates in a secure cluster, as they were when fleetd started.

    It is None in an open cluster, which is one without access control.
    """
    leadership: TaskScope[Guard]
    """The periods in which this machine's engine, the scheduler, is the cluster's leader.

    A leader notices only after a while that it has been replaced. Each period therefore has a
    `Guard`, a condition that makes a transaction fail once another machine leads. A feature must
    add that guard to whatever it writes as the leader.
    """
    lease: TaskScope[int]
    """The periods in which this machine is registered in etcd, each with the ID of its lease.

    `lease.run(work)` calls `work` with each new lease, and cancels it when that lease ends.
    `leadership.run` does the same with the guard.
    """
    retire: Callable[[], Awaitable[None]]
    """Stops and unloads all units of fleet, because the machine has been evicted."""
    join_error: Callable[[], str]
    """Returns why this machine cannot register although etcd works, or ""."""
    members: MemberClient
    """Calls the API of a member. It works only in a secure cluster."""
    metrics: Metrics
    users: Users
    # A feature's function `create` (see `Feature`) registers its callbacks in these three lists.
    start_barrier: list[Callable[[], Awaitable[None]]]
    """`create` may append a function that must return before the agent loads its first unit."""
    on_reload: list[Callable[[], object]]
    """`create` may append a function to call after the settings have been reloaded."""
    on_eviction: list[Callable[[GatewayClient, str], Awaitable[None]]]
    """`create` may append a function that frees the resources of an evicted machine.

    The function gets an etcd client, through which it must write, and the machine's ID. The leader
    calls it again after each StoreError.
    """


class Feature(Protocol):
    """A part of fleetd. Its package has a module `feature` with `create(host) -> Feature | None`.

    `create` must not wait for anything. It returns None if the machine does not need the feature.
    """

    @property
    def routes(self) -> Sequence[Route]:
        """The routes that the feature adds to the API."""

    async def run(self) -> None:
        """Work until cancelled or done. After an exception, fleetd calls it again."""
