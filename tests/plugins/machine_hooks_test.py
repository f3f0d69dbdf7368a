"""Tests for the retry hooks, using pytester and fake machines that fail on purpose."""

from __future__ import annotations

import xml.etree.ElementTree as ET
from pathlib import Path

import pytest

pytest_plugins = ["pytester"]

CONFTEST = """
import pytest
from types import SimpleNamespace
from tests.plugins.machine_hooks import consoles, pytest_runtest_makereport, pytest_runtest_protocol

@pytest.fixture(scope="module")
def machine(consoles):
    line = f"machine {len(consoles)}"
    consoles.append(("box", SimpleNamespace(lines=[line])))
    assert line not in {silent}, "no prompt"
    return line
"""

TESTS = """
def test_first(machine):
    assert machine in {good}, "lost"

def test_second(machine):
    assert machine in {good}, "lost"

def test_without_a_machine():
    assert {good}
"""


@pytest.mark.parametrize(
    ("silent", "good", "passed", "reason"),
    [
        pytest.param([], ["machine 0"], 3, "", id="no failure"),
        pytest.param([], ["machine 1"], 3, "call: AssertionError: lost", id="flaky"),
        pytest.param(
            ["machine 0"],
            ["machine 1"],
            3,
            "setup: AssertionError: no prompt",
            id="no prompt",
        ),
        pytest.param([], [], 0, "call: AssertionError: lost", id="real failure"),
    ],
)
def test_failing_machine_test_is_retried_once_in_qualification(
    pytester, monkeypatch, silent, good, passed, reason
) -> None:
    monkeypatch.setenv("STRAKE_EVIDENCE", str(pytester.path))
    pytester.makeconftest(CONFTEST.replace("{silent}", str(silent)))
    pytester.makepyfile(TESTS.format(good=good))
    result = pytester.runpytest_inprocess("--junitxml=report.xml")
    result.assert_outcomes(passed=passed, failed=3 - passed)
    cases = ET.parse(Path("report.xml")).getroot().iter("testcase")
    tries = {case.get("name"): [p.attrib for p in case.iter("property")] for case in cases}
    second = [{"name": "second-try", "value": f"{reason} | machine 0"}]
    assert tries == {
        "test_first": second if reason else [],
        "test_second": [],
        "test_without_a_machine": [],
    }
    assert result.stdout.str().count("Console of box") == (0 if good else 2)


def test_the_pants_tiers_has_no_retries(pytester, monkeypatch):
    monkeypatch.delenv("STRAKE_EVIDENCE", raising=False)
    pytester.makeconftest(CONFTEST.replace("{silent}", "[]"))
    pytester.makepyfile(TESTS.format(good=["machine 1"]))
    pytester.runpytest_inprocess().assert_outcomes(passed=1, failed=2)
