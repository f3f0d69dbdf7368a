from __future__ import annotations

from services.lib.transport.incomplete_requests import IncompleteRequests


def test_stalled_requests_are_dropped_as_soon_as_they_exceed_the_limit():
    requests = IncompleteRequests(100)
    dropped = [requests.resize(link, 10, 10 * link) for link in range(13)]
    assert dropped == [[]] * 10 + [[0], [1], [2]]


def test_growing_requests_may_take_twice_the_limit():
    requests = IncompleteRequests(100)
    for turn in range(20):
        assert not requests.resize(turn % 4, 10 * (turn // 4 + 1), 10 * turn)
    assert requests.resize(0, 60, 200) == [1]


def test_finished_request_frees_its_share():
    requests = IncompleteRequests(100)
    assert not requests.resize("a", 90, 90)
    assert not requests.resize("a", 0, 100)
    assert not requests.resize("b", 100, 1000)
    assert not requests.resize("c", 0, 2000)
