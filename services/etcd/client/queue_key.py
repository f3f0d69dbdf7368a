"""The FIFO wait queue behind locks and elections: keys under a prefix, by create revision.

The key layout is `PREFIX/LEASE`, with the lease ID in hexadecimal. etcd's own recipes use the same
layout, so this client interoperates with other clients and with etcd's Lock and Election services.
"""

from __future__ import annotations

from services.etcd.client.kv import Kv
from services.etcd.client.ops import (
    Compare,
    Delete,
    Get,
    Put,
    SortOrder,
    SortTarget,
    Text,
    Txn,
    as_bytes,
)
from services.etcd.client.results import EventType, GetResult, Header
from services.etcd.client.session import Session
from services.etcd.client.watch import Watches
from services.etcd.client.watch_state import WatchSpec


def first_in_line(prefix: bytes) -> Get:
    """Return the operation that reads the oldest key under `prefix`: the head of the queue."""
    return Get(prefix, prefix=True, limit=1, order=SortOrder.ASCEND, target=SortTarget.CREATE)


class QueueKey:
    """One session's entry in a named wait queue."""

    def __init__(self, kv: Kv, watches: Watches, session: Session, name: Text) -> None:
        self._kv = kv
        self._watches = watches
        self._session = session
        self.prefix = as_bytes(name) + b"/"
        self.key = b""
        self.revision = 0
        """The create revision of `key`. It orders the queue and serves as a fencing token."""
        self.header = Header()

    async def enter(self, value: Text = b"") -> bool:
        """Join the queue, or keep the existing entry. Return whether the entry is at the head.

        This is a single idempotent transaction. If the response is lost, the retry finds the key
        that the first attempt created.
        """
        # Set the key before the request, so that `leave` works if this call is cancelled in flight.
        key = self.prefix + b"%x" % self._session.lease_id
        self.key = key
        get_head = first_in_line(self.prefix)
        txn = (
            Txn()
            .when(Compare.create_revision(key).equals(0))
            .then(Put(key, value, lease=self._session.lease_id), get_head)
            .otherwise(Get(key), get_head)
        )
        result = await self._kv.do(txn, repeatable=True)
        own_entry, head = result.results
        self.header = result.header
        self.revision = result.header.revision
        # If the key already existed, the transaction has read it instead of creating it.
        if isinstance(own_entry, GetResult) and own_entry.first is not None:
            self.revision = own_entry.first.create_revision
        assert isinstance(head, GetResult), "the second operation of both branches is a range"
        return head.first is None or head.first.create_revision == self.revision

    async def wait_first(self) -> None:
        """Wait until all earlier entries are deleted. Only the direct predecessor is watched.

        Raises:
            LeaseLostError: the session was lost while waiting.
        """
        get_predecessor = Get(
            self.prefix,
            prefix=True,
            limit=1,
            order=SortOrder.DESCEND,
            target=SortTarget.CREATE,
            max_create_revision=self.revision - 1,
        )
        while (result := await self._kv.do(get_predecessor)).first is not None:
            deletion = self._wait_deleted(result.first.key, result.header.revision + 1)
            await self._session.while_held(deletion)
        self.header = result.header
        self._session.check()

    async def leave(self) -> None:
        """Delete this session's entry, if there is one."""
        if not self.key:
            return
        await self._kv.do(Delete(self.key), repeatable=True)
        self.key = b""
        self.revision = 0

    async def _wait_deleted(self, key: bytes, revision: int) -> None:
        ignore = frozenset({EventType.PUT})
        spec = WatchSpec(key, start_revision=revision, ignore=ignore)
        async with self._watches.watch(spec) as watch:
            async for batch in watch:
                if batch.events:
                    return
