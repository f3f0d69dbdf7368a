"""Tests that a request which may already have been applied is never retried."""

from __future__ import annotations

import pytest
from grpc import StatusCode

from services.etcd.client import errors, methods
from services.etcd.client.methods import Method
from services.etcd.client.retry import MAX_PAUSE_S, Effect, Verdict, judge, pause_before

ONCE, REPEATABLE = Effect.ONCE, Effect.REPEATABLE


@pytest.mark.parametrize(
    ("effect", "status", "text", "verdict"),
    [
        (REPEATABLE, StatusCode.UNAVAILABLE, "Socket closed", Verdict.ELSEWHERE),
        (REPEATABLE, StatusCode.UNAVAILABLE, "etcdserver: leader changed", Verdict.ELSEWHERE),
        (ONCE, StatusCode.UNAVAILABLE, "Socket closed", Verdict.UNKNOWN),
        (ONCE, StatusCode.UNAVAILABLE, "etcdserver: leader changed", Verdict.UNKNOWN),
        (ONCE, StatusCode.UNAVAILABLE, "etcdserver: request timed out", Verdict.UNKNOWN),
        (ONCE, StatusCode.UNAVAILABLE, "etcdserver: no leader", Verdict.ELSEWHERE),
        (ONCE, StatusCode.UNAVAILABLE, "etcdserver: not capable", Verdict.ELSEWHERE),
        (ONCE, StatusCode.UNAVAILABLE, errors.NOT_FOR_LEARNERS, Verdict.ELSEWHERE),
        (
            ONCE,
            StatusCode.UNAVAILABLE,
            "failed to connect to all addresses; last error: refused",
            Verdict.ELSEWHERE,
        ),
        (REPEATABLE, StatusCode.INTERNAL, "Internal error from Core", Verdict.ELSEWHERE),
        (ONCE, StatusCode.INTERNAL, "Internal error from Core", Verdict.UNKNOWN),
        (REPEATABLE, StatusCode.INTERNAL, "cannot parse the request", Verdict.FAIL),
        (ONCE, StatusCode.INTERNAL, "Received RST_STREAM with error code 2", Verdict.UNKNOWN),
        (ONCE, StatusCode.RESOURCE_EXHAUSTED, "Stream removed (RST_STREAM)", Verdict.UNKNOWN),
        (ONCE, StatusCode.RESOURCE_EXHAUSTED, errors.NO_SPACE, Verdict.FAIL),
        (ONCE, StatusCode.CANCELLED, "context canceled", Verdict.UNKNOWN),
        (ONCE, StatusCode.UNKNOWN, "internal error", Verdict.UNKNOWN),
        (ONCE, StatusCode.DEADLINE_EXCEEDED, "Deadline Exceeded", Verdict.UNKNOWN),
        (REPEATABLE, StatusCode.DEADLINE_EXCEEDED, "Deadline Exceeded", Verdict.FAIL),
        (ONCE, StatusCode.INVALID_ARGUMENT, "etcdserver: key is not provided", Verdict.FAIL),
        (REPEATABLE, StatusCode.OUT_OF_RANGE, errors.COMPACTED, Verdict.FAIL),
        (ONCE, StatusCode.UNAUTHENTICATED, errors.INVALID_TOKEN, Verdict.RENEW_TOKEN),
        (ONCE, StatusCode.INVALID_ARGUMENT, errors.OLD_AUTH_REVISION, Verdict.RENEW_TOKEN),
        (ONCE, StatusCode.INVALID_ARGUMENT, errors.USER_EMPTY, Verdict.RENEW_TOKEN),
    ],
)
def test_judge(effect: Effect, status: StatusCode, text: str, verdict: Verdict) -> None:
    assert judge(effect, status, text) is verdict


def test_learner_as_only_endpoint_is_not_retried() -> None:
    for effect in Effect:
        verdict = judge(effect, StatusCode.UNAVAILABLE, errors.NOT_FOR_LEARNERS, alone=True)
        assert verdict is Verdict.FAIL


def test_backoff_grows_to_its_maximum() -> None:
    pauses = [pause_before(attempt) for attempt in (1, 3, 5, 7)]
    assert pauses == sorted(pauses)
    assert 0 < pauses[0] < 0.1
    late = {pause_before(attempt) for attempt in range(7, 40)}
    assert len(late) > 1 and MAX_PAUSE_S / 2 <= min(late) <= max(late) <= MAX_PAUSE_S


TABLE = {name: method for name, method in vars(methods).items() if isinstance(method, Method)}
WRITES = {
    "PUT", "DELETE_RANGE", "TXN", "COMPACT", "MEMBER_ADD", "MEMBER_REMOVE",
    "MEMBER_UPDATE", "MEMBER_PROMOTE", "DEFRAGMENT", "DOWNGRADE",
    "AUTH_ENABLE", "AUTH_DISABLE", "USER_ADD", "USER_DELETE", "USER_CHANGE_PASSWORD",
    "USER_GRANT_ROLE", "USER_REVOKE_ROLE", "ROLE_ADD", "ROLE_DELETE", "ROLE_GRANT_PERMISSION",
    "ROLE_REVOKE_PERMISSION",
}  # fmt: skip


@pytest.mark.parametrize("name", TABLE)
def test_only_non_idempotent_methods_are_marked_once(name: str) -> None:
    assert (TABLE[name].effect is ONCE) == (name in WRITES)
