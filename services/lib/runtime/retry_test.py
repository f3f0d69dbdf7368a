from services.lib.runtime.retry import Backoff


def test_delays_grow_up_to_the_limit():
    assert list(Backoff(0.25, 1.5).delays(5)) == [0.25, 0.5, 1, 1.5, 1.5]
    assert list(Backoff(1, factor=4).delays(3)) == [1, 4, 16]


def test_any_count_of_failures_has_a_delay():
    assert [Backoff(3, 60).delay(count) for count in (-1, 0, 1, 2, 10**9)] == [3, 3, 3, 6, 60]
