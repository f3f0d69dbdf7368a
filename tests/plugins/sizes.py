"""A pytest plugin that leaves the tests marked `full_size` to the merge tier.

`./pants test ::` sets `STRAKE_TIER=change` for the files that `costly_tests` names in a BUILD file.
Any other run has all of their tests.
"""

from __future__ import annotations

import os

import pytest

MARKER = "full_size"


def is_change_tier() -> bool:
    """Return whether the run is limited to the change tier."""
    return os.environ.get("STRAKE_TIER") == "change"


def pytest_configure(config: pytest.Config) -> None:
    """Register the marker."""
    config.addinivalue_line("markers", f"{MARKER}: a costly test, which the merge tier runs")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Deselect the marked tests in the change tier."""
    if is_change_tier():
        config.hook.pytest_deselected(items=[i for i in items if i.get_closest_marker(MARKER)])
        items[:] = [item for item in items if not item.get_closest_marker(MARKER)]
