"""A pytest plugin that fails skipped tests, because Pants would cache a skip as a success."""

from __future__ import annotations

from collections.abc import Generator
from typing import TypeVar

import pytest

_Report = TypeVar("_Report", pytest.TestReport, pytest.CollectReport)


def _fail_if_skipped() -> Generator[None, _Report, _Report]:
    report = yield
    if report.skipped:
        reason = report.longrepr[2] if isinstance(report.longrepr, tuple) else "expected to fail"
        report.outcome = "failed"
        report.longrepr = f"a skipped test does not count as passed ({reason})"
        vars(report).pop("wasxfail", None)
    return report


pytest_runtest_makereport = pytest_make_collect_report = pytest.hookimpl(
    wrapper=True, tryfirst=True
)(_fail_if_skipped)
