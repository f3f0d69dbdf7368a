"""A pytest plugin that keeps costly unit tests out of the change tier.

    @pytest.mark.costly
    def test_a_year_of_releases(): ...

`./pants test` names its tier in `STRAKE_TIER`. The change tier leaves out the marked tests. The
merge tier fails a test without the mark that uses too much CPU time. Any other run does neither.
"""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Generator

import pytest

from tests.plugins import cpu_time

MARKER = "costly"
TIER_VARIABLE = "STRAKE_TIER"
BUDGET_S = 20.0
"""The CPU time of a test with all its parameters. That is ten times what the slowest use on a fast
host, so that a slow or busy host does not fail them."""

_USED = pytest.StashKey[defaultdict[str, float]]()
_HAS_LEFT_OUT = pytest.StashKey[bool]()


def pytest_configure(config: pytest.Config) -> None:
    """Register the marker."""
    config.addinivalue_line("markers", f"{MARKER}: a test that the change tier leaves out")
    config.stash[_USED] = defaultdict(float)


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Deselect the marked tests in the change tier."""
    costly = [item for item in items if item.get_closest_marker(MARKER)]
    if costly and os.environ.get(TIER_VARIABLE) == "change":
        config.hook.pytest_deselected(items=costly)
        config.stash[_HAS_LEFT_OUT] = True
        items[:] = [item for item in items if not item.get_closest_marker(MARKER)]


def pytest_sessionfinish(session: pytest.Session, exitstatus: int) -> None:
    """Pass a batch that has only costly tests, so that Pants caches it. `-k` may have a typo."""
    is_empty = exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED
    if is_empty and _HAS_LEFT_OUT in session.config.stash and not session.config.option.keyword:
        session.exitstatus = pytest.ExitCode.OK


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None]:
    """Fail the case with which a test exceeds the budget.

    A teardown does not count, because it may end a server that many tests have used.
    """
    yield
    if os.environ.get(TIER_VARIABLE) != "merge" or item.get_closest_marker(MARKER):
        return
    test = item.nodeid.partition("[")[0]
    used = item.config.stash[_USED]
    before = used[test]
    used[test] += cpu_time.since_setup(item)
    if before <= BUDGET_S < used[test]:
        pytest.fail(
            f"{test} has outgrown the change tier: it used {used[test]:.0f} s of CPU time."
            f" Make it cheaper, or mark it with @pytest.mark.{MARKER}.",
            pytrace=False,
        )
