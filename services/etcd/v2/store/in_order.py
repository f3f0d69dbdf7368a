"""Creates in-order keys, which upstream names after the index of their creation.

A transaction must name its key before its revision is known. A member therefore proposes its POSTs
in batches: after a read barrier, it numbers them from the next revision on. Each one writes its
name to `SEQUENCE`, and requires that no other in-order key was created since the barrier or since
the preceding name. So names increase in commit order. A name equals the revision unless other
writes come between, or an import has raised `SEQUENCE` beyond the revision.

Batches from different members conflict, and the leader would nearly always win. A member that keeps
losing writes a key under `TURNS`. While such keys exist, members propose in order of arrival.
Turns only provide fairness: the names are correct whether or not a member respects them.
"""

from __future__ import annotations

import asyncio
from collections import deque
from functools import partial

from services.etcd.api.errors import EtcdError
from services.etcd.auth.model import AuthInfo
from services.etcd.mvcc.query import RangeQuery
from services.etcd.mvcc.record import create_revision, key_of
from services.etcd.state.results import Result
from services.etcd.v2.store.layout import SEQUENCE, TURNS, read_sequence
from services.etcd.v2.store.transaction import Transaction
from services.etcd.v2.store.tree import Tree
from services.etcd.v2.store.writer import PendingWrite, Writer

_MAX_BATCH = 1000
_LOSSES_BEFORE_TURN = 2
_POLL_SECONDS = 0.002
TURN_SECONDS = 1.0
"""How long a member may keep its turn. After that, it is presumed to have failed."""


class Sequencer:
    """The queue of one member's POST requests."""

    def __init__(self, writer: Writer) -> None:
        self._writer = writer
        self._turn = TURNS + b"%x" % writer.backend.member_id
        self._queue: deque[PendingWrite] = deque()
        self._task: asyncio.Task[None] | None = None

    def add(self, write: PendingWrite) -> None:
        """Run a POST to its end."""
        self._queue.append(write)
        if self._task is None or self._task.done():
            self._task = asyncio.get_running_loop().create_task(self._run())

    async def _run(self) -> None:
        queue = self._queue
        losses = 0
        while queue:
            info = queue[-1].info  # Turn keys are written with the newest request's identity.
            if losses >= _LOSSES_BEFORE_TURN or self._turns():
                await self._wait_for_turn(info)
            batch = [queue.popleft() for _ in range(min(len(queue), _MAX_BATCH))]
            lost = await self._propose(batch)
            queue.extendleft(reversed(lost))
            losses = losses + 1 if lost else 0
            if not lost and (turn := self._writer.keyspace.get(self._turn)):
                await self._end_turn(turn, info)

    async def _propose(self, batch: list[PendingWrite]) -> list[PendingWrite]:
        """Propose a batch, and return the writes that need another attempt."""
        try:
            await self._writer.base.barrier()
        except EtcdError as error:
            # The writes that arrived during the barrier should not wait for a second timeout.
            while self._queue:
                batch.append(self._queue.popleft())
            for write in batch:
                write.finish(error)
            return []

        lost: list[PendingWrite] = []
        all_applied = asyncio.Event()
        outstanding = 0

        def applied(write: PendingWrite, result: Result) -> None:
            nonlocal outstanding
            outstanding -= 1
            if not outstanding:
                all_applied.set()
            if not write.settle(result):
                lost.append(write)

        tree = self._writer.tree()
        sequence = tree.record(SEQUENCE)
        previous_name = b""
        last_number = max(tree.revision, read_sequence(sequence))
        for write in batch:
            number = _next_free(tree, write.request.path, last_number)
            plan = write.plan(tree, write.request.path + b"/%020d" % number)
            if plan is None:
                continue
            if previous_name:
                plan.txn.require_value(SEQUENCE, previous_name)
            else:
                plan.txn.require_unchanged(SEQUENCE, sequence)
            last_number = number
            previous_name = b"%020d" % number
            plan.txn.put(SEQUENCE, previous_name)
            outstanding += 1
            write.propose(plan, partial(applied, write))
        if outstanding:
            # A proposal that is refused at once may already have set the event.
            all_applied.clear()
            await all_applied.wait()
        return lost

    # --- turns

    def _turns(self) -> list[bytes]:
        """Return the records of the waiting members, oldest first."""
        prefix_end = TURNS.removesuffix(b"/") + b"0"  # "0" is the character after "/"
        query = RangeQuery(TURNS, prefix_end)
        return sorted(self._writer.machine.store.range(query).records, key=create_revision)

    async def _wait_for_turn(self, info: AuthInfo) -> None:
        """Join the waiting members, and return when this member is first or cannot write."""
        backend = self._writer.backend
        if self._writer.keyspace.get(self._turn) is None:
            txn = Transaction()
            txn.put(self._turn, b"")
            if not await self._commit(txn, info):
                return
        # Watch the member that is first, and end its turn if it keeps it for too long.
        current_turn = b""
        turn_started = 0.0
        while (turns := self._turns()) and key_of(turns[0]) != self._turn:
            if turns[0] != current_turn:
                current_turn = turns[0]
                turn_started = backend.now()
            elif backend.now() - turn_started > TURN_SECONDS:
                ended = await self._end_turn(current_turn, info)
                if not ended:
                    return
            await asyncio.sleep(_POLL_SECONDS)

    async def _end_turn(self, record: bytes, info: AuthInfo) -> bool:
        txn = Transaction()
        txn.require_unchanged(key_of(record), record)
        txn.delete(key_of(record))
        return await self._commit(txn, info)

    async def _commit(self, txn: Transaction, info: AuthInfo) -> bool:
        """Propose a transaction, and return whether it was applied."""
        result: asyncio.Future[Result] = asyncio.get_running_loop().create_future()
        self._writer.propose(txn, info, lambda r: None if result.done() else result.set_result(r))
        return (await result).error_code is None


def _next_free(tree: Tree, directory: bytes, number: int) -> int:
    """Return the first number after `number` that no client has used as a name in the directory."""
    number += 1
    while tree.node(directory + b"/%020d" % number) is not None:
        number += 1
    return number
