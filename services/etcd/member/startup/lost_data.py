"""The checks that keep a member without its data from returning under its old ID.

Such a member has forgotten its votes and the entries that it acknowledged, so it could help to
elect a leader that lacks committed writes. It cannot tell by itself whether it ran before:

- The peers know. They are asked before any data is written. Peers may be slow or down then, so a
  founding member also stays out of raft, across restarts, until a majority has responded.
- A discovery token knows, if all its places are taken and the data directory has no record of the
  registration. Only responses from all other members overrule that.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Any, TypeVar

from services.etcd.daemon.errors import BootstrapError, PeerError, RemovedError
from services.lib.runtime.retry import Backoff

T = TypeVar("T")
Response = dict[str, Any]
"""A peer's response to the request `members`."""

REPLACE_HINT = (
    "remove it from the cluster (etcdctl member remove), add it again (etcdctl member add), and "
    "start it with the printed settings and without discovery"
)
_BACKOFF = Backoff(0.05, 0.5)


class LostDataError(BootstrapError):
    """The member has run before, and has none of its data."""

    def __init__(self, own: int, evidence: str) -> None:
        super().__init__(
            f"member {own:x} has already been bootstrapped, but has no data: {evidence}",
            f"check --data-dir; if the data is lost, {REPLACE_HINT}; "
            "a new cluster needs a new token",
        )


def removed_error(own: int) -> LostDataError:
    """Return the error for a member that starts under an ID that the cluster has removed."""
    return LostDataError(own, "it was removed from the cluster")


def check(own: int, cluster: int, responses: Iterable[Response]) -> None:
    """Raise LostDataError if a peer knows that the member ran, or that it was removed.

    A peer of `cluster` that does not list the member has removed it. Pass 0 to skip that test when
    a peer may just be behind.
    """
    for response in responses:
        listed = next((m for m in response["members"] if int(m["id"], 16) == own), None)
        if listed is None and int(response["cluster"], 16) == cluster:
            raise removed_error(own)
        if not listed:
            continue
        has_published = bool(listed.get("clientURLs"))
        if has_published or f"{own:x}" in response.get("heard", ()):
            raise LostDataError(own, "another member knows that it ran")


async def ask_all(
    ask: Callable[[T], Awaitable[Response]], peers: Iterable[T], timeout: float | None = None
) -> dict[T, Response | Exception]:
    """Ask all peers at once, and return each one's response or failure."""

    async def outcome(peer: T) -> tuple[T, Response | Exception]:
        try:
            async with asyncio.timeout(timeout):
                return peer, await ask(peer)
        except (PeerError, OSError, TimeoutError) as error:
            return peer, error

    return dict(await asyncio.gather(*map(outcome, peers)))


async def confirm(
    own: int, cluster: int, others: Sequence[int], ask: Callable[[int], Awaitable[Response]]
) -> None:
    """Wait until the member and peers that never saw it run form a majority.

    Raises LostDataError.
    """
    delays = _BACKOFF.delays()
    while True:
        outcomes = (await ask_all(ask, others)).values()
        if any(isinstance(outcome, RemovedError) for outcome in outcomes):
            raise removed_error(own)
        responses = [outcome for outcome in outcomes if isinstance(outcome, dict)]
        check(own, cluster, responses)
        agreeing = len(responses) + 1  # including this member
        cluster_size = len(others) + 1
        if 2 * agreeing > cluster_size:
            return
        await asyncio.sleep(next(delays))
