"""The Election service: a server-side implementation of the client's election recipe.

Each candidate creates a key under the election's name, attached to its lease. The candidate with
the oldest key is the leader, and that key's value is the leader's proclaimed value.
"""

from __future__ import annotations

from contextlib import aclosing

from services.etcd.api import election_pb2, kv_pb2, rpc_pb2
from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.mvcc.record import mod_revision
from services.etcd.rpc.calls import StreamCaller
from services.etcd.rpc.recipes import (
    Recipes,
    created_at,
    first_created,
    prefix_end,
    put_op,
    range_op,
)
from services.etcd.rpc.require_leader import fail_on_leader_loss
from services.etcd.rpc.service_base import Caller


class ElectionService:
    """The handlers of the Election service."""

    def __init__(self, recipes: Recipes) -> None:
        self._recipes = recipes

    async def campaign(self, request: election_pb2.CampaignRequest, call: Caller) -> bytes:
        """Wait until the caller is elected. A caller that disconnects first is withdrawn."""
        recipes = self._recipes
        recipes.base.admit(call)
        lease = await recipes.lease_for(call, request.lease)
        prefix = request.name + b"/"
        key = prefix + b"%x" % lease
        result = await recipes.txn(
            call,
            created_at(key, 0),
            success=(put_op(key, request.value, lease),),
            failure=(range_op(rpc_pb2.RangeRequest(key=key)),),
        )
        revision = result.header.revision  # The key's create revision is its place in the queue.
        header = result.header
        if not result.succeeded:  # the caller is a candidate already, and keeps its place
            own = result.responses[0].response_range.kvs[0]
            revision = own.create_revision
            if own.value != request.value:
                await self._proclaim(call, key, revision, request.value, lease)
        async with recipes.queued(call, key, revision):
            await recipes.wait_for_turn(call, prefix, revision - 1)
        leader = election_pb2.LeaderKey(name=request.name, key=key, rev=revision, lease=lease)
        return election_pb2.CampaignResponse(header=header, leader=leader).SerializeToString()

    async def proclaim(self, request: election_pb2.ProclaimRequest, call: Caller) -> bytes:
        """Update the leader's value. Fails if the caller is no longer the leader."""
        self._recipes.base.admit(call)
        leader = _leader(request)
        lease = await self._recipes.lease_for(call, leader.lease)
        header = await self._proclaim(call, leader.key, leader.rev, request.value, lease)
        return election_pb2.ProclaimResponse(header=header).SerializeToString()

    async def _proclaim(
        self, call: Caller, key: bytes, revision: int, value: bytes, lease: int
    ) -> rpc_pb2.ResponseHeader:
        ops = (put_op(key, value, lease),)
        result = await self._recipes.txn(call, created_at(key, revision), ops)
        if not result.succeeded:
            raise EtcdError(ErrorCode.ELECTION_NOT_LEADER)
        return result.header

    async def resign(self, request: election_pb2.ResignRequest, call: Caller) -> bytes:
        """Give up leadership. Succeeds even if the caller is not the leader."""
        self._recipes.base.admit(call)
        leader = _leader(request)
        deletion = rpc_pb2.DeleteRangeRequest(key=leader.key)
        result = await self._recipes.txn(
            call,
            created_at(leader.key, leader.rev),
            (rpc_pb2.RequestOp(request_delete_range=deletion),),
        )
        return election_pb2.ResignResponse(header=result.header).SerializeToString()

    async def leader(self, request: election_pb2.LeaderRequest, call: Caller) -> bytes:
        """Return the current leader."""
        self._recipes.base.admit(call)
        found = await self._recipes.range(call, first_created(request.name + b"/"))
        if not found.kvs:
            raise EtcdError(ErrorCode.ELECTION_NO_LEADER)
        response = election_pb2.LeaderResponse(header=found.header, kv=found.kvs[0])
        return response.SerializeToString()

    async def observe(
        self, request: election_pb2.LeaderRequest, call: StreamCaller[object]
    ) -> None:
        """Stream each leader and each value that it proclaims."""
        self._recipes.base.admit(call)
        prefix = request.name + b"/"
        with fail_on_leader_loss(self._recipes.base, call):
            while True:
                kv, revision = await self._next_leader(call, prefix)
                await self._send(call, kv, revision)
                await self._follow(call, kv.key, revision + 1)

    async def _next_leader(self, call: Caller, prefix: bytes) -> tuple[kv_pb2.KeyValue, int]:
        """Wait until there is a leader. Return its key and the revision at which it was seen."""
        found = await self._recipes.range(call, first_created(prefix))
        if found.kvs:
            return found.kvs[0], found.header.revision
        events = self._recipes.events(call, prefix, prefix_end(prefix), found.header.revision)
        async with aclosing(events):
            async for event in events:
                if not event.is_delete:
                    return kv_pb2.KeyValue.FromString(event.record), mod_revision(event.record)
        raise EtcdError(ErrorCode.ELECTION_NO_LEADER)

    async def _follow(self, call: StreamCaller[object], key: bytes, revision: int) -> None:
        """Stream a leader's new values until its key is deleted."""
        async with aclosing(self._recipes.events(call, key, b"", revision)) as events:
            async for event in events:
                if event.is_delete:
                    return
                kv = kv_pb2.KeyValue.FromString(event.record)
                await self._send(call, kv, mod_revision(event.record))

    async def _send(self, call: StreamCaller[object], kv: kv_pb2.KeyValue, revision: int) -> None:
        response = election_pb2.LeaderResponse(kv=kv)
        await call.send(self._recipes.base.header(revision) + response.SerializeToString())


def _leader(
    request: election_pb2.ProclaimRequest | election_pb2.ResignRequest,
) -> election_pb2.LeaderKey:
    if not request.HasField("leader"):
        raise EtcdError(ErrorCode.MISSING_LEADER_KEY)
    return request.leader
