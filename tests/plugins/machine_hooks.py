"""pytest hooks for tests that run machines: time limits, console output in reports, and a retry.

`./pants test` has no retries. Under `./strake qualify`, a test that uses a machine and fails is
run once more from scratch: all fixtures are recreated, including every machine, its disk and its
UEFI variables. If the retry also fails, no later test in the run is retried. In the JUnit report,
the property `second-try` of a retried test describes the first failure, so that the release's
results show it.

Code that starts a machine requests the fixture `consoles`, and appends the machine's name and
console to it.
"""

from __future__ import annotations

import os
from collections.abc import Generator

import pytest
from _pytest.runner import runtestprotocol

from tools.vm.serial import Serial

RETRY_PROPERTY = "second-try"
_CONSOLES = pytest.StashKey[list[tuple[str, Serial]]]()
_RETRY_FAILED = pytest.StashKey[bool]()
_SECTION_PREFIX = "Console of "
_CONSOLE_TAIL_LINES = 60
_TIME_LIMIT_S = 900
_EMULATED_LAB_TIME_LIMIT_S = 3600


@pytest.fixture(scope="session")
def consoles(pytestconfig: pytest.Config) -> list[tuple[str, Serial]]:
    """Return the names and consoles of all machines started so far."""
    return pytestconfig.stash.setdefault(_CONSOLES, [])


def pytest_itemcollected(item: pytest.Item) -> None:
    """Give a test that uses machines more time, unless it has a limit of its own."""
    if _runs_machines(item) and item.get_closest_marker("time_limit") is None:
        is_lab = "way" in getattr(item, "fixturenames", ())
        is_slow = is_lab and os.environ.get("STRAKE_LAB") != "namespaces"
        seconds = _EMULATED_LAB_TIME_LIMIT_S if is_slow else _TIME_LIMIT_S
        item.add_marker(pytest.mark.time_limit(seconds))


def pytest_runtest_protocol(item: pytest.Item, nextitem: pytest.Item | None) -> bool | None:
    """In qualification, retry a failed test that uses machines once, and report only the retry."""
    if not _runs_machines(item) or not os.environ.get("STRAKE_EVIDENCE"):
        return None
    log = item.ihook
    stash = item.config.stash
    log.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
    reports = runtestprotocol(item, log=False, nextitem=nextitem)
    failure = next((report for report in reports if report.failed), None)
    if failure is not None and not stash.get(_RETRY_FAILED, False):
        # Also tear down shared fixtures, or the retry would reuse the broken machine.
        pytest.CallInfo.from_call(lambda: item.session._setupstate.teardown_exact(None), "teardown")
        item.user_properties.append((RETRY_PROPERTY, _summarize_failure(failure)))
        reports = runtestprotocol(item, log=False, nextitem=nextitem)
        stash[_RETRY_FAILED] = any(report.failed for report in reports)
    for report in reports:
        log.pytest_runtest_logreport(report=report)
    log.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)
    return True


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item,
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Attach the last console lines of the most recently started machine to a failure report."""
    report = yield
    seen = item.config.stash.get(_CONSOLES, [])
    if report.failed and _runs_machines(item) and seen:
        name, console = seen[-1]
        last = "\n".join(map(str, console.lines[-_CONSOLE_TAIL_LINES:]))
        report.sections.append((f"{_SECTION_PREFIX}{name}", last))
    return report


def _runs_machines(item: pytest.Item) -> bool:
    return "consoles" in getattr(item, "fixturenames", ())


def _summarize_failure(report: pytest.TestReport) -> str:
    """Summarize a failure in one line: the error and the last line of the console."""
    crash = getattr(report.longrepr, "reprcrash", None)
    text = crash.message if crash else str(report.longrepr)
    last_lines = [
        content.splitlines()[-1]
        for name, content in report.sections
        if name.startswith(_SECTION_PREFIX) and content
    ]
    return " | ".join([f"{report.when}: {text.partition(chr(10))[0]}", *last_lines])
