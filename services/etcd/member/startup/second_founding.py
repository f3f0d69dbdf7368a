"""The check that keeps a member with data out of a cluster that was founded again without it.

Founders with the same flags get the same IDs. If a majority loses its data while the other members
are away, it founds a new cluster under the old IDs, and raft would take the two logs for one. The
member that returns can tell: it has published its client URLs, which is a committed write, and yet
a peer with a quorum does not know them.

Each new connection of a peer is checked, and all are checked again after a long time without a
leader. The request of the check also compares the history IDs (see `probes.history`), so no
message reaches raft before they have been compared. The messages of a peer that cannot be asked
are dropped, because this member could not answer them either.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress

from services.etcd.daemon.errors import BootstrapError, PeerError
from services.etcd.member.startup.lost_data import Response
from services.etcd.raft.model import Message
from services.lib.runtime import tasks

_RETRY_SECONDS = 0.1


class SecondFoundingError(BootstrapError):
    """The peers have the IDs of this member's cluster, but another history."""

    def __init__(self, peer: int) -> None:
        super().__init__(
            f"member {peer:x} belongs to a new cluster that was founded under the old IDs, so this"
            " member may have the only copy of the earlier data",
            "to return to that data, stop etcd on the others, and run `sudo fleetctl member recover"
            " --force` here; to give it up, run `sudo fleetctl member rejoin` (without fleet: start"
            " with --force-new-cluster, or replace this member)",
        )


class Gate:
    """Holds a peer's raft messages back until that peer has been checked.

    Args:
        ask: requests a peer's members. With True, the peer first catches up with its quorum.
        is_returning: tells whether the member has no leader, and its log has its client URLs.
        timeout: the time in seconds for one check.
        unreachable: is told of a peer whose messages are dropped, because it cannot be asked.
        valid_for: how long a member without a leader relies on a check.
    """

    def __init__(
        self,
        own: int,
        ask: Callable[[int, bool], Awaitable[Response]],
        is_returning: Callable[[], Awaitable[bool]],
        deliver: Callable[[list[Message]], None],
        refuse: Callable[[SecondFoundingError], None],
        unreachable: Callable[[int], None],
        timeout: float,
        valid_for: float,
    ) -> None:
        self._own = own
        self._ask = ask
        self._is_returning = is_returning
        self._deliver = deliver
        self._refuse = refuse
        self._timeout = timeout
        self._valid_for = valid_for
        self._held: dict[int, list[Message]] = {}
        """The messages of each peer whose check is running."""
        self._passed: dict[int, float] = {}
        """When each peer passed its check."""
        self._connections: dict[int, int] = {}
        self._unreachable = unreachable
        self._tasks = tasks.Owner()

    def receive(self, messages: list[Message], connection: int, is_leaderless: bool) -> None:
        """Take one peer's messages. `connection` changes whenever that peer connects again."""
        sender = messages[0].sender
        if self._connections.get(sender) != connection:
            self._connections[sender] = connection
            self._passed.pop(sender, None)
        elif is_leaderless and time.monotonic() > self._passed.get(sender, 0) + self._valid_for:
            self._passed.pop(sender, None)
        if sender in self._held:
            self._held[sender] += messages
        elif sender in self._passed:
            self._deliver(messages)
        else:
            self._held[sender] = list(messages)
            self._tasks.start(self._check(sender, connection))

    async def stop(self) -> None:
        await self._tasks.cancel()

    async def _check(self, peer: int, connection: int) -> None:
        response = None
        with suppress(PeerError, OSError, TimeoutError):
            async with asyncio.timeout(self._timeout):
                response = await self._members(peer)
                if await self._has_other_history(peer, response):
                    self._refuse(SecondFoundingError(peer))
                    return
        if response is None:
            self._unreachable(peer)
            await asyncio.sleep(_RETRY_SECONDS)
        messages = self._held.pop(peer)
        if response is not None and self._connections[peer] == connection:
            self._passed[peer] = time.monotonic()
            self._deliver(messages)

    async def _has_other_history(self, peer: int, response: Response) -> bool:
        if not (self._says_never_ran(response) and await self._is_returning()):
            return False
        response = await self._ask(peer, True)  # The peer may just be behind.
        return response.get("linearizable") is True and self._says_never_ran(response)

    async def _members(self, peer: int) -> Response:
        with suppress(PeerError, OSError):  # The connection may be from before the peer's restart.
            return await self._ask(peer, False)
        return await self._ask(peer, False)

    def _says_never_ran(self, response: Response) -> bool:
        listed = response.get("members", ())
        return any(int(m["id"], 16) == self._own and not m.get("clientURLs") for m in listed)
