"""Unit tests of the state machine: determinism, snapshots and rejected requests."""

from __future__ import annotations

from operator import attrgetter
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from services.etcd.api import internal_pb2, membership_pb2
from services.etcd.api import rpc_pb2 as p
from services.etcd.api.errors import ErrorCode, StateMachineError
from services.etcd.api.snapshot_pb2 import AuthState
from services.etcd.auth.model import ANONYMOUS
from services.etcd.mvcc.errors import CorruptDumpError
from services.etcd.mvcc.query import RangeQuery
from services.etcd.raft.model import ConfState
from services.etcd.state.membership import Member
from services.etcd.state.results import Result
from services.etcd.state.state_machine import RequestField, StateMachine
from services.etcd.state.wire import entry

CONF = ConfState((1, 2), (3,), (1,), (), True)


class Log:
    """A state machine and the entries that have been applied to it."""

    def __init__(self) -> None:
        self.machine = StateMachine()
        self.entries: list[bytes] = []

    def apply(self, field_number: int, request: Any) -> Result:
        data = entry(len(self.entries) + 1, ANONYMOUS, field_number, request.SerializeToString())
        self.entries.append(data)
        return self.machine.apply(len(self.entries), 1, data, 0.0)

    def put(self, key: bytes, value: bytes = b"v", **fields: Any) -> Result:
        return self.apply(RequestField.PUT, p.PutRequest(key=key, value=value, **fields))


def dump(machine: StateMachine) -> bytes:
    return b"".join(machine.dump(CONF))


@pytest.fixture()
def log() -> Log:
    """Return a log whose state covers every part of a snapshot."""
    log = Log()
    log.machine.cluster.add(Member(1, ("http://a:1",)))
    log.machine.cluster.add(Member(3, ("http://c:1",), True))
    log.machine.cluster.remove(9)
    log.apply(
        RequestField.CLUSTER_VERSION_SET, membership_pb2.ClusterVersionSetRequest(ver="3.5.0")
    )
    attributes = membership_pb2.Attributes(name="one", client_urls=["http://a:2"])
    log.apply(
        RequestField.CLUSTER_MEMBER_ATTR_SET,
        membership_pb2.ClusterMemberAttrSetRequest(member_ID=1, member_attributes=attributes),
    )
    downgrade = membership_pb2.DowngradeInfoSetRequest(enabled=True, ver="3.4.0")
    log.apply(RequestField.DOWNGRADE_INFO_SET, downgrade)
    log.apply(RequestField.LEASE_GRANT, p.LeaseGrantRequest(ID=7, TTL=100))
    log.put(b"a", lease=7)
    log.put(b"a", b"w")
    log.put(b"b", lease=7)
    log.apply(RequestField.DELETE_RANGE, p.DeleteRangeRequest(key=b"a"))
    log.apply(RequestField.COMPACTION, p.CompactionRequest(revision=3))
    log.apply(1100, p.AuthUserAddRequest(name="root", hashedPassword="aGFzaA=="))
    log.apply(1104, p.AuthUserGrantRoleRequest(user="root", role="root"))
    alarm = p.AlarmRequest(action=p.AlarmRequest.ACTIVATE, memberID=1, alarm=p.NOSPACE)
    log.apply(RequestField.ALARM, alarm)
    return log


def test_dump_and_load(log: Log) -> None:
    data = dump(log.machine)
    again = StateMachine()
    assert again.load([data]) == CONF
    assert dump(again) == data
    assert (again.index, again.term) == (len(log.entries), 1)
    assert again.cluster.get(1) == Member(1, ("http://a:1",), False, "one", ("http://a:2",))
    assert (again.cluster.version, again.cluster.downgrade_target) == ("3.5.0", "3.4.0")
    assert again.cluster.removed == {9}
    assert again.alarms.growth_error is ErrorCode.NO_SPACE
    assert again.store.lessor.keys(7) == [b"b"]
    assert again.store.range(RangeQuery(b"b")).count == 1


