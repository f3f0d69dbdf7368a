"""Tests for correcting the clock from the host's."""

from __future__ import annotations

import pytest

from services.config.cloud.host_clock import correct, offset

NOW = 1_800_000_000 * 10**9


def test_the_quickest_reading_gives_the_offset() -> None:
    system = iter(NOW + time for time in (0, 900, 1000, 1010, 2000, 2800, 3000, 3500, 4000, 4700))
    host = iter(NOW + time for time in (900, 1055, 2800, 3500, 4700))
    assert offset(host.__next__, system.__next__) == 50


def test_a_host_clock_that_is_not_set_is_refused() -> None:
    with pytest.raises(ValueError, match="has not provided"):
        offset(lambda: 0, lambda: NOW)


@pytest.mark.parametrize(("nanoseconds", "is_stepped"), [(-(10**6), False), (-(10**10), True)])
def test_only_a_large_offset_is_stepped(nanoseconds: int, is_stepped: bool) -> None:
    steps: list[int] = []
    slews: list[int] = []
    correct(nanoseconds, steps.append, slews.append)
    assert (steps, slews) == (([nanoseconds], []) if is_stepped else ([], [nanoseconds]))
