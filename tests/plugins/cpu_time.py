"""A pytest plugin that records each test's CPU time in the JUnit report.

Unlike its duration, that hardly depends on what else the host runs. It covers the test's fixtures,
and the child processes that ended during the test.
"""

from __future__ import annotations

import os
from collections.abc import Generator

import pytest

PROPERTY = "cpu-seconds"

_AT_SETUP = pytest.StashKey[float]()


@pytest.hookimpl(tryfirst=True, wrapper=True)
def pytest_runtest_setup(item: pytest.Item) -> Generator[None]:
    """Note the CPU time before the test."""
    item.stash[_AT_SETUP] = _used()
    return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Item) -> Generator[None]:
    """Record the CPU time since then."""
    try:
        return (yield)
    finally:
        item.user_properties.append((PROPERTY, f"{since_setup(item):.2f}"))


def since_setup(item: pytest.Item) -> float:
    """Return the CPU time that a test has used so far, in seconds."""
    return _used() - item.stash[_AT_SETUP]


def _used() -> float:
    times = os.times()
    return times.user + times.system + times.children_user + times.children_system