@pytest.mark.parametrize("size", [1, 7, 100])
def test_load_with_any_chunk_boundaries(log: Log, size: int) -> None:
    data = dump(log.machine)
    again = StateMachine()
    again.load(data[at : at + size] for at in range(0, len(data), size))
    assert dump(again) == data


def test_a_damaged_dump_changes_nothing(log: Log) -> None:
    data = dump(log.machine)
    machine = Log()
    machine.put(b"mine")
    before = dump(machine.machine)
    for cut in (*range(0, len(data), 13), len(data) - 1):
        with pytest.raises(CorruptDumpError):
            machine.machine.load([data[:cut]])
    for at in range(0, len(data), 11):
        flipped = data[:at] + bytes((data[at] ^ 0x40,)) + data[at + 1 :]
        with pytest.raises(CorruptDumpError):
            machine.machine.load([flipped])
    assert dump(machine.machine) == before


def test_writes_during_a_dump_do_not_affect_it(log: Log) -> None:
    chunks = log.machine.dump(CONF)
    expected = dump(log.machine)
    taken = [next(chunks)]
    alarm = p.AlarmRequest(action=p.AlarmRequest.DEACTIVATE, memberID=1, alarm=p.NOSPACE)
    log.apply(RequestField.ALARM, alarm)
    assert log.put(b"later").error_code is None
    assert b"".join((*taken, *chunks)) == expected


@pytest.mark.parametrize(
    ("kind", "refused"),
    [(p.NOSPACE, ErrorCode.NO_SPACE), (p.CORRUPT, ErrorCode.CORRUPT)],
    ids=["nospace", "corrupt"],
)
def test_alarms(kind: p.AlarmType.ValueType, refused: ErrorCode) -> None:
    log = Log()
    alarm = p.AlarmRequest(action=p.AlarmRequest.ACTIVATE, memberID=1, alarm=kind)
    log.apply(RequestField.ALARM, alarm)
    put = p.RequestOp(request_put=p.PutRequest(key=b"k"))
    nested = p.RequestOp(request_txn=p.TxnRequest(success=[put]))
    assert log.put(b"k").error_code is refused
    assert log.apply(RequestField.TXN, p.TxnRequest(success=[put])).error_code is refused
    assert log.apply(RequestField.TXN, p.TxnRequest(failure=[nested])).error_code is refused
    assert (
        log.apply(RequestField.LEASE_GRANT, p.LeaseGrantRequest(ID=1, TTL=9)).error_code is refused
    )
    deletion = log.apply(RequestField.DELETE_RANGE, p.DeleteRangeRequest(key=b"k"))
    assert deletion.error_code is (refused if kind == p.CORRUPT else None)
    alarm.action = p.AlarmRequest.DEACTIVATE
    log.apply(RequestField.ALARM, alarm)
    assert log.put(b"k").error_code is None


def test_rejected_transaction_changes_nothing() -> None:
    log = Log()
    ops = [
        p.RequestOp(request_put=p.PutRequest(key=b"a")),
        p.RequestOp(request_put=p.PutRequest(key=b"b", lease=5)),
    ]
    result = log.apply(RequestField.TXN, p.TxnRequest(success=ops))
    assert (result.error_code, result.revision) == (ErrorCode.LEASE_NOT_FOUND, 1)
    assert not log.machine.store.range(RangeQuery(b"\0", b"\0")).count


def test_ignore_value_after_delete_in_the_same_transaction() -> None:
    log = Log()
    log.put(b"k", b"old")
    ops = [
        p.RequestOp(request_delete_range=p.DeleteRangeRequest(key=b"a", range_end=b"\0")),
        p.RequestOp(request_put=p.PutRequest(key=b"k", ignore_value=True)),
    ]
    assert log.apply(RequestField.TXN, p.TxnRequest(success=ops)).error_code is None
    assert log.machine.store.range(RangeQuery(b"k")).count == 1


