import os
import sys

import pytest

from services.lib.proc import run
from tests.plugins import sizes

TESTS = """
import pytest

def test_quick(): pass

@pytest.mark.full_size
def test_costly(): pass
"""


@pytest.mark.parametrize(
    ("tier", "expected"), [("change", "1 passed, 1 deselected"), ("", "2 passed in")]
)
def test_only_the_change_tier_leaves_out_marked_tests(tmp_path, tier, expected):
    (tmp_path / "a_test.py").write_text(TESTS)
    argv = [sys.executable, "-m", "pytest", "-q", "-p", sizes.__name__, "--strict-markers"]
    env = {"STRAKE_TIER": tier, "PYTHONPATH": os.pathsep.join(map(os.path.abspath, sys.path))}
    assert expected in run(argv, env=env, base=os.environ, cwd=tmp_path).text
