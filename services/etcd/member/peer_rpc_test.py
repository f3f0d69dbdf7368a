"""RPCs to a leader that changes, is unreachable, or steps down."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

import pytest

from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.daemon.errors import PeerError
from services.etcd.member.peer_rpc import LeaderClient, Payload, dispatch

OWN, OTHER = 1, 2
REFUSED = {"refused": ErrorCode.NOT_LEADER.name}
GONE = {"refused": ErrorCode.LEASE_NOT_FOUND.name}
Outcome = Payload | Exception | None


class LeaderScript:
    """A script of the leader and the outcome for each attempt. The last step repeats."""

    def __init__(self, *steps: tuple[int, Outcome]) -> None:
        self._left: Iterator[tuple[int, Outcome]] = iter(steps)
        self._last = steps[-1]
        self.called: list[int] = []

    def leader(self) -> int:
        self._last = next(self._left, self._last)
        return self._last[0]

    async def call_local(self, request: Payload) -> Payload:
        return await self.call_remote(OWN, request)

    async def call_remote(self, member: int, request: Payload) -> Payload:
        self.called.append(member)
        outcome = self._last[1]
        while outcome is None:
            await asyncio.Event().wait()
        if isinstance(outcome, Exception):
            raise outcome
        return outcome

    def call(self, timeout: float) -> Payload:
        client = LeaderClient(OWN, self.leader, self.call_local, self.call_remote, timeout)
        return asyncio.run(client.call({"ask": "renew"}, (ErrorCode.LEASE_NOT_FOUND,)))


@pytest.mark.parametrize(
    ("steps", "called"),
    [
        ([(OTHER, {"ttl": 5})], [OTHER]),
        ([(OWN, {"ttl": 5})], [OWN]),
        ([(OTHER, PeerError("cut")), (0, REFUSED), (OTHER, {"ttl": 5})], [OTHER, OTHER]),
        ([(OTHER, TimeoutError()), (OWN, {"ttl": 5})], [OTHER, OWN]),
        ([(OTHER, None), (3, {"ttl": 5})], [OTHER, 3]),
        ([(OWN, REFUSED), (OTHER, ConnectionRefusedError()), (OTHER, {"ttl": 5})], [OWN, 2, 2]),
    ],
    ids=[
        "other",
        "own",
        "disconnected-then-no-leader",
        "local-member-takes-over",
        "leader-hangs",
        "remote-member-takes-over",
    ],
)
def test_request_is_retried_until_a_leader_responds(
    steps: list[tuple[int, Outcome]], called: list[int]
) -> None:
    script = LeaderScript(*steps)
    assert script.call(timeout=30.0) == {"ttl": 5}
    assert script.called == called


@pytest.mark.parametrize(
    ("step", "refusal", "tries"),
    [
        ((OTHER, GONE), ErrorCode.LEASE_NOT_FOUND, 1),
        ((0, {}), ErrorCode.NO_LEADER, 0),
        ((OTHER, REFUSED), ErrorCode.TIMEOUT, 2),
        ((OTHER, OSError()), ErrorCode.TIMEOUT, 2),
    ],
    ids=["non-retryable", "no-leader", "never-the-leader", "never-reached"],
)
def test_request_fails(step: tuple[int, Outcome], refusal: ErrorCode, tries: int) -> None:
    script = LeaderScript(step)
    with pytest.raises(EtcdError) as caught:
        script.call(timeout=0.3)
    assert caught.value.error_code is refusal
    assert len(script.called) >= tries and (tries > 1 or len(script.called) == tries)


def test_invalid_requests_are_rejected() -> None:
    async def number(request: Payload) -> Payload:
        return {"number": int(request["number"])}

    async def refuse(request: Payload) -> Payload:
        raise EtcdError(ErrorCode.MEMBER_NOT_FOUND)

    handlers = {"number": number, "refuse": refuse}
    unknown = {"refused": "UNKNOWN_METHOD"}
    for request, expected in (
        ({"ask": "number", "number": "7"}, {"number": 7}),
        ({"ask": "number", "number": "x"}, unknown),
        ({"ask": "number"}, unknown),
        ({"ask": "else"}, unknown),
        ({"ask": "refuse"}, {"refused": "MEMBER_NOT_FOUND"}),
    ):
        assert asyncio.run(dispatch(request, handlers)) == expected


def test_a_full_disk_is_reported_under_a_name_that_older_members_know():
    async def renew(request):
        raise EtcdError(ErrorCode.DISK_FULL)

    assert asyncio.run(dispatch({"ask": "renew"}, {"renew": renew})) == {"refused": "STOPPED"}
