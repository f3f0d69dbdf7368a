"""Corruption detection by comparing store hashes between members, as in etcd 3.5.

    initial check     a restarting member compares its hash with its peers' hashes, and refuses to
                      start if they differ
    periodic check    the leader compares all members' hashes at its current revision
    compaction check  the leader compares the hashes that all members computed during a compaction;
                      they cover the same revisions regardless of each member's progress

A mismatch on the leader raises the CORRUPT alarm, after which the cluster rejects almost all
requests. The `compare_*` functions decide which members are corrupt. `CorruptionChecker` collects
the hashes and raises the alarms. Two hashes are comparable only if their stores have the same
compacted revision.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass
from typing import Any

from services.etcd.api import rpc_pb2
from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.daemon.errors import CorruptionError, PeerError
from services.etcd.member.periodic_tasks import PeriodicTasks
from services.etcd.member.replication.replica import Replica
from services.etcd.mvcc.errors import CompactedError, FutureRevisionError
from services.etcd.peers.hub import Hub
from services.etcd.rpc.maintenance import run_in_steps
from services.etcd.state.results import wait_for_callback
from services.etcd.state.state_machine import StateMachine
from services.lib.runtime import tasks

log = logging.getLogger("strake.etcd.corruption")

UNKNOWN_MEMBER = 0
"""The member ID in an alarm when the corrupt member cannot be identified."""


@dataclass(frozen=True, slots=True)
class MemberHash:
    """A member's store hash, with its current and compacted revision at the time of hashing."""

    member: int
    revision: int
    compacted: int
    hash: int


def compare_initial(own: MemberHash, others: Collection[MemberHash]) -> list[int]:
    """Return the members whose hash differs from the hash of this restarting member."""
    return [
        other.member
        for other in others
        if other.compacted == own.compacted and other.hash != own.hash
    ]


def compare_periodic(
    before: MemberHash, after: MemberHash, others: Collection[MemberHash]
) -> int | None:
    """Return the first member found to be corrupt, or None.

    `before` and `after` are the leader's hashes before and after it queried its peers. They have
    the same revision if nothing was written in between. `others` were computed at the revision of
    `before`.
    """
    unchanged = (before.revision, before.compacted) == (after.revision, after.compacted)
    if unchanged and before.hash != after.hash:
        return before.member
    for other in others:
        # The leader had applied all committed writes for `after`, so no sound member can be ahead.
        ahead = other.revision > after.revision or other.compacted > after.compacted
        if ahead or (other.compacted == before.compacted and other.hash != before.hash):
            return other.member
    return None


def compare_compaction(own: MemberHash, others: Collection[MemberHash], size: int) -> list[int]:
    """Return the members whose compaction hash differs from the majority's.

    `size` is the cluster size. If the hashes differ and there is no majority, return
    `[UNKNOWN_MEMBER]`.
    """
    members_by_hash: dict[int, list[int]] = {own.hash: [own.member]}
    for other in others:
        if other.compacted == own.compacted:
            members_by_hash.setdefault(other.hash, []).append(other.member)
    if len(members_by_hash) == 1:
        return []
    majority = max(members_by_hash.values(), key=len)
    if len(majority) <= size // 2:
        return [UNKNOWN_MEMBER]
    return sorted(
        member for group in members_by_hash.values() if group is not majority for member in group
    )


