"""The Lock service: a server-side implementation of the client's mutex recipe.

Each contender creates a key under the lock's name, attached to its lease. The contender with the
oldest key holds the lock. The lock is released when that key is deleted, by Unlock or by lease
expiry.
"""

from __future__ import annotations

from services.etcd.api import lock_pb2, rpc_pb2
from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.rpc.recipes import Recipes, created_at, first_created, put_op, range_op
from services.etcd.rpc.service_base import Caller


class LockService:
    """The handlers of the Lock service."""

    def __init__(self, recipes: Recipes) -> None:
        self._recipes = recipes

    async def lock(self, request: lock_pb2.LockRequest, call: Caller) -> bytes:
        """Wait until the lock is acquired. A caller that disconnects first leaves the queue."""
        recipes = self._recipes
        recipes.base.admit(call)
        lease = await recipes.lease_for(call, request.lease)
        prefix = request.name + b"/"
        key = prefix + b"%x" % lease
        read_holder = range_op(first_created(prefix))
        result = await recipes.txn(
            call,
            created_at(key, 0),
            success=(put_op(key, b"", lease), read_holder),
            failure=(range_op(rpc_pb2.RangeRequest(key=key)), read_holder),
        )
        own_revision = result.header.revision
        if not result.succeeded:  # the key exists already, and keeps its place in the queue
            own_revision = result.responses[0].response_range.kvs[0].create_revision
        holders = result.responses[1].response_range.kvs
        header = result.header
        if holders and holders[0].create_revision != own_revision:
            async with recipes.queued(call, key, own_revision):
                await recipes.wait_for_turn(call, prefix, own_revision - 1)
                # The caller's lease may have expired during the wait, and taken the key with it.
                own_key = await recipes.range(call, rpc_pb2.RangeRequest(key=key))
                if not own_key.kvs:
                    raise EtcdError(ErrorCode.SESSION_EXPIRED)
            header = own_key.header
        return lock_pb2.LockResponse(header=header, key=key).SerializeToString()

    async def unlock(self, request: lock_pb2.UnlockRequest, call: Caller) -> bytes:
        """Release a lock. Succeeds even if the lock is not held."""
        self._recipes.base.admit(call)
        done = await self._recipes.delete(call, request.key)
        return lock_pb2.UnlockResponse(header=done.header).SerializeToString()
