"""The KV service: Range, Put, DeleteRange, Txn and Compact.

Calls arrive in batches, one batch per event loop iteration, with their requests already parsed by
`wire`. A write is proposed to Raft and gets its response once it is applied. All linearizable reads
in a batch share one read barrier.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from functools import partial
from typing import NamedTuple, Protocol, TypeVar

from services.etcd.api import rpc_pb2
from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.rpc.service_base import KV_OVERHEAD, Caller, ServiceBase, TokenNotApplied
from services.etcd.state.results import Result
from services.etcd.state.state_machine import RequestField
from services.etcd.state.transactions import is_read_only, is_serializable, max_growth
from services.etcd.state.validation import check_key, check_put, check_txn
from services.etcd.state.wire import Put, Range, parse_txn
from services.lib.transport.errors import Status


class Call(Caller, Protocol):
    """One unary call in a batch, from the gRPC transport or the JSON gateway."""

    def reply(self, response: bytes) -> None:
        """End the call with this serialised response."""

    def fail(self, status: Status, message: str = "") -> None:
        """End the call with an error status."""


class PutCall(Call, Protocol):
    """A Put call."""

    request: Put


class RangeCall(Call, Protocol):
    """A Range call."""

    request: Range


class ParsedTxn(NamedTuple):
    """A TxnRequest, both parsed and as the canonical bytes for the Raft log."""

    message: rpc_pb2.TxnRequest
    raw: bytes


class TxnCall(Call, Protocol):
    """A Txn call."""

    request: ParsedTxn


class DeleteCall(Call, Protocol):
    """A DeleteRange call."""

    request: rpc_pb2.DeleteRangeRequest


_C = TypeVar("_C", bound=Call)


def read_txn(raw: bytes) -> ParsedTxn:
    """Parse a TxnRequest. Raises DecodeError if it is malformed."""
    return ParsedTxn(*parse_txn(raw))


class KvService:
    """The handlers of the KV service."""

    def __init__(self, base: ServiceBase) -> None:
        self._base = base

    # --- writing

    def put(self, calls: Iterable[PutCall]) -> None:
        """Handle a batch of Put calls."""
        for call in calls:
            self._guard(call, self._put)

    def _put(self, call: PutCall) -> None:
        base, put = self._base, call.request
        base.admit(call)
        raw = put.raw
        if base.strict and base.in_reserve(KV_OVERHEAD + len(raw), call.peer.common_name):
            raise EtcdError(ErrorCode.NO_SPACE)
        if not base.within_quota(KV_OVERHEAD + len(raw)):
            base.reject_no_space(partial(_reject, call))
            return
        if put.ignore_value or put.ignore_lease or not put.key:
            check_put(put)
        base.propose(
            base.identify_nowait(call), RequestField.PUT, raw, partial(self._applied, call)
        )

    def delete_range(self, calls: Iterable[DeleteCall]) -> None:
        """Handle a batch of DeleteRange calls."""
        for call in calls:
            self._guard(call, self._delete)

    def _delete(self, call: DeleteCall) -> None:
        base, request = self._base, call.request
        base.admit(call)
        check_key(request.key)
        payload = request.SerializeToString()
        base.propose(
            base.identify_nowait(call),
            RequestField.DELETE_RANGE,
            payload,
            partial(self._applied, call),
        )

    def _applied(self, call: Call, result: Result) -> None:
        if result.error_code is None:
            call.reply(self._base.header(result.revision) + result.body)
        else:
            _reject(call, result.error_code)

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
                self._guard(call, self._range)
            else:
                waiting.append(call)
        if waiting:
            self._base.consensus.read_barrier(partial(self._after_barrier, waiting))

    def _after_barrier(self, calls: list[RangeCall], error_code: ErrorCode | None) -> None:
        for call in calls:
            if error_code is None:
                self._guard(call, self._range)
            else:
                _reject(call, error_code)

    def _range(self, call: RangeCall) -> None:
        base = self._base
        revision, body = base.machine.range(base.identify_nowait(call), call.request)
        call.reply(base.header(revision) + body)

    # --- transactions

    def txn(self, calls: Iterable[TxnCall]) -> None:
        """Handle a batch of Txn calls."""
        for call in calls:
            self._guard(call, self._txn)

    def _txn(self, call: TxnCall) -> None:
        base, request = self._base, call.request.message
        base.admit(call)
        growth = max_growth(request, KV_OVERHEAD)
        if base.strict and base.in_reserve(growth, call.peer.common_name):
            raise EtcdError(ErrorCode.NO_SPACE)
        if not base.within_quota(growth):
            base.reject_no_space(partial(_reject, call))
            return
        check_txn(request, base.backend.settings.max_txn_ops)
        if not is_read_only(request):
            raw = call.request.raw
            base.propose(
                base.identify_nowait(call), RequestField.TXN, raw, partial(self._applied, call)
            )
        elif is_serializable(request):
            self._read_txn(call)
        else:
            base.consensus.read_barrier(partial(self._resume, call, self._read_txn))

    def _read_txn(self, call: TxnCall) -> None:
        base = self._base
        revision, body = base.machine.read_txn(base.identify_nowait(call), call.request.message)
        call.reply(base.header(revision) + body)

    # --- compaction

    async def compact(self, request: rpc_pb2.CompactionRequest, call: Caller) -> bytes:
        """Compact the store. With `physical`, also sweep the old revisions before responding."""
        base = self._base
        base.admit(call)
        await base.check_authenticated(call)
        await base.propose_and_wait(call, RequestField.COMPACTION, request.SerializeToString())
        if request.physical:
            while base.machine.store.sweep():
                await asyncio.sleep(0)
        return base.header_now()

    # --- helpers

    def _guard(self, call: _C, action: Callable[[_C], None]) -> None:
        """Run `action`, and fail the call on an EtcdError.

        If the call's token comes from an entry that is not applied yet, retry once it is applied.
        """
        try:
            action(call)
        except EtcdError as error:
            call.fail(error.status, error.message)
        except TokenNotApplied as pending:
            self._base.consensus.wait_applied(pending.index, partial(self._resume, call, action))

    def _resume(self, call: _C, action: Callable[[_C], None], error_code: ErrorCode | None) -> None:
        if error_code is None:
            self._guard(call, action)
        else:
            _reject(call, error_code)


def _reject(call: Call, error_code: ErrorCode) -> None:
    call.fail(error_code.status, error_code.text)
