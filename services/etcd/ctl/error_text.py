"""Translation of client errors into the error messages of upstream etcdctl."""

from __future__ import annotations

import grpc

from services.etcd.client.errors import (
    AuthenticationError,
    DeadlineError,
    EtcdError,
    OutcomeUnknownError,
    ServerError,
    UnusableEndpointError,
    is_from_etcd,
)
from services.etcd.ctl.errors import CtlError, ExitCode

DEADLINE_EXCEEDED = "context deadline exceeded"


def error_message(error: EtcdError) -> str:
    """Return the message that upstream prints for this error. Scripts match on these messages."""
    if isinstance(error, UnusableEndpointError):
        return f"{DEADLINE_EXCEEDED}: {error.message}"
    if isinstance(error, DeadlineError) or (isinstance(error, OutcomeUnknownError) and error.late):
        return DEADLINE_EXCEEDED
    if isinstance(error, ServerError) and not is_from_etcd(error.message):
        return f"rpc error: code = {_go_name(error.status)} desc = {error.message}"
    if isinstance(error, OutcomeUnknownError) and not is_from_etcd(error.message):
        return f"rpc error: code = Unavailable desc = {error.message}"
    return error.message


def to_ctl_error(error: EtcdError, code: int = ExitCode.ERROR, template: str = "{}") -> CtlError:
    """Convert a client error to the CtlError that ends the command.

    `code` is the exit code and `template` is a format string for the message. Both are ignored for
    an authentication failure, which counts as a connection error.
    """
    if isinstance(error, AuthenticationError):
        return CtlError(
            error_message(error), ExitCode.BAD_CONNECTION, error.advice, command=error.command
        )
    return CtlError(
        template.format(error_message(error)), code, error.advice, command=error.command
    )


def cancel_reason(error: EtcdError) -> str:
    """Return the reason for a watch cancellation, in upstream's wording."""
    if isinstance(error, ServerError) and error.status not in _UNPREFIXED_CODES:
        return f"rpc error: code = {_go_name(error.status)} desc = {error.message}"
    return error_message(error)


_UNPREFIXED_CODES = frozenset({grpc.StatusCode.CANCELLED, grpc.StatusCode.OUT_OF_RANGE})
"""The codes that the client itself assigns, to a reason without a status and to a compaction."""


def _go_name(status: grpc.StatusCode) -> str:
    if status is grpc.StatusCode.CANCELLED:
        return "Canceled"
    return "".join(part.capitalize() for part in status.name.split("_"))