def test_nested_writes_need_permission() -> None:
    log = Log()
    log.apply(1100, p.AuthUserAddRequest(name="root", hashedPassword="aGFzaA=="))
    log.apply(1104, p.AuthUserGrantRoleRequest(user="root", role="root"))
    log.apply(1000, p.AuthEnableRequest())
    put = p.RequestOp(request_put=p.PutRequest(key=b"k"))
    nested = p.TxnRequest(success=[p.RequestOp(request_txn=p.TxnRequest(success=[put]))])
    assert log.apply(RequestField.TXN, nested).error_code is ErrorCode.USER_EMPTY


@pytest.mark.parametrize(
    "data",
    [
        b"\xff",
        internal_pb2.InternalRaftRequest(ID=5).SerializeToString(),
        entry(1, ANONYMOUS, 4711, b""),
    ],
    ids=["nonsense", "empty", "unknown type"],
)
def test_invalid_entries(data: bytes) -> None:
    with pytest.raises(StateMachineError):
        StateMachine().apply(1, 1, data, 0.0)


def test_empty_entries_advance_the_index() -> None:
    machine = StateMachine()
    machine.apply(5, 2, b"", 0.0)
    assert (machine.index, machine.term) == (5, 2)
    machine.skip(6, 3)
    assert (machine.index, machine.term) == (6, 3)


keys = st.sampled_from([b"a", b"b", b"c"])
requests = st.one_of(
    st.tuples(
        st.just(RequestField.PUT),
        st.builds(p.PutRequest, key=keys, value=keys, lease=st.sampled_from([0, 7])),
    ),
    st.tuples(
        st.just(RequestField.DELETE_RANGE),
        st.builds(p.DeleteRangeRequest, key=keys, range_end=st.sampled_from([b"", b"\0"])),
    ),
    st.tuples(
        st.just(RequestField.LEASE_GRANT),
        st.builds(p.LeaseGrantRequest, ID=st.just(7), TTL=st.just(9)),
    ),
    st.tuples(st.just(RequestField.LEASE_REVOKE), st.builds(p.LeaseRevokeRequest, ID=st.just(7))),
    st.tuples(
        st.just(RequestField.COMPACTION),
        st.builds(p.CompactionRequest, revision=st.integers(1, 20)),
    ),
    st.tuples(st.just(1200), st.builds(p.AuthRoleAddRequest, name=st.sampled_from(["r", "s"]))),
)


outcome = attrgetter("request_id", "revision", "body", "error_code")


@settings(max_examples=60)
@given(st.lists(requests, max_size=30), st.integers(0, 30), st.floats(0, 1e6), st.integers(1, 5))
def test_members_agree(history: list[tuple[int, Any]], cut: int, later: float, sweeps: int) -> None:
    """A member that applies every entry must match one restored from a snapshot at another time."""
    first = Log()
    for field_number, request in history[:cut]:
        first.apply(field_number, request)
    second = StateMachine()
    second.load(first.machine.dump(CONF))
    for field_number, request in history[cut:]:
        ours = first.apply(field_number, request)
        theirs = second.apply(len(first.entries), 1, first.entries[-1], later)
        second.store.sweep(sweeps)
        assert outcome(ours) == outcome(theirs)
    while first.machine.store.sweep() or second.store.sweep():
        pass
    assert first.machine.store.hash() == second.store.hash()
    assert first.machine.auth.dump() == second.auth.dump()
    assert dump(first.machine) == dump(second)


def test_a_snapshot_ends_the_tokens_of_changed_and_deleted_users(monkeypatch):
    def accounts(**passwords):
        state = AuthState(enabled=True)
        for name, password in passwords.items():
            state.users.add(name=name.encode(), password=password)
        return state

    machine, ended = StateMachine(), []
    monkeypatch.setattr(machine.tokens, "invalidate", ended.append)
    machine.load_auth(accounts(changed=b"1", deleted=b"2", same=b"3"))
    machine.load_auth(accounts(changed=b"4", same=b"3"))
    assert ended == ["changed", "deleted"]
