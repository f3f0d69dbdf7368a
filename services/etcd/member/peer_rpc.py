"""JSON RPCs between members, outside of raft: dispatch, and a client for the leader.

The key `ask` of a request names the method. A response with the key `refused` is an error.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import Any

from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.daemon.errors import PeerError
from services.lib.runtime import tasks

Payload = dict[str, Any]
Handler = Callable[[Payload], Awaitable[Payload]]

_RETRY_INTERVAL = 0.05
"""Seconds between attempts."""


async def dispatch(request: Payload, handlers: Mapping[str, Handler]) -> Payload:
    """Call the handler for the request's method. Errors are returned by their `ErrorCode` name."""
    try:
        return await handlers[str(request["ask"])](request)
    except EtcdError as error:
        # Members of older releases do not know the name DISK_FULL.
        full = error.error_code is ErrorCode.DISK_FULL
        return {"refused": (ErrorCode.STOPPED if full else error.error_code).name}
    except (KeyError, ValueError):
        return {"refused": ErrorCode.UNKNOWN_METHOD.name}


class LeaderClient:
    """An RPC client for the current leader, which may be this member.

    If the leader is unreachable or has stepped down, the request is retried for up to `timeout`
    seconds. The leader is looked up again for each attempt.
    """

    def __init__(
        self,
        own: int,
        current_leader: Callable[[], int],
        call_local: Handler,
        call_remote: Callable[[int, Payload], Awaitable[Payload]],
        timeout: float,
    ) -> None:
        self._own = own
        self._current_leader = current_leader
        self._call_local = call_local
        self._call_remote = call_remote
        self._timeout = timeout

    async def call(self, request: Payload, non_retryable: Collection[ErrorCode]) -> Payload:
        """Send a request to the leader and return its response.

        Raises:
            EtcdError: the leader returned an error in `non_retryable`, or the timeout expired
                (NO_LEADER or TIMEOUT).
        """
        try:
            async with asyncio.timeout(self._timeout):
                while (response := await self._attempt(request, non_retryable)) is None:
                    await asyncio.sleep(_RETRY_INTERVAL)
        except TimeoutError:
            raise EtcdError(
                ErrorCode.TIMEOUT if self._current_leader() else ErrorCode.NO_LEADER
            ) from None
        return response

    async def _call_while_leader(self, leader: int, request: Payload) -> Payload:
        """Send a request to the leader and return its response.

        Raises:
            TimeoutError: the leader changed. A leader that has lost power never responds or closes
                the connection, and neither does one whose disk hangs, so this is polled.
        """
        local = leader == self._own
        call = self._call_local(request) if local else self._call_remote(leader, request)
        pending = asyncio.ensure_future(call)
        try:
            while True:
                finished, _ = await asyncio.wait((pending,), timeout=_RETRY_INTERVAL)
                if finished:
                    return pending.result()
                if self._current_leader() != leader:
                    raise TimeoutError
        finally:
            await tasks.cancel(pending)

    async def _attempt(
        self, request: Payload, non_retryable: Collection[ErrorCode]
    ) -> Payload | None:
        leader = self._current_leader()
        if not leader:
            return None
        try:
            response = await self._call_while_leader(leader, request)
        except (PeerError, OSError, TimeoutError):
            return None
        if "refused" not in response:
            return response
        refusal = ErrorCode[response["refused"]]
        if refusal in non_retryable:
            raise EtcdError(refusal)
        return None
