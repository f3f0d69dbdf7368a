import os
import sys

import pytest

from services.lib.proc import run
from tests.plugins import costly, cpu_time

TESTS = """
import time, pytest
from tests.plugins import costly

costly.BUDGET_S = 0.1

def burn(seconds):
    end = time.process_time() + seconds
    while time.process_time() < end: pass

def test_waits(): time.sleep(0.15)

@pytest.mark.costly
def test_marked(): burn(0.15)

@pytest.mark.parametrize("case", range(4))
def test_grown(case): burn(0.04)
"""


@pytest.fixture
def pytest_in(tmp_path):
    def start(tier, *arguments):
        (tmp_path / "a_test.py").write_text(TESTS)
        plugins = ("-p", cpu_time.__name__, "-p", costly.__name__, "--strict-markers")
        env = {
            "STRAKE_TIER": tier,
            "PYTHONPATH": os.pathsep.join(map(os.path.abspath, sys.path)),
            "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        }
        argv = [sys.executable, "-m", "pytest", "-q", *plugins, *arguments]
        return run(argv, env=env, cwd=tmp_path, check=False)

    return start


@pytest.mark.parametrize(
    ("tier", "expected"), [("change", "5 passed, 1 deselected"), ("", "6 passed in")]
)
def test_only_the_change_tier_leaves_out_marked_tests(pytest_in, tier, expected):
    assert expected in pytest_in(tier).text


def test_the_merge_tier_names_an_unmarked_test_that_is_over_the_budget_once(pytest_in):
    output = pytest_in("merge").text
    assert "1 failed, 5 passed" in output
    assert "a_test.py::test_grown has outgrown the change tier" in output


@pytest.mark.parametrize(
    ("arguments", "status"), [(["a_test.py::test_marked"], 0), (["-k", "marked"], 5)]
)
def test_only_costly_tests_pass_the_change_tier_unless_they_were_searched_for(
    pytest_in, arguments, status
):
    assert pytest_in("change", *arguments).returncode == status
