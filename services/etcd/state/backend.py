"""The interface between the gRPC services and the node that hosts them.

A `Backend` provides consensus, leases and membership as separate objects. The server implements it
with Raft, disk and peers, and tests use `rpc.testkit.SingleNode`. All methods are called from one
event loop and must not block.

The hot paths (`propose`, `read_barrier`, `wait_applied`) take callbacks instead of being
coroutines, because a task per write would cost more than the write itself.
`results.wait_for_callback` adapts a barrier callback to `await`.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Protocol

from services.etcd.state.results import BarrierCallback, ResultCallback

if TYPE_CHECKING:
    from services.etcd.state.membership import Member
    from services.etcd.state.state_machine import StateMachine

VERSION = "3.5.16"
"""The etcd version whose API is implemented. It is reported to clients."""
STORAGE_VERSION = "3.5.0"
"""The etcd version whose format the snapshots for clients have."""


@dataclass(frozen=True, slots=True)
class Settings:
    """The configurable limits and options of the services. The defaults are etcd's."""

    max_request_bytes: int = 1_572_864
    """The maximum size of a proposal, measured as a serialised Raft entry."""
    max_txn_ops: int = 128
    quota_bytes: int = 2 * 1024**3
    """The maximum size of the store. Writes beyond it are rejected. 0 disables the quota."""
    progress_interval: float = 600.0
    """Seconds between progress notifications, for idle watchers that requested them."""
    bcrypt_cost: int = 10
    client_cert_auth: bool = False
    """Whether to use the common name of a verified client certificate as the user name."""
    strict_cert_auth: bool = False
    """Whether the rules of `strict_auth` apply."""
    strict_cert_auth_deferred: bool = False
    """Whether they apply only once authentication is enabled."""


@dataclass(frozen=True, slots=True)
class LeaseView:
    """The state of a lease, as reported by the leader."""

    lease_id: int
    remaining: int
    """The remaining TTL, in whole seconds."""
    granted: int
    keys: tuple[bytes, ...] = ()


@dataclass(frozen=True, slots=True)
class SnapshotStream:
    """A snapshot to be streamed to a client."""

    size: int
    """The total size of all chunks, in bytes."""
    chunks: AsyncIterator[bytes]


class Consensus(Protocol):
    """The Raft state of a node, and the operations to propose entries and wait for them."""

    @property
    def term(self) -> int:
        """The current Raft term."""

    @property
    def leader(self) -> int:
        """The leader's member ID, or 0 if there is no leader."""

    @property
    def committed(self) -> int:
        """Index of the last entry known to be committed."""

    @property
    def applied(self) -> int:
        """Index of the last entry applied."""

    def propose(self, data: bytes, request_id: int, done: ResultCallback) -> None:
        """Propose an entry, and call `done` once it is committed, durable and applied.

        `data` is a serialised InternalRaftRequest, and `request_id` is its `header.ID`. `done` may
        be called before this method returns. If the outcome is not known in time, `done` receives
        a timeout, STOPPED or DISK_FULL, and the entry may still be applied later. Any other error
        comes from the state machine, and means that the entry had no effect.
        """

    def read_barrier(self, done: BarrierCallback) -> None:
        """Call `done` once every write acknowledged before this call is applied on this node."""

    def wait_applied(self, index: int, done: BarrierCallback) -> None:
        """Call `done` once the entry at `index` is applied on this node."""

    def on_leader_lost(self, callback: Callable[[], None]) -> Callable[[], None]:
        """Register a callback for when there has been no leader for three election timeouts.

        Return a function that unregisters the callback.
        """


class Leases(Protocol):
    """Lease operations. Only the leader tracks expiry, so followers forward them to it."""

    async def renew(self, lease_id: int) -> int:
        """Reset the lease's expiry, and return its granted TTL in seconds.

        Raises EtcdError if the lease does not exist or there is no leader.
        """

    async def view(self, lease_id: int, keys: bool) -> LeaseView:
        """Return the lease's remaining TTL and, if `keys` is set, its attached keys.

        Raises the same errors as `renew`.
        """


class Membership(Protocol):
    """Membership changes. All methods raise EtcdError if the change is rejected."""

    async def add(self, peer_urls: tuple[str, ...], learner: bool) -> Member:
        """Add a member that has not been started yet."""

    async def remove(self, member_id: int) -> None:
        """Remove a member permanently."""

    async def update(self, member_id: int, peer_urls: tuple[str, ...]) -> None:
        """Change a member's peer URLs."""

    async def promote(self, member_id: int) -> None:
        """Promote a learner to a voting member."""

    async def move_leader(self, target: int) -> None:
        """Transfer leadership from this node to the member `target`."""


class Backend(Protocol):
    """One node of a cluster, as the services see it."""

    @property
    def settings(self) -> Settings:
        """The limits and options of the services."""

    @property
    def machine(self) -> StateMachine:
        """The node's state machine.

        It is the same object for the node's lifetime. A snapshot from the leader is loaded in
        place.
        """

    @property
    def cluster_id(self) -> int:
        """The cluster ID, for response headers."""

    @property
    def member_id(self) -> int:
        """This node's member ID, for response headers."""

    @property
    def consensus(self) -> Consensus:
        """This node's interface to Raft."""

    @property
    def leases(self) -> Leases:
        """The cluster's lease operations."""

    @property
    def membership(self) -> Membership:
        """The cluster's membership operations."""

    def now(self) -> float:
        """Return the time in seconds on the monotonic clock that is used for lease expiry."""

    def next_id(self) -> int:
        """Return a request ID that is unique across members and across restarts."""

    async def defragment(self) -> None:
        """Release unused memory and disk space."""

    async def snapshot(self) -> SnapshotStream:
        """Return a snapshot of the current state, from which a new cluster can be restored."""
