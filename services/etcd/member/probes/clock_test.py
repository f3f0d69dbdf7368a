import pytest

from services.etcd.member.probes.clock import ClusterClock

SECOND = 10**9


@pytest.mark.parametrize(
    ("local", "peers", "agreed"),
    [
        (900, [100, 101], 101),
        (5, [100, 101], 100),
        (100, [900, 101], 100),
        (100, [5, 900], 100),
        (100, [900], 100),
        (100, [5], 100),
        (100, [], 100),
    ],
)
def test_only_a_majority_overrules_the_local_clock(local, peers, agreed):
    clock = ClusterClock(lambda: local * SECOND, lambda: 0)
    clock.set_peers([0, 1])
    for peer, seconds in enumerate(peers):
        clock.record(peer, seconds * SECOND)
    assert clock.time_ns() == agreed * SECOND
    assert clock.is_disputed() == (peers == [5])
