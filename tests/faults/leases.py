"""The workload of leases and of a lock, and its checker.

- A lease lives for its TTL after each acknowledged renewal was sent, unless its holder revokes it.
- Until then, nobody else gets a lock that it holds.
- A lease that is no longer renewed expires.
"""

import asyncio
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import cycle, pairwise
from random import Random

import grpc

from services.etcd.api import rpc_pb2
from services.etcd.client import methods
from tests.faults.stubs import Stub

TTL = 5
_LOCK = b"/leases/lock"
_TIMEOUT = 1.0
_PAUSE = 0.3


@dataclass(slots=True)
class HeldLease:
    """What a client knows about a lease that has a key. Times are monotonic."""

    id: int
    promised_until: float
    renewed_at: float = 0.0
    """When the last acknowledged renewal was sent."""
    renewals: int = 0
    lock_revision: int = 0
    locked_at: float = 0.0

    @property
    def key(self) -> str:
        return f"/leases/{self.id:x}"


class LeaseClient:
    """Holds one lease after another, and competes for the lock with each."""

    def __init__(self, stubs: Sequence[Stub], random: Random, history: list[HeldLease]) -> None:
        self._members = cycle(random.sample(stubs, len(stubs)))
        self._stub = next(self._members)
        self._random = random
        self._history = history

    async def run(self, stop: asyncio.Event) -> None:
        while not stop.is_set():
            with suppress(grpc.aio.AioRpcError):
                lease = await self._grant()
                await self._hold(lease, stop)
                if stop.is_set() or self._random.random() < 0.5:
                    lease.promised_until = min(lease.promised_until, time.monotonic())
                    revocation = rpc_pb2.LeaseRevokeRequest(ID=lease.id)
                    await self._stub.call(methods.LEASE_REVOKE, revocation, _TIMEOUT)
            self._stub = next(self._members)
            await asyncio.sleep(_PAUSE)

    async def _grant(self) -> HeldLease:
        sent = time.monotonic()
        request = rpc_pb2.LeaseGrantRequest(TTL=TTL)
        granted = await self._stub.call(methods.LEASE_GRANT, request, _TIMEOUT)
        lease = HeldLease(granted.ID, sent + granted.TTL)
        put = rpc_pb2.PutRequest(key=lease.key.encode(), value=b"held", lease=lease.id)
        await self._stub.call(methods.PUT, put, _TIMEOUT)
        self._history.append(lease)
        return lease

    async def _hold(self, lease: HeldLease, stop: asyncio.Event) -> None:
        until = time.monotonic() + self._random.uniform(1, 6 * TTL)
        while (sent := time.monotonic()) < until and not stop.is_set():
            try:
                if ttl := await self._stub.renew(lease.id, _TIMEOUT):
                    lease.renewed_at = sent
                    lease.promised_until = sent + ttl
                    lease.renewals += 1
                    await self._try_lock(lease)
                elif sent > lease.promised_until:  # Revoking it earlier would hide its early end.
                    return
            except grpc.aio.AioRpcError:
                self._stub = next(self._members)
            await asyncio.sleep(_PAUSE)

    async def _try_lock(self, lease: HeldLease) -> None:
        txn = rpc_pb2.TxnRequest()
        txn.compare.add(key=_LOCK, target=rpc_pb2.Compare.CREATE, create_revision=0)
        txn.success.add(request_put=rpc_pb2.PutRequest(key=_LOCK, value=b"held", lease=lease.id))
        response = await self._stub.call(methods.TXN, txn, _TIMEOUT)
        if response.succeeded:
            lease.lock_revision = response.header.revision
            lease.locked_at = time.monotonic()


def check(history: Sequence[HeldLease], deleted_at: Mapping[str, float]) -> Iterator[str]:
    """Yield the violations. `deleted_at` is the watcher's, once all leases should have expired."""
    for lease in history:
        if lease.key not in deleted_at:
            yield f"the key of lease {lease.id:x} was never deleted"
        elif (early := lease.promised_until - deleted_at[lease.key]) > 0:
            yield f"lease {lease.id:x} was revoked at least {early:.1f} s early"
    holders = [lease for lease in history if lease.lock_revision]
    for first, second in pairwise(sorted(holders, key=lambda lease: lease.lock_revision)):
        if second.locked_at < first.promised_until:
            yield f"the lock had two holders: the leases {first.id:x} and {second.id:x}"
