"""The replicated state machine, which applies committed Raft entries.

It is deterministic: the same entries produce the same state on every member. It never reads a
clock. The caller passes the monotonic time as `now`, which affects only member-local state, namely
the expiry of leases and tokens.

A rejected request is a normal result. An exception means that an entry cannot be interpreted, and
the member must not apply further entries.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Generator, Iterable, Iterator
from itertools import chain
from typing import Final

from google.protobuf.message import DecodeError

from services.etcd.api import membership_pb2, rpc_pb2, snapshot_pb2
from services.etcd.api.errors import ErrorCode, EtcdError, StateMachineError
from services.etcd.auth.model import AuthInfo
from services.etcd.auth.store import AuthStore
from services.etcd.auth.tokens import SimpleTokens, TokenProvider
from services.etcd.mvcc.errors import (
    CompactedError,
    FutureRevisionError,
    LeaseExistsError,
    LeaseNotFoundError,
    LeaseTtlTooLargeError,
    MvccError,
)
from services.etcd.mvcc.hashing import run_to_completion
from services.etcd.mvcc.query import RangeResult
from services.etcd.mvcc.store import Store
from services.etcd.mvcc.watch_hub import WatchHub
from services.etcd.raft.model import ConfState
from services.etcd.state import state_file
from services.etcd.state.alarms import Alarms
from services.etcd.state.auth_entries import AUTH_HANDLERS, AuthContext, apply_auth_request
from services.etcd.state.keys import (
    apply_delete,
    apply_put,
    check_key_exists,
    check_lease,
    range_body,
    read,
)
from services.etcd.state.membership import ClusterState, Member
from services.etcd.state.observer import Observer, null_observer
from services.etcd.state.proposed_txns import ProposedTxns
from services.etcd.state.results import Result
from services.etcd.state.transactions import Plan, check_permission, max_growth
from services.etcd.state.txn_request import Delete, Txn
from services.etcd.state.wire import (
    Entry,
    Put,
    Range,
    delimited,
    read_entry,
    read_put,
    read_range,
    varint_field,
)

_MVCC_ERRORS: dict[type[MvccError], ErrorCode] = {
    CompactedError: ErrorCode.COMPACTED,
    FutureRevisionError: ErrorCode.FUTURE_REVISION,
    LeaseNotFoundError: ErrorCode.LEASE_NOT_FOUND,
    LeaseExistsError: ErrorCode.LEASE_EXISTS,
    LeaseTtlTooLargeError: ErrorCode.LEASE_TTL_TOO_LARGE,
}


class RequestField:
    """The field numbers of InternalRaftRequest, by request type."""

    RANGE: Final = 3
    PUT: Final = 4
    DELETE_RANGE: Final = 5
    TXN: Final = 6
    COMPACTION: Final = 7
    LEASE_GRANT: Final = 8
    LEASE_REVOKE: Final = 9
    ALARM: Final = 10
    LEASE_CHECKPOINT: Final = 11
    CLUSTER_VERSION_SET: Final = 1300
    CLUSTER_MEMBER_ATTR_SET: Final = 1301
    DOWNGRADE_INFO_SET: Final = 1302


class StateMachine:
    """The applied state of one member: store, leases, alarms, membership and auth.

    The caller can supply the store with its lessor. Tokens are local to this member.
    """

    def __init__(self, store: Store | None = None, tokens: TokenProvider | None = None) -> None:
        self.index = 0
        """The index of the last applied entry."""
        self.term = 0
        """The term of the last applied entry."""
        self.store = store or Store()
        self.hub = WatchHub(self.store)
        self.alarms = Alarms()
        self.cluster = ClusterState()
        self.tokens = tokens or SimpleTokens()
        self.auth = AuthStore()
        self.auth.on_invalidate = self.tokens.invalidate
        self.auth.on_restricted = self._restricted
        self.restriction_listeners: list[Callable[[Collection[str] | None], None]] = []
        """Called with the users who may have lost rights, or with None if all may have.

        They are kept here because loading a snapshot replaces `auth`.
        """
        self.observe: Observer = null_observer
        """The callback that records metrics."""
        self.applied_counts: dict[tuple[int, bool], int] = {}
        """Counts of applied entries by (field number, success). The metrics code clears them."""
        self.proposed_txns = ProposedTxns()
        self._now = 0.0
        self._appliers: dict[int, Callable[[AuthInfo, bytes], bytes]] = {
            RequestField.RANGE: self._range,
            RequestField.PUT: self._put,
            RequestField.DELETE_RANGE: self._delete_range,
            RequestField.COMPACTION: self._compaction,
            RequestField.LEASE_GRANT: self._lease_grant,
            RequestField.LEASE_REVOKE: self._lease_revoke,
            RequestField.LEASE_CHECKPOINT: self._lease_checkpoint,
            RequestField.ALARM: self._alarm,
            RequestField.CLUSTER_VERSION_SET: self._cluster_version_set,
            RequestField.CLUSTER_MEMBER_ATTR_SET: self._cluster_member_attr_set,
            RequestField.DOWNGRADE_INFO_SET: self._downgrade_info_set,
        }

    # --- entries

    def apply(self, index: int, term: int, data: bytes, now: float) -> Result:
        """Apply an entry. `data` is a serialised InternalRaftRequest, or empty for a no-op.

        Raises StateMachineError if this version cannot interpret the entry.
        """
        self.index = index
        self.term = term
        self._now = now
        if not data:
            return Result(0, self.store.revision)
        try:
            entry = read_entry(data)
        except (DecodeError, ValueError) as error:
            raise StateMachineError(f"cannot parse entry {index}: {error}") from error
        counts = self.applied_counts
        try:
            body = self._apply(entry)
        except (EtcdError, MvccError) as error:
            error_code = (
                error.error_code if isinstance(error, EtcdError) else _MVCC_ERRORS[type(error)]
            )
            failure_key = entry.field_number, False
            counts[failure_key] = counts.get(failure_key, 0) + 1
            return Result(entry.request_id, self.store.revision, b"", error_code)
        success_key = entry.field_number, True
        counts[success_key] = counts.get(success_key, 0) + 1
        return Result(entry.request_id, self.store.revision, body)

    def skip(self, index: int, term: int) -> None:
        """Advance the applied index past an entry that the state machine does not handle.

        An example is a membership change, which the caller applies to `cluster` itself.
        """
        self.index = index
        self.term = term

    def _apply(self, entry: Entry) -> bytes:
        if entry.field_number == RequestField.TXN:
            return self._txn(entry.info, self.proposed_txns.take(entry.request_id, entry.payload))
        applier = self._appliers.get(entry.field_number)
        if applier is not None:
            return applier(entry.info, entry.payload)
        if entry.field_number not in AUTH_HANDLERS:
            raise StateMachineError(
                f"entry {self.index} has the unknown request type {entry.field_number}",
                "was the log written by a newer version?",
            )
        context = AuthContext(self.auth, self.tokens, entry.info, self.index, self._now)
        return apply_auth_request(entry.field_number, context, entry.payload)

    # --- keys

    def _put(self, info: AuthInfo, payload: bytes) -> bytes:
        put = read_put(payload)
        if self.auth.enabled:
            self.check_put_permission(info, put)
        if self.alarms.growth_error is not None:
            raise EtcdError(self.alarms.growth_error)
        store = self.store
        check_lease(store, put)
        check_key_exists(store, put)
        txn = store.begin()
        body = apply_put(txn, store, put)
        txn.end()
        return body

    def check_put_permission(self, info: AuthInfo, put: Put) -> None:
        """Raise EtcdError if the user lacks permission for this put."""
        self.auth.check_write(info, put.key)
        self.check_lease_keys(info, put.lease)
        if put.prev_kv:
            self.auth.check_read(info, put.key)

    def check_lease_keys(self, info: AuthInfo, lease: int) -> None:
        """Check write access to all keys of a lease, as needed to revoke it or attach a key."""
        lessor = self.store.lessor
        if self.auth.enabled and lease in lessor and not self.auth.is_admin(info):
            for key in lessor.keys(lease):
                self.auth.check_write(info, key)

    def range(self, info: AuthInfo, request: Range) -> tuple[int, bytes]:
        """Serve a Range from the current state. Return the revision and the response body.

        Raises EtcdError if the request is rejected.
        """
        result = self.select(info, request)
        return result.revision, range_body(result, self.store.keyspace.pause)

    def select(self, info: AuthInfo, request: Range) -> RangeResult:
        """Like `range`, but return the records without serialising a response."""
        if self.auth.enabled:
            self.auth.check_read(info, request.query.key, request.query.end)
        return read(self.store, request.query)

    def _range(self, info: AuthInfo, payload: bytes) -> bytes:
        self._reject_if_corrupt()
        _, body = self.range(info, read_range(payload))
        return body

    def _delete_range(self, info: AuthInfo, payload: bytes) -> bytes:
        request = rpc_pb2.DeleteRangeRequest.FromString(payload)
        if self.auth.enabled:
            self.auth.check_write(info, request.key, request.range_end)
            if request.prev_kv:
                self.auth.check_read(info, request.key, request.range_end)
        self._reject_if_corrupt()
        txn = self.store.begin()
        body = apply_delete(txn, Delete(request.key, request.range_end, request.prev_kv))
        txn.end()
        return body

    def read_txn(self, info: AuthInfo, request: Txn) -> tuple[int, bytes]:
        """Serve a read-only transaction from the current state. The result is as for `range`."""
        if self.auth.enabled:
            check_permission(self.auth, info, request)
        plan = Plan(self.store, request)
        plan.check(self.store)
        return self.store.revision, plan.read(self.store)

    def _txn(self, info: AuthInfo, request: Txn) -> bytes:
        if self.auth.enabled:
            check_permission(self.auth, info, request)
        self._reject_if_corrupt()
        # With an overhead of 1, the growth is positive exactly if the transaction contains a put.
        if self.alarms.growth_error is not None and max_growth(request, overhead=1) > 0:
            raise EtcdError(self.alarms.growth_error)
        plan = Plan(self.store, request)
        plan.check(self.store)
        txn = self.store.begin()
        body = plan.write(txn, self.store)
        txn.end()
        return body

    def _compaction(self, info: AuthInfo, payload: bytes) -> bytes:
        self._reject_if_corrupt()
        self.store.compact(rpc_pb2.CompactionRequest.FromString(payload).revision)
        return b""

    def _reject_if_corrupt(self) -> None:
        if self.alarms.corrupt_error is not None:
            raise EtcdError(self.alarms.corrupt_error)

    # --- leases

    def _lease_grant(self, info: AuthInfo, payload: bytes) -> bytes:
        if self.alarms.growth_error is not None:
            raise EtcdError(self.alarms.growth_error)
        request = rpc_pb2.LeaseGrantRequest.FromString(payload)
        ttl = self.store.lessor.grant(request.ID, request.TTL, self._now)
        self.observe("etcd_debugging_lease_granted_total", 1)
        self.observe("etcd_debugging_lease_ttl_total", ttl)
        return varint_field(2, request.ID) + varint_field(3, ttl)  # a LeaseGrantResponse

    def _lease_revoke(self, info: AuthInfo, payload: bytes) -> bytes:
        lease = rpc_pb2.LeaseRevokeRequest.FromString(payload).ID
        self.check_lease_keys(info, lease)
        self._reject_if_corrupt()
        txn = self.store.begin()
        txn.revoke(lease)
        txn.end()
        self.observe("etcd_debugging_lease_revoked_total", 1)
        return b""

    def _lease_checkpoint(self, info: AuthInfo, payload: bytes) -> bytes:
        for point in rpc_pb2.LeaseCheckpointRequest.FromString(payload).checkpoints:
            self.store.lessor.checkpoint(point.ID, point.remaining_TTL, self._now)
        return b""

    # --- the cluster

    def _alarm(self, info: AuthInfo, payload: bytes) -> bytes:
        alarms = self.alarms.apply(rpc_pb2.AlarmRequest.FromString(payload))
        return b"".join(delimited(2, alarm.SerializeToString()) for alarm in alarms)

    def _cluster_version_set(self, info: AuthInfo, payload: bytes) -> bytes:
        self.cluster.set_version(membership_pb2.ClusterVersionSetRequest.FromString(payload).ver)
        return b""

    def _cluster_member_attr_set(self, info: AuthInfo, payload: bytes) -> bytes:
        request = membership_pb2.ClusterMemberAttrSetRequest.FromString(payload)
        attributes = request.member_attributes
        self.cluster.publish(request.member_ID, attributes.name, tuple(attributes.client_urls))
        return b""

    def _downgrade_info_set(self, info: AuthInfo, payload: bytes) -> bytes:
        request = membership_pb2.DowngradeInfoSetRequest.FromString(payload)
        self.cluster.set_downgrade(request.ver if request.enabled else "")
        return b""

    # --- snapshots

    def dump(
        self, conf_state: ConfState, store_dump: Iterable[bytes] | None = None
    ) -> Iterator[bytes]:
        """Serialise the current state in chunks. Entries may be applied during the iteration.

        `conf_state` is the Raft configuration at the applied index. `store_dump` takes the place of
        the store's own.
        """
        state = snapshot_pb2.MachineState(
            format=state_file.FORMAT,
            index=self.index,
            term=self.term,
            conf_state=state_file.conf_state_to_proto(conf_state),
            members=[member.to_proto() for member in self.cluster.members],
            removed=sorted(self.cluster.removed),
            cluster_version=self.cluster.version,
            downgrade_target=self.cluster.downgrade_target,
            alarms=self.alarms.get(),
            auth=self.auth.dump(),
        )
        return chain((state_file.write_header(state),), store_dump or self.store.dump())

    def load(self, chunks: Iterable[bytes]) -> ConfState:
        """Replace the state with that of a snapshot. Valid tokens and watchers are kept.

        Raises CorruptDumpError if the snapshot is invalid, and then leaves the state unchanged.
        """
        return run_to_completion(self.load_steps(chunks))

    def load_steps(self, chunks: Iterable[bytes]) -> Generator[None, None, ConfState]:
        """Like `load`, but yield every few milliseconds. Only the last step changes the state."""
        state, rest = state_file.read_header(chunks)
        yield from self.store.load_steps(rest)
        self.index = state.index
        self.term = state.term
        self.cluster = ClusterState(map(Member.from_proto, state.members), state.removed)
        self.cluster.set_version(state.cluster_version)
        self.cluster.set_downgrade(state.downgrade_target)
        self.alarms = Alarms(state.alarms)
        self.load_auth(state.auth)
        return state_file.conf_state_from_proto(state.conf_state)

    def load_auth(self, state: snapshot_pb2.AuthState) -> None:
        """Replace the users and roles with those of a snapshot."""
        loaded = AuthStore.load(state)
        # The snapshot skips entries. Invalidate the tokens as applying those entries would have.
        for before in self.auth.users:
            after = loaded.user(before.name)
            if after is None or after.password != before.password or not loaded.enabled:
                self.tokens.invalidate(before.name)
        self.auth = loaded
        self.auth.on_invalidate = self.tokens.invalidate
        self.auth.on_restricted = self._restricted
        self._restricted(None)

    def _restricted(self, users: Collection[str] | None) -> None:
        for listener in self.restriction_listeners:
            listener(users)
