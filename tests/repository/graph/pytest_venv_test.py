"""Tests of the rules that run pytest and ruff, with the real Pants."""

import io
import sys

import pytest

from tests.repository.graph.tree import create_repository
from tests.runner.progress import EVENT, ProgressDisplay, Tally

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


def displayed(tree, *arguments):
    """Return the exit status and the lines of `./pants test`, as `pants_run` shows them."""
    done = tree.pants(f"--pytest-batches-events={EVENT}", "test", *arguments, check=False)
    screen = io.StringIO()
    tally = Tally()
    display = ProgressDisplay(tally, screen)
    for line in done.stderr.decode().splitlines():
        display.read(line)
    ending = tally.ending(done.returncode, 1)
    return tally.status(done.returncode), [*screen.getvalue().splitlines(), *ending]


@pytest.mark.parametrize(
    ("keyword", "status", "ending"),
    [
        ("other", 0, ["passed: 1 test in 1s"]),
        ("typo", 5, ["failed: after 0 tests in 1s; no test matches"]),
        (
            "failure or other",
            1,
            ["FAILED probe/probe_test.py::test_failure", "failed: 1 of 2 tests in 1s"],
        ),
    ],
)
def test_two_batches_have_one_verdict(tree, keyword, status, ending):
    tree.write("second/BUILD", "python_tests()")
    tree.write("second/a_test.py", "def test_other(): pass")
    ended, lines = displayed(tree, "probe:", "second:", "--", "-k", keyword)
    assert (ended, lines[-len(ending) :]) == (status, ending)
    assert [line[:14] for line in lines if "_test.py: " in line] == [
        "[1 of 2 files]",
        "[2 of 2 files]",
    ]
    assert not [line for line in lines if "Run Pytest" in line or "succeeded" in line]


def test_environments_and_absolute_links_in_a_clone_are_ignored(tree):
    for directory in ("venv", "my [env]", "service/env"):
        tree.write(f"{directory}/pyvenv.cfg", "")
        tree.write(f"{directory}/lib/BUILD", "not Python")
        (tree.root / directory / "python").symlink_to(sys.executable)
    (tree.root / "result").symlink_to("/usr")
    assert "service/main.py" in tree.pants("list", "::").text


def test_formatting_writes_only_the_files_that_it_changes(tree):
    tree.write("service/main.py", "import os\nimport service.lib\nx=service.lib\n")
    files = sorted(tree.root.glob("service/*.py"))
    before = [file.stat().st_mtime_ns for file in files]
    tree.pants("fmt", "fix", "service::")
    written = [f.name for f, old in zip(files, before, strict=True) if f.stat().st_mtime_ns != old]
    assert written == ["main.py"]
    assert (tree.root / "service/main.py").read_text() == "import service.lib\n\nx = service.lib\n"
