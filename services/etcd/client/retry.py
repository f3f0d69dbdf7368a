"""When a failed call may be tried again: the one place that decides.

A call is repeated only where that cannot change what etcd holds: the request never left this
machine, or etcd refused it before doing anything, or doing it twice is the same as once.
Deciding is pure; `Calls` carries it out.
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

FIRST_PAUSE_S = 0.025
MAX_PAUSE_S = 1.0


class Effect(Enum):
    """What doing a call twice does."""

    REPEATABLE = "repeatable"
    """No more than doing it once: repeat freely."""
    ONCE = "once"
    """Perhaps something else: repeat only what was surely not done."""


class Verdict(Enum):
    """What follows from a failure."""

    FAIL = "fail"
    """The answer is final."""
    UNKNOWN = "unknown"
    """A write of unknown outcome: final too."""
    ELSEWHERE = "elsewhere"
    """Try again, at another endpoint if there is one."""
    RENEW_TOKEN = "renew token"
    """Authenticate anew, then try again."""


_TOKEN_TEXTS = frozenset({INVALID_TOKEN, OLD_AUTH_REVISION, USER_EMPTY})

_NEVER_SENT = (
    "failed to connect to all addresses",
    "no connection established",
    "DNS resolution failed",
)
"""How gRPC's core words an UNAVAILABLE of a request that did not leave."""
_REFUSED_AT_ONCE = frozenset({NO_LEADER, NOT_CAPABLE, NOT_FOR_LEARNERS})
"""What a member says before it does anything."""
_WRITE_FAILED = "Internal error from Core"
"""What gRPC puts in place of the real status when a stream ends while a message is being sent."""


def judge(effect: Effect, status: grpc.StatusCode, text: str, alone: bool = False) -> Verdict:
    """What to do about a call that failed with this status and text.

    etcd's answers with UNAVAILABLE come when a write may already be in the log (the leader changed,
    the request timed out), but for those that it gives at once. A learner that is `alone`, without
    other endpoints to try, will not change its mind.
    """
    if text == NOT_FOR_LEARNERS and alone:
        return Verdict.FAIL
    if text in _TOKEN_TEXTS:
        return Verdict.RENEW_TOKEN
    if status is grpc.StatusCode.UNAVAILABLE or text == _WRITE_FAILED:
        at_once = text in _REFUSED_AT_ONCE or text.startswith(_NEVER_SENT)
        if effect is Effect.REPEATABLE or at_once:
            return Verdict.ELSEWHERE
        return Verdict.UNKNOWN
    if status is grpc.StatusCode.DEADLINE_EXCEEDED and effect is Effect.ONCE:
        return Verdict.UNKNOWN
    return Verdict.FAIL


def pause_before(attempt: int) -> float:
    """Seconds to wait before attempt 1, 2, …; chance spreads clients out."""
    ceiling: float = min(FIRST_PAUSE_S * 2.0 ** (attempt - 1), MAX_PAUSE_S)
    return ceiling * random.uniform(0.5, 1)
