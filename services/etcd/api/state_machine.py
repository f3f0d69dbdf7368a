"""The state machine: what the entries of the log mean.

Deterministic: the same entries give the same state on every member. Nothing here reads a
clock; `now` is the host's steady time, which only reaches what is private to a member (how
long its leases and tokens live). A refusal is an outcome like any other. What raises is an
entry that cannot be understood; a member must not go on behind it.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Iterator
from itertools import chain
from typing import Final

from google.protobuf.message import DecodeError

from services.etcd.api import membership_pb2, rpc_pb2, snapshot_pb2, state_file
from services.etcd.api.alarms import Alarms
from services.etcd.api.auth_entries import ACCOUNTS, Occasion, apply_account
from services.etcd.api.cluster import Cluster, Member
from services.etcd.api.errors import EtcdError, MachineError, Refusal
from services.etcd.api.keys import check_kept, check_lease, delete_in, put_in, range_body, read
from services.etcd.api.observer import Observer, unobserved
from services.etcd.api.results import Result
from services.etcd.api.transactions import Plan, check_permission, growth
from services.etcd.api.wire import (
    Entry,
    Put,
    Range,
    delimited,
    number_field,
    read_entry,
    read_put,
    read_range,
)
from services.etcd.auth.model import AuthInfo
from services.etcd.auth.store import AuthStore
from services.etcd.auth.tokens import SimpleTokens, Tokens
from services.etcd.mvcc.errors import (
    CompactedError,
    FutureRevisionError,
    LeaseExistsError,
    LeaseNotFoundError,
    LeaseTtlTooLargeError,
    MvccError,
)
from services.etcd.mvcc.hashing import finish
from services.etcd.mvcc.store import Store
from services.etcd.mvcc.watch_hub import WatchHub
from services.etcd.raft.model import ConfState

_MVCC_REFUSALS: dict[type[MvccError], Refusal] = {
    CompactedError: Refusal.COMPACTED,
    FutureRevisionError: Refusal.FUTURE_REVISION,
    LeaseNotFoundError: Refusal.LEASE_NOT_FOUND,
    LeaseExistsError: Refusal.LEASE_EXISTS,
    LeaseTtlTooLargeError: Refusal.LEASE_TTL_TOO_LARGE,
}


class Fields:
    """Fields of InternalRaftRequest, by what they ask for."""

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
    """`store` and its lessor are the caller's to make; tokens are private to this member."""

    def __init__(self, store: Store | None = None, tokens: Tokens | None = None) -> None:
        self.index = 0
        """Of the last entry applied."""
        self.term = 0
        """Of the last entry applied."""
        self.store = store or Store()
        self.hub = WatchHub(self.store)
        self.alarms = Alarms()
        self.cluster = Cluster()
        self.tokens = tokens or SimpleTokens()
        self.auth = AuthStore()
        self.auth.on_invalidate = self.tokens.invalidate
        self.observe: Observer = unobserved
        """Told of what metrics show."""
        self.handled: dict[tuple[int, bool], int] = {}
        """Entries by the number of their request's field and success, until somebody clears it."""
        self._now = 0.0
        self._appliers: dict[int, Callable[[AuthInfo, bytes], bytes]] = {
            Fields.RANGE: self._range,
            Fields.PUT: self._put,
            Fields.DELETE_RANGE: self._delete_range,
            Fields.TXN: self._txn,
            Fields.COMPACTION: self._compaction,
            Fields.LEASE_GRANT: self._lease_grant,
            Fields.LEASE_REVOKE: self._lease_revoke,
            Fields.LEASE_CHECKPOINT: self._lease_checkpoint,
            Fields.ALARM: self._alarm,
            Fields.CLUSTER_VERSION_SET: self._cluster_version_set,
            Fields.CLUSTER_MEMBER_ATTR_SET: self._cluster_member_attr_set,
            Fields.DOWNGRADE_INFO_SET: self._downgrade_info_set,
        }

    # --- entries

    def apply(self, index: int, term: int, data: bytes, now: float) -> Result:
        """Carry out an entry, whose data is a serialised InternalRaftRequest or empty.

        Raises MachineError: the entry makes no sense to this version.
        """
        self.index, self.term, self._now = index, term, now
        if not data:
            return Result(0, self.store.revision)
        try:
            entry = read_entry(data)
        except (DecodeError, ValueError) as error:
            raise MachineError(f"entry {index} cannot be read: {error}") from error
        handled = self.handled
        try:
            body = self._apply(entry)
        except (EtcdError, MvccError) as error:
            refusal = error.refusal if isinstance(error, EtcdError) else _MVCC_REFUSALS[type(error)]
            failed = entry.number, False
            handled[failed] = handled.get(failed, 0) + 1
            return Result(entry.request_id, self.store.revision, b"", refusal)
        done = entry.number, True
        handled[done] = handled.get(done, 0) + 1
        return Result(entry.request_id, self.store.revision, body)

    def skip(self, index: int, term: int) -> None:
        """Pass an entry that says nothing to the machine, such as a membership change, whose
        host changes `cluster` itself."""
        self.index, self.term = index, term

    def _apply(self, entry: Entry) -> bytes:
        applier = self._appliers.get(entry.number)
        if applier is not None:
            return applier(entry.info, entry.payload)
        if entry.number not in ACCOUNTS:
            raise MachineError(
                f"entry {self.index} holds a request of kind {entry.number}, which is unknown",
                "was the log written by a newer version?",
            )
        occasion = Occasion(self.auth, self.tokens, entry.info, self.index, self._now)
        return apply_account(entry.number, occasion, entry.payload)

    # --- keys

    def _put(self, info: AuthInfo, payload: bytes) -> bytes:
        put = read_put(payload)
        if self.auth.enabled:
            self.check_put_permission(info, put)
        if self.alarms.refuse_growth is not None:
            raise EtcdError(self.alarms.refuse_growth)
        store = self.store
        check_lease(store, put)
        check_kept(store, put)
        txn = store.begin()
        body = put_in(txn, store, put)
        txn.end()
        return body

    def check_put_permission(self, info: AuthInfo, put: Put) -> None:
        """Raises EtcdError: the user may not put this."""
        self.auth.check_write(info, put.key)
        self._check_lease_keys(info, put.lease)
        if put.prev_kv:
            self.auth.check_read(info, put.key)

    def _check_lease_keys(self, info: AuthInfo, lease: int) -> None:
        """Whoever ends or feeds a lease must be allowed to write all of its keys."""
        lessor = self.store.lessor
        if self.auth.enabled and lease in lessor and not self.auth.is_admin(info):
            for key in lessor.keys(lease):
                self.auth.check_write(info, key)

    def range(self, info: AuthInfo, request: Range) -> tuple[int, bytes]:
        """Answer a range from the state as it is: revision for the header, and the rest.

        Raises EtcdError: it is refused.
        """
        if self.auth.enabled:
            self.auth.check_read(info, request.query.key, request.query.end)
        result = read(self.store, request.query)
        return result.revision, range_body(result, self.store.keyspace.pause)

    def _range(self, info: AuthInfo, payload: bytes) -> bytes:
        self._refuse_when_corrupt()
        return self.range(info, read_range(payload))[1]

    def _delete_range(self, info: AuthInfo, payload: bytes) -> bytes:
        request = rpc_pb2.DeleteRangeRequest.FromString(payload)
        if self.auth.enabled:
            self.auth.check_write(info, request.key, request.range_end)
            if request.prev_kv:
                self.auth.check_read(info, request.key, request.range_end)
        self._refuse_when_corrupt()
        txn = self.store.begin()
        body = delete_in(txn, request)
        txn.end()
        return body

    def read_txn(self, info: AuthInfo, request: rpc_pb2.TxnRequest) -> tuple[int, bytes]:
        """Answer a read-only transaction from the state as it is, as `range` does."""
        if self.auth.enabled:
            check_permission(self.auth, info, request)
        plan = Plan(self.store, request)
        plan.check(self.store)
        return self.store.revision, plan.read(self.store)

    def _txn(self, info: AuthInfo, payload: bytes) -> bytes:
        request = rpc_pb2.TxnRequest.FromString(payload)
        if self.auth.enabled:
            check_permission(self.auth, info, request)
        self._refuse_when_corrupt()
        if self.alarms.refuse_growth is not None and growth(request, 1):
            raise EtcdError(self.alarms.refuse_growth)
        plan = Plan(self.store, request)
        plan.check(self.store)
        txn = self.store.begin()
        body = plan.write(txn, self.store)
        txn.end()
        return body

    def _compaction(self, info: AuthInfo, payload: bytes) -> bytes:
        self._refuse_when_corrupt()
        self.store.compact(rpc_pb2.CompactionRequest.FromString(payload).revision)
        return b""

    def _refuse_when_corrupt(self) -> None:
        if self.alarms.refuse_all is not None:
            raise EtcdError(self.alarms.refuse_all)

    # --- leases

    def _lease_grant(self, info: AuthInfo, payload: bytes) -> bytes:
        if self.alarms.refuse_growth is not None:
            raise EtcdError(self.alarms.refuse_growth)
        request = rpc_pb2.LeaseGrantRequest.FromString(payload)
        ttl = self.store.lessor.grant(request.ID, request.TTL, self._now)
        self.observe("etcd_debugging_lease_granted_total", 1)
        self.observe("etcd_debugging_lease_ttl_total", ttl)
        return number_field(2, request.ID) + number_field(3, ttl)

    def _lease_revoke(self, info: AuthInfo, payload: bytes) -> bytes:
        lease = rpc_pb2.LeaseRevokeRequest.FromString(payload).ID
        self._check_lease_keys(info, lease)
        self._refuse_when_corrupt()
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
        about = self.alarms.apply(rpc_pb2.AlarmRequest.FromString(payload))
        return b"".join(delimited(2, alarm.SerializeToString()) for alarm in about)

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

    def dump(self, conf_state: ConfState) -> Iterator[bytes]:
        """The state at this moment, in chunks; entries may be applied meanwhile.

        `conf_state` is raft's membership at the applied index.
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
        return chain((state_file.write_head(state),), self.store.dump())

    def load(self, chunks: Iterable[bytes]) -> ConfState:
        """Replace all state by that of a dump; tokens and watchers stay.

        Raises DamagedDumpError, with nothing changed.
        """
        return finish(self.load_steps(chunks))

    def load_steps(self, chunks: Iterable[bytes]) -> Generator[None, None, ConfState]:
        """`load` in steps of some milliseconds; nothing changes before the last."""
        state, rest = state_file.read_head(chunks)
        yield from self.store.load_steps(rest)
        self.index, self.term = state.index, state.term
        self.cluster = Cluster(map(Member.from_proto, state.members), state.removed)
        self.cluster.set_version(state.cluster_version)
        self.cluster.set_downgrade(state.downgrade_target)
        self.alarms = Alarms(state.alarms)
        self.load_auth(state.auth)
        return state_file.conf_state_from_proto(state.conf_state)

    def load_auth(self, state: snapshot_pb2.AuthState) -> None:
        """Replace users and roles by those of a snapshot."""
        self.auth = AuthStore.load(state)
        self.auth.on_invalidate = self.tokens.invalidate
