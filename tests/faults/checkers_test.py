"""The checkers of transactions, leases and watches, on histories that are known to be wrong."""

from dataclasses import replace

import pytest

from services.etcd.api import rpc_pb2
from tests.faults import leases, transactions
from tests.faults.leases import HeldLease
from tests.faults.transactions import PREFIX, RangeTxn
from tests.faults.watchers import WatchLog

A, B = f"{PREFIX}a", f"{PREFIX}b"
BOTH = {A: "x", B: "x"}
STATE = {A: ("x", 2), B: ("x", 2)}
WRITE = RangeTxn(0, {A: 0}, BOTH, end=1, revision=2, succeeded=True, seen=STATE)
OLD_READ = RangeTxn(2, end=3, revision=1)


@pytest.mark.parametrize(
    ("history", "changes", "violation"),
    [
        ([WRITE, replace(OLD_READ, linearizable=False)], {2: BOTH}, ""),
        ([RangeTxn(0, writes=BOTH)], {2: BOTH}, ""),
        ([RangeTxn(0, writes=BOTH)], {}, ""),
        ([WRITE, OLD_READ], {2: BOTH}, "saw revision 1 after"),
        ([WRITE], {}, "was lost"),
        ([WRITE], {2: {A: "x"}}, "explains revision 2"),
        ([WRITE], {2: BOTH, 3: BOTH}, "explains revision 3"),
        ([replace(WRITE, conditions={A: 1})], {2: BOTH}, "explains revision 2"),
        ([replace(WRITE, succeeded=False, seen={})], {}, "conditions held"),
        ([WRITE, replace(OLD_READ, revision=2, seen={A: ("x", 2)})], {2: BOTH}, "does not show"),
    ],
)
def test_transactions(history, changes, violation):
    found = "\n".join(transactions.check(history, changes))
    assert violation in found and bool(found) == bool(violation)


def test_leases():
    first = HeldLease(1, promised_until=10, lock_revision=2, locked_at=1)
    second = HeldLease(2, promised_until=20, lock_revision=5, locked_at=11)
    assert not list(leases.check([first, second], {first.key: 10.5, second.key: 21}))
    early, never, lock = leases.check([first, replace(second, locked_at=9)], {first.key: 8})
    assert "2.0 s early" in early and "never deleted" in never and "two holders" in lock


@pytest.mark.parametrize(
    "before", [{"header": {"revision": 5}}, {"events": [{"kv": {"mod_revision": 5}}]}]
)
def test_an_event_after_its_progress_notification_or_in_a_split_revision(before):
    watch_log = WatchLog()
    watch_log.receive(rpc_pb2.WatchResponse(**before))
    watch_log.receive(rpc_pb2.WatchResponse(events=[{"kv": {"mod_revision": 5}}]))
    assert watch_log.problems == ["event 5 came after 5"]
