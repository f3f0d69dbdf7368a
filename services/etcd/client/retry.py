"""The retry policy.

A failed call is retried only if the retry cannot change the outcome: the request was never sent,
the server rejected it before acting on it, or the method is idempotent. This module only makes the
decision and does no I/O. `Calls` performs the retries.
"""

from __future__ import annotations

import random
from enum import Enum

import grpc

from services.etcd.client.errors import (
    INVALID_TOKEN,
    NO_LEADER,
    NOT_CAPABLE,
    NOT_FOR_LEARNERS,
    OLD_AUTH_REVISION,
    USER_EMPTY,
)
from services.lib.runtime.retry import Backoff

FIRST_PAUSE_S = 0.025
MAX_PAUSE_S = 1.0


class Effect(Enum):
    """The idempotency of a method."""

    REPEATABLE = "repeatable"
    """Idempotent: always safe to retry."""
    ONCE = "once"
    """Not idempotent: retry only if the request is known to have had no effect."""


class Verdict(Enum):
    """The action to take after a failed call."""

    FAIL = "fail"
    """Do not retry; raise the error."""
    UNKNOWN = "unknown"
    """Do not retry; the write may or may not have been applied."""
    ELSEWHERE = "elsewhere"
    """Retry, on another endpoint if there is one."""
    RENEW_TOKEN = "renew token"
    """Authenticate again, then retry."""


_TOKEN_ERRORS = frozenset({INVALID_TOKEN, OLD_AUTH_REVISION, USER_EMPTY})

_NEVER_SENT = (
    "failed to connect to all addresses",
    "no connection established",
    "DNS resolution failed",
)
"""Prefixes of gRPC's UNAVAILABLE messages for a request that was never sent."""
_REJECTED_UNAPPLIED = frozenset({NO_LEADER, NOT_CAPABLE, NOT_FOR_LEARNERS})
"""Errors that a member returns before it has acted on the request."""
_WRITE_FAILED = "Internal error from Core"
"""gRPC reports this instead of the real status if a stream closes during a write."""
_ABANDONED = (grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.CANCELLED)
_BROKEN_OFF = ("Stream removed", "Received RST_STREAM", "internal error")
"""Prefixes of the messages for a stream that was reset, and for a handler that crashed."""


def judge(effect: Effect, status: grpc.StatusCode, text: str, alone: bool = False) -> Verdict:
    """Decide how to handle a call that failed with this status and message.

    etcd returns UNAVAILABLE when a write may already be in the Raft log, for example after a leader
    change or a timeout. The exceptions are the errors that it returns before acting on the request.
    If the only endpoint (`alone`) is a learner, a retry would fail in the same way.
    """
    if text == NOT_FOR_LEARNERS and alone:
        return Verdict.FAIL
    if text in _TOKEN_ERRORS:
        return Verdict.RENEW_TOKEN
    if status is grpc.StatusCode.UNAVAILABLE or text == _WRITE_FAILED:
        had_no_effect = text in _REJECTED_UNAPPLIED or text.startswith(_NEVER_SENT)
        if effect is Effect.REPEATABLE or had_no_effect:
            return Verdict.ELSEWHERE
        return Verdict.UNKNOWN
    if effect is Effect.ONCE and (status in _ABANDONED or text.startswith(_BROKEN_OFF)):
        return Verdict.UNKNOWN
    return Verdict.FAIL


def pause_before(attempt: int) -> float:
    """Return the seconds to wait before retry 1, 2, …: exponential backoff with jitter."""
    return Backoff(FIRST_PAUSE_S, MAX_PAUSE_S).delay(attempt) * random.uniform(0.5, 1)
