"""Tests of the rule that runs pytest in the virtual environment of `./strake`."""

import sys

import pytest

from tests.repository.graph.tree import create_repository

BUILD = """
    python_tests(extra_env_vars=["GREETING=hello"], runtime_package_dependencies=["demo:first"])
    """
PROBE = """
    import os, subprocess, sys

    import service.lib

    def test_sandbox():
        print(f"prefix: {sys.prefix}.")
        assert os.environ["GREETING"] == "hello"
        assert "HOME" not in os.environ
        assert os.path.exists("demo/first/record.json")
        assert not os.path.exists("service/main.py")
        subprocess.run([sys.executable, "-c", "import service.lib"], check=True)

    def test_failure():
        assert service.lib.MISSING
    """


@pytest.fixture
def tree(tmp_path):
    tree = create_repository(tmp_path)
    tree.write("probe/BUILD", BUILD)
    tree.write("probe/probe_test.py", PROBE)
    return tree


def test_a_batch_gets_its_sandbox_and_installs_nothing(tree):
    done = tree.pants("test", "--output=all", "probe:", "--", "-s", "-k", "sandbox")
    log = done.stderr.decode()
    assert f"prefix: {sys.prefix}." in log
    assert "1 passed, 1 deselected" in log
    assert ".pex" not in log


def test_a_failure_fails_the_run_and_is_in_the_report(tree):
    assert tree.pants("test", "probe:", check=False).returncode == 1
    report = tree.root / "dist/test/reports/probe.probe_test.py.xml"
    assert 'failures="1"' in report.read_text()


def test_a_plugin_that_the_default_lock_lacks_is_left_to_pex(tree):
    lock = (tree.root / "3rdparty/python/pytest.lock").read_text()
    without_xdist, _, _ = lock.partition("pytest-xdist==")
    tree.write("small.lock", without_xdist)
    resolves = "--python-resolves=+{'python-default': 'small.lock'}"
    done = tree.pants(resolves, "test", "--output=all", "probe:", "--", "-k", "sandbox")
    log = done.stderr.decode()
    assert "pytest.pex" in log
    assert "plugins: xdist" in log
