import os
import re
import shutil
import sys
from pathlib import Path

import pytest

from tests.plugins.unit_tests import are_unit_tests


def test_a_unit_test_has_no_privileges_and_a_fixed_umask(tmp_path):
    status = Path("/proc/self/status").read_text()
    assert os.geteuid() != 0
    assert re.search(r"CapEff:\s+0+\n", status)
    assert re.search(r"Umask:\s+0022\n", status)
    (tmp_path / "secret").touch(0o000)
    with pytest.raises(PermissionError):
        (tmp_path / "secret").read_text()


def test_a_unit_test_finds_only_locked_programs():
    is_locked_python = "/strake/cpython/" in sys.base_prefix
    mounts = Path("/proc/self/mountinfo").read_text()
    has_locked_usr = bool(re.search(r"/tools/\w+/usr/bin /usr/bin ", mounts))
    assert has_locked_usr == is_locked_python
    assert shutil.which("git")


@pytest.mark.parametrize(
    ("paths", "expected"),
    [
        (["/tree/a/unit_test.py", "/tree/b"], True),
        (["/tree/a/unit_test.py", "/tree/a/lab_test.py"], False),
        (["/tree/a"], False),
        (["/elsewhere/my_test.py"], False),
    ],
)
def test_a_run_with_a_test_of_the_table_keeps_its_privileges(paths, expected):
    assert are_unit_tests(map(Path, paths), Path("/tree"), ["a/lab_test.py"]) == expected
