"""Assertions. Each raises ScenarioError, and none is disabled by `python -O`."""

import difflib
import pprint
from itertools import islice

from tests.harness.scenario.errors import ScenarioError

_DIFF_LINES = 30


def expect(holds: object, problem: str, hint: str = "") -> None:
    """Fail with the message `problem` unless `holds` is true."""
    if not holds:
        raise ScenarioError(problem, hint)


def expect_equal(found: object, expected: object, what: str) -> None:
    """Fail unless two values are equal. `what` names the value. Long ones are shown as a diff."""
    if found == expected:
        return
    old, new = (pprint.pformat(value).splitlines() for value in (expected, found))
    if len(old) == len(new) == 1:
        raise ScenarioError(f"{what}: expected {expected!r}, found {found!r}")
    diff = difflib.unified_diff(old, new, "expected", "found", lineterm="")
    raise ScenarioError("\n".join((f"{what} differs:", *islice(diff, _DIFF_LINES))))


def expect_in(text: str, output: str) -> None:
    """Fail unless an output contains a text."""
    expect(text in output, f"expected {text!r} in:\n{output}")
