"""Leader election, compatible with `concurrency.Election` of etcd's Go client."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator

from services.etcd.client.errors import LeaseLostError
from services.etcd.client.kv import Kv
from services.etcd.client.ops import Compare, Put, Text, Txn, as_bytes, prefix_end
from services.etcd.client.queue_key import QueueKey, first_in_line
from services.etcd.client.results import Event, EventType, GetResult, Header, KeyValue
from services.etcd.client.session import Session
from services.etcd.client.watch import Watches
from services.etcd.client.watch_state import WatchSpec


class Election:
    """A named leader election. Candidates need a session, observers do not."""

    def __init__(
        self, kv: Kv, watches: Watches, name: Text, session: Session | None = None
    ) -> None:
        self._kv = kv
        self._watches = watches
        self._prefix = as_bytes(name) + b"/"
        self._entry = None if session is None else QueueKey(kv, watches, session, name)

    @property
    def key(self) -> bytes:
        """This candidate's key, or empty if it is not campaigning."""
        return self._candidate.key

    @property
    def revision(self) -> int:
        """The create revision of this candidate's key. It increases with each new leader."""
        return self._candidate.revision

    @property
    def _candidate(self) -> QueueKey:
        if self._entry is None:
            raise TypeError("an election without a session can only be observed")
        return self._entry

    async def campaign(self, value: Text) -> None:
        """Wait until this session is elected leader. Observers then see `value`.

        If the call is cancelled, the candidate withdraws from the election.

        Raises:
            LeaseLostError: the session ended before it was elected.
        """
        entry = self._candidate
        try:
            first = await entry.enter(value)
            if entry.revision != entry.header.revision:
                await self.proclaim(value)  # the key already existed, so update its value
            if not first:
                await entry.wait_first()
        except asyncio.CancelledError:
            await entry.leave()
            raise

    async def proclaim(self, value: Text) -> None:
        """Update the leader's value without a new election.

        Raises:
            LeaseLostError: this session is no longer the leader or a candidate.
        """
        entry = self._candidate
        lease = int(entry.key.rpartition(b"/")[2], 16)
        txn = (
            Txn()
            .when(Compare.create_revision(entry.key).equals(entry.revision))
            .then(Put(entry.key, value, lease=lease))
        )
        if not (await self._kv.do(txn, repeatable=True)).succeeded:
            raise LeaseLostError("the session is no longer a candidate")

    async def resign(self) -> None:
        """Give up leadership, so that the next candidate is elected."""
        await self._candidate.leave()

    async def leader(self) -> KeyValue | None:
        """Return the current leader's key and value, or None if there is no leader."""
        return (await self._kv.do(first_in_line(self._prefix))).first

    async def observe(self) -> AsyncGenerator[GetResult]:
        """Yield the current leader's key and value, and then every change of leader or value.

        If a leader proclaims several values in quick succession, only the latest is guaranteed to
        be yielded.
        """
        while True:
            result = await self._kv.do(first_in_line(self._prefix))
            seen_until = result.header.revision
            if result.first is None:
                result = await self._first_candidate(seen_until + 1)
                # The header may be newer than the candidate's resignation.
                seen_until = result.kvs[0].mod_revision
            yield result
            spec = WatchSpec(result.kvs[0].key, start_revision=seen_until + 1)
            async with self._watches.watch(spec) as watch:
                async for batch in watch:
                    if any(event.type is EventType.DELETE for event in batch.events):
                        break
                    if batch.events:
                        yield _as_get(batch.events[-1], batch.header)

    async def _first_candidate(self, revision: int) -> GetResult:
        spec = WatchSpec(
            self._prefix,
            prefix_end(self._prefix),
            start_revision=revision,
            ignore=frozenset({EventType.DELETE}),
        )
        async with self._watches.watch(spec) as watch:
            async for batch in watch:
                if batch.events:
                    return _as_get(batch.events[0], batch.header)
        raise LeaseLostError("the client was closed")


def _as_get(event: Event, header: Header) -> GetResult:
    return GetResult(header, (event.kv,), False, 1)
