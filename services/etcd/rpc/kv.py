"""The KV service: Range, Put, DeleteRange, Txn and Compact.

Calls arrive in batches, one batch per event loop iteration, with their requests already parsed by
`wire`. A write is proposed to Raft and gets its response once it is applied. All linearizable reads
in a batch share one read barrier.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from typing import Protocol

from services.etcd.api import rpc_pb2
from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.rpc.batched import Call, guard, has_space, propose, resume
from services.etcd.rpc.range_responses import RangeCall, RangeResponder
from services.etcd.rpc.service_base import KV_OVERHEAD, Caller, ServiceBase
from services.etcd.state.state_machine import RequestField
from services.etcd.state.sweeping import free_compacted
from services.etcd.state.transactions import is_read_only, is_serializable, max_growth
from services.etcd.state.txn_request import Txn
from services.etcd.state.validation import check_key, check_put, check_txn
from services.etcd.state.wire import Put


class PutCall(Call, Protocol):
    """A Put call."""

    request: Put


class TxnCall(Call, Protocol):
    """A Txn call."""

    request: Txn


class DeleteCall(Call, Protocol):
    """A DeleteRange call."""

    request: rpc_pb2.DeleteRangeRequest


class KvService:
    """The handlers of the KV service."""

    def __init__(self, base: ServiceBase) -> None:
        self._base = base
        self._ranges = RangeResponder(base)

    # --- writing

    def put(self, calls: Iterable[PutCall]) -> None:
        """Handle a batch of Put calls."""
        for call in calls:
            guard(self._base, call, self._put)

    def _put(self, call: PutCall) -> None:
        base = self._base
        put = call.request
        base.admit(call)
        if not has_space(base, call, KV_OVERHEAD + len(put.raw)):
            return
        # Only these puts can be invalid, so all others skip the call.
        if put.ignore_value or put.ignore_lease or not put.key:
            check_put(put)
        propose(base, call, RequestField.PUT, put.raw)

    def delete_range(self, calls: Iterable[DeleteCall]) -> None:
        """Handle a batch of DeleteRange calls."""
        for call in calls:
            guard(self._base, call, self._delete)

    def _delete(self, call: DeleteCall) -> None:
        base = self._base
        request = call.request
        base.admit(call)
        check_key(request.key)
        propose(base, call, RequestField.DELETE_RANGE, request.SerializeToString())

    # --- reading

    def range(self, calls: Iterable[RangeCall]) -> None:
        """Handle a batch of Range calls."""
        waiting: list[RangeCall] = []
        for call in calls:
            serializable = call.request.serializable
            try:
                self._base.admit(call, allow_learner=serializable)
                check_key(call.request.query.key)
            except EtcdError as error:
                call.fail(error.status, error.message)
                continue
            if serializable:
                guard(self._base, call, self._ranges.answer)
            else:
                waiting.append(call)
        if waiting:
            self._base.consensus.read_barrier(partial(self._after_barrier, waiting))

    def _after_barrier(self, calls: list[RangeCall], error_code: ErrorCode | None) -> None:
        for call in calls:
            resume(self._base, call, self._ranges.answer, error_code)

    # --- transactions

    def txn(self, calls: Iterable[TxnCall]) -> None:
        """Handle a batch of Txn calls."""
        for call in calls:
            guard(self._base, call, self._txn)

    def _txn(self, call: TxnCall) -> None:
        base = self._base
        request = call.request
        base.admit(call)
        if not has_space(base, call, max_growth(request, KV_OVERHEAD)):
            return
        check_txn(request, base.backend.settings.max_txn_ops)
        if not is_read_only(request):
            propose(base, call, RequestField.TXN, request.raw, request)
        elif is_serializable(request):
            self._read_txn(call)
        else:
            base.consensus.read_barrier(partial(resume, base, call, self._read_txn))

    def _read_txn(self, call: TxnCall) -> None:
        base = self._base
        revision, body = base.machine.read_txn(base.identify_nowait(call), call.request)
        call.reply(base.header(revision) + body)

    # --- compaction

    async def compact(self, request: rpc_pb2.CompactionRequest, call: Caller) -> bytes:
        """Compact the store. With `physical`, also sweep the old revisions before responding."""
        base = self._base
        base.admit(call)
        await base.check_authenticated(call)
        await base.propose_and_wait(call, RequestField.COMPACTION, request.SerializeToString())
        if request.physical:
            await free_compacted(base.machine.store)
        return base.header_now()