class CorruptionChecker:
    """The corruption checker, which compares this member's store with its peers' stores."""

    def __init__(
        self, replica: Replica, machine: StateMachine, hub: Hub, periodic: PeriodicTasks
    ) -> None:
        self._replica = replica
        self._machine = machine
        self._hub = hub
        self._periodic = periodic
        self.verified_revision = 0
        """The latest compaction revision on which all members agree."""
        self._tasks = tasks.Owner()

    def start(self, interval: float, compaction_interval: float) -> None:
        """Start the periodic and the compaction check. Intervals are in seconds; 0 disables."""
        for period, check in (
            (interval, self.check),
            (compaction_interval, self.check_compactions),
        ):
            if period:
                self._tasks.start(self._repeat(period, check))

    async def stop(self) -> None:
        """Stop the background checks."""
        await self._tasks.cancel()

    async def _repeat(self, period: float, check: Callable[[], Awaitable[None]]) -> None:
        while True:
            await asyncio.sleep(period)
            if self._replica.is_leader:
                try:
                    await check()
                except EtcdError as error:
                    log.warning("cannot compare hashes: %s", error.error_code.text)

    # --- hashes

    async def _local_hash(self) -> MemberHash:
        """Hash this member's store at its current revision."""
        hashed = await run_in_steps(self._machine.store.hash_steps())
        return MemberHash(self._replica.member, hashed.revision, hashed.compacted, hashed.hash)

    async def handle_hash(self, request: dict[str, Any]) -> dict[str, Any]:
        """Handle a peer's `hash` RPC. Raises EtcdError."""
        store = self._machine.store
        try:
            hashed = await run_in_steps(store.hash_steps(int(request["revision"])))
        except CompactedError:
            raise EtcdError(ErrorCode.COMPACTED) from None
        except FutureRevisionError:
            raise EtcdError(ErrorCode.FUTURE_REVISION) from None
        return {"newest": store.revision, "compacted": hashed.compacted, "hash": hashed.hash}

    async def _peer_hashes(self, revision: int) -> list[MemberHash]:
        """Return the hashes of all peers that can provide one."""
        requests = [self._peer_hash(member, revision) for member in self._hub.members]
        hashes = await asyncio.gather(*requests)
        return [item for item in hashes if item is not None]

    async def _peer_hash(self, member: int, revision: int) -> MemberHash | None:
        try:
            response = await self._hub.call(member, {"ask": "hash", "revision": revision})
        except (PeerError, OSError, TimeoutError) as error:
            reason = str(error) or type(error).__name__
        else:
            if "refused" not in response:
                return MemberHash(
                    member, response["newest"], response["compacted"], response["hash"]
                )
            reason = str(response["refused"])
        log.warning("no hash at revision %d from member %x: %s", revision, member, reason)
        return None

    # --- checks

    async def check_initial(self) -> None:
        """Run the initial check. Raises CorruptionError if a peer has different data."""
        own = await self._local_hash()
        others = await self._peer_hashes(own.revision)
        corrupt = compare_initial(own, others)
        if corrupt:
            raise CorruptionError(
                f"{own.member:x} found data inconsistency with peers",
                f"at revision {own.revision} the hash differs from members {_names(corrupt)}; "
                "if this member is corrupt, remove it, empty its data directory and add it again",
            )
        log.info(
            "initial corruption checking passed; no corruption",
            extra={"fields": {"revision": own.revision, "members": len(others)}},
        )

    async def check(self) -> None:
        """Run the periodic check on the leader. Raises EtcdError."""
        before = await self._local_hash()
        others = await self._peer_hashes(before.revision)
        await wait_for_callback(self._replica.read_barrier)
        corrupt = compare_periodic(before, await self._local_hash(), others)
        if corrupt is not None:
            self._raise_alarms([corrupt], before.revision)

    async def check_compactions(self) -> None:
        """Run the compaction check on the leader, for the latest compaction all members have."""
        cluster_size = len(self._hub.members) + 1
        for compaction in self._machine.store.compaction_hashes.newest_after(
            self.verified_revision
        ):
            own = MemberHash(
                self._replica.member,
                self._machine.store.revision,
                compaction.compacted,
                compaction.hash,
            )
            others = await self._peer_hashes(compaction.revision)
            corrupt = compare_compaction(own, others, cluster_size)
            if corrupt:
                self._raise_alarms(corrupt, compaction.revision)
                return
            agreeing_peers = sum(other.compacted == own.compacted for other in others)
            if agreeing_peers == cluster_size - 1:
                self.verified_revision = compaction.revision
                return

    def _raise_alarms(self, members: Sequence[int], revision: int) -> None:
        log.error("hash mismatch at revision %d; corrupt members: %s", revision, _names(members))
        for member in members:
            self._periodic.raise_alarm(rpc_pb2.CORRUPT, member)


def _names(members: Collection[int]) -> str:
    return ", ".join(f"{member:x}" if member else "unknown" for member in members)
