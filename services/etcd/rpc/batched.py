"""What the handlers of batched methods share.

Their calls arrive in one batch per event loop iteration, already parsed. They are answered through
callbacks, because a task for each call would cost more than the call's own work.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Protocol, TypeVar

from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.rpc.service_base import Caller, ServiceBase, TokenNotApplied
from services.etcd.state.results import Result
from services.etcd.state.txn_request import Txn
from services.lib.transport.errors import Status


class Call(Caller, Protocol):
    """One unary call in a batch, from the gRPC transport or the JSON gateway."""

    def reply(self, response: bytes) -> None:
        """End the call with this serialised response."""

    def reply_in_parts(self, parts: Sequence[bytes]) -> None:
        """Like `reply`, for a large response that has not been joined."""

    def fail(self, status: Status, message: str = "") -> None:
        """End the call with an error status."""


_C = TypeVar("_C", bound=Call)


def guard(base: ServiceBase, call: _C, action: Callable[[_C], None]) -> None:
    """Run `action`, and fail the call on an EtcdError.

    If the call's token comes from an entry that is not applied yet, retry once it is applied.
    """
    try:
        action(call)
    except EtcdError as error:
        call.fail(error.status, error.message)
    except TokenNotApplied as pending:
        base.consensus.wait_applied(pending.index, partial(resume, base, call, action))


def resume(
    base: ServiceBase, call: _C, action: Callable[[_C], None], error_code: ErrorCode | None
) -> None:
    """Continue with `action` after a wait, unless the wait has failed."""
    if error_code is None:
        guard(base, call, action)
    else:
        reject(call, error_code)


def propose(
    base: ServiceBase, call: Call, field_number: int, payload: bytes, decoded: Txn | None = None
) -> None:
    """Propose a request as the caller, and answer the call once it is applied."""
    done = partial(_applied, base, call)
    base.propose(base.identify_nowait(call), field_number, payload, done, decoded)


def _applied(base: ServiceBase, call: Call, result: Result) -> None:
    if result.error_code is None:
        call.reply(base.header(result.revision) + result.body)
    else:
        reject(call, result.error_code)


def has_space(base: ServiceBase, call: Call, size: int) -> bool:
    """Return whether the caller may add `size` bytes to the store. If not, reject the call.

    A write beyond the quota also raises the NOSPACE alarm. A write into the reserve, the part of
    the quota that `--strict-cert-auth` keeps for root, is only rejected.
    """
    if base.strict and base.in_reserve(size, call.peer.common_name):
        reject(call, ErrorCode.NO_SPACE)
        return False
    if not base.within_quota(size):
        base.reject_no_space(partial(reject, call))
        return False
    return True


def reject(call: Call, error_code: ErrorCode) -> None:
    """End a call with one of etcd's errors."""
    call.fail(error_code.status, error_code.text)
