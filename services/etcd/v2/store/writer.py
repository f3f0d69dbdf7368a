"""Proposes v2 writes, and plans them again if the store changed in the meantime.

A write takes effect when its transaction succeeds. A rejection is never based on the local state
alone, which may be out of date. It needs a read barrier or a failed transaction first, so that it
reflects a state that the cluster was in during the request.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, final

from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.auth.model import AuthInfo
from services.etcd.rpc.service_base import MAX_LAG, ServiceBase
from services.etcd.state.backend import Backend
from services.etcd.state.results import Result, ResultCallback
from services.etcd.state.state_machine import RequestField
from services.etcd.state.wire import entry
from services.etcd.v2.store.errors import V2Error
from services.etcd.v2.store.events import event_at
from services.etcd.v2.store.model import Event, Write
from services.etcd.v2.store.plan import Plan
from services.etcd.v2.store.transaction import Transaction, succeeded
from services.etcd.v2.store.tree import Tree

Outcome = Event | V2Error | EtcdError
Done = Callable[[Outcome], None]

_STRICT_ATTEMPTS: Final = 3
"""How often an update may lose to other writes of its key before it is no longer `strict`."""
_MAX_ATTEMPTS: Final = 50


@final
class Writer:
    """The state that all writes of one member share."""

    def __init__(self, backend: Backend, clock: Callable[[], int]) -> None:
        self.backend: Final = backend
        self.consensus: Final = backend.consensus
        self.machine: Final = backend.machine
        self.keyspace: Final = backend.machine.store.keyspace
        self.base: Final = ServiceBase(backend)
        self.clock: Final = clock
        self.counts: Final[dict[tuple[str, bool], int]] = {}
        """The number of finished writes, by action and success."""

    def tree(self) -> Tree:
        """Return the current tree."""
        return Tree(self.keyspace, self.keyspace.revision)

    def propose(self, txn: Transaction, info: AuthInfo, done: ResultCallback) -> None:
        """Propose a transaction, unless too many committed entries wait to be applied."""
        consensus = self.consensus
        if consensus.committed > consensus.applied + MAX_LAG:
            done(Result(0, error_code=ErrorCode.TOO_MANY_REQUESTS))
            return
        request_id = self.backend.next_id()
        consensus.propose(entry(request_id, info, RequestField.TXN, txn.encode()), request_id, done)


@final
class PendingWrite:
    """One write, from its arrival until `done` is called."""

    __slots__ = ("_attempts", "_done", "_now", "_plan", "_writer", "info", "request")

    def __init__(self, writer: Writer, request: Write, info: AuthInfo, done: Done) -> None:
        self._writer = writer
        self._done = done
        self.request: Final = request
        self.info: Final = info
        self._now = writer.clock()
        self._attempts = 0
        self._plan: Plan | None = None

    def start(self) -> None:
        """Run a PUT or a DELETE to its end."""
        try:
            plan = self._make_plan(self._writer.tree(), self.request.path)
        except (V2Error, EtcdError):
            plan = None  # The local state may be out of date, so plan again after a barrier.
        if plan is None:
            self._writer.consensus.read_barrier(self._after_barrier)
        else:
            self.propose(plan, self._applied)

    def _after_barrier(self, error_code: ErrorCode | None) -> None:
        if error_code is not None:
            self.finish(EtcdError(error_code))
            return
        plan = self.plan(self._writer.tree(), self.request.path)
        if plan is not None:
            self.propose(plan, self._applied)

    def _applied(self, result: Result) -> None:
        if self.settle(result):
            return
        # Later entries may have been applied too. Judge the write first by the state that made it
        # fail, or a key that keeps being created and deleted could fail it for ever.
        if self.plan(Tree(self._writer.keyspace, result.revision), self.request.path) is not None:
            self._after_barrier(None)

    # --- the steps, which `in_order` uses too

    def plan(self, tree: Tree, path: bytes) -> Plan | None:
        """Plan against a state that is known to be recent. Return None if that ends the write."""
        try:
            return self._make_plan(tree, path)
        except (V2Error, EtcdError) as error:
            rejection: Outcome = error
        self.finish(rejection)
        return None

    def _make_plan(self, tree: Tree, path: bytes) -> Plan:
        full = self._writer.machine.alarms.growth_error is not None
        return Plan(tree, self.request, path, self._now, self._attempts < _STRICT_ATTEMPTS, full)

    def propose(self, plan: Plan, applied: ResultCallback) -> None:
        """Propose a plan, subject to the quota. `applied` must pass the result to `settle`.

        A deletion is always proposed. Another write is refused if it would take the space that is
        reserved for root. If it exceeds the quota, it also raises the NOSPACE alarm.
        """
        self._plan = plan
        self._attempts += 1
        writer = self._writer
        deletes = self.request.method == "DELETE"
        if not deletes and writer.base.in_reserve(plan.txn.growth, self.info.username):
            applied(Result(0, error_code=ErrorCode.NO_SPACE))
            return
        if deletes or writer.base.within_quota(plan.txn.growth):
            writer.propose(plan.txn, self.info, applied)
            return
        try:
            writer.base.reject_no_space(lambda code: applied(Result(0, error_code=code)))
        except EtcdError as error:
            applied(Result(0, error_code=error.error_code))

    def settle(self, result: Result) -> bool:
        """End the write with the result of its proposal. Return False if it needs another plan."""
        plan = self._plan
        error_code = result.error_code
        assert plan is not None
        if error_code is None and succeeded(result):
            writer = self._writer
            event = event_at(
                writer.keyspace, result.revision, plan.action, plan.path, plan.is_dir, self._now
            )
            assert event is not None
            self.finish(event)
            return True
        # A deletion that was planned before the store became full can be planned without puts.
        can_retry = error_code is None or (
            error_code is ErrorCode.NO_SPACE and self.request.method == "DELETE"
        )
        if can_retry and self._attempts < _MAX_ATTEMPTS:
            return False
        self.finish(EtcdError(error_code or ErrorCode.TIMEOUT))
        return True

    def finish(self, outcome: Outcome) -> None:
        """Count the write and report its outcome."""
        counts = self._writer.counts
        kind = (self.request.action, isinstance(outcome, Event))
        counts[kind] = counts.get(kind, 0) + 1
        self._done(outcome)
