"""What a fault works with: the cluster under test, and one occasion on which it strikes."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from random import Random

import grpc

from services.etcd.api import rpc_pb2
from services.etcd.client import methods
from services.etcd.client.methods import Method, Q, R
from tests.faults import volatile_disks
from tests.faults.processes import LocalCluster, Member, Program, wait_healthy
from tests.faults.stubs import Stub
from tests.harness.scenario.waiting import wait_until_async

RECOVERY_SECONDS = 120.0
"""The time that the cluster gets for any step. It is long because the host may be busy."""
_CALL_SECONDS = 10.0


@dataclass(frozen=True, slots=True)
class Testbed:
    """The cluster under test, and what its clients have seen."""

    cluster: LocalCluster
    stubs: Mapping[str, Stub]
    """By member name."""
    has_volatile_disks: bool
    other_release: Program | None
    watched: Callable[[], int]
    """Returns the revision that all watchers have reached."""
    renewed_at: Callable[[], float]
    """Returns when the last acknowledged renewal of a lease was sent."""

    async def call(self, member: Member, method: Method[Q, R], request: Q) -> R:
        """Raises AioRpcError."""
        return await self.stubs[member.name].call(method, request, _CALL_SECONDS)

    async def leader(self) -> Member:
        """Wait until a running member says that it is the leader."""
        leaders = []

        async def is_elected() -> bool:
            for member in self.cluster.members:
                with suppress(grpc.aio.AioRpcError):
                    status = await self.call(member, methods.STATUS, rpc_pb2.StatusRequest())
                    if status.leader == status.header.member_id:
                        leaders.append(member)
            return bool(leaders)

        await retry(is_elected, "the cluster has a leader")
        return leaders[0]

    def cut_power(self, member: Member) -> None:
        """Kill a member, and discard its unsynced data if its disk can."""
        member.kill()
        if self.has_volatile_disks:
            volatile_disks.lose_unsynced(member)


@dataclass(frozen=True, slots=True)
class Injection:
    """One occasion of a fault. A fault that overlaps it has another victim."""

    bed: Testbed
    victim: Member
    random: Random
    seconds: float
    majority_is_healthy: bool

    @property
    def cluster(self) -> LocalCluster:
        return self.bed.cluster

    @property
    def others(self) -> list[Member]:
        return [member for member in self.cluster.members if member is not self.victim]

    async def hold(self) -> None:
        """Let the fault last. A healthy majority must renew leases before it ends."""
        await asyncio.sleep(self.seconds)
        since = time.monotonic()

        async def has_renewed() -> bool:
            return self.bed.renewed_at() > since

        if self.majority_is_healthy:
            await retry(has_renewed, "the healthy majority renews a lease")


async def retry(attempt: Callable[[], Awaitable[object]], event: str) -> None:
    """Repeat `attempt` until it returns a true value without an error. Raises ScenarioError."""

    async def succeeds() -> bool:
        with suppress(grpc.aio.AioRpcError):
            return bool(await attempt())
        return False

    await wait_until_async(succeeds, event, RECOVERY_SECONDS, interval=0.2)


async def until_healthy(member: Member) -> None:
    """Wait until a member has caught up. Raises ScenarioError."""
    await asyncio.to_thread(wait_healthy, member, RECOVERY_SECONDS)
