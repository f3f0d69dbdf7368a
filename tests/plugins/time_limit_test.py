"""Each case runs a suite that hangs in a pytest process of its own."""

import os
import subprocess
import sys
from textwrap import dedent

import pytest

HANGS = {
    "sleep": "time.sleep(3600)",
    "lock": "threading.Event().wait()",
    "swallowed": """
        try:
            time.sleep(3600)
        except BaseException:
            pass
        """,
    "cleanup": """
        try:
            time.sleep(3600)
        finally:
            time.sleep(3600)
        """,
    "task": """
        async def never_answered():
            await asyncio.Event().wait()
        asyncio.run(never_answered())
        """,
}


def run_suite(directory, source, grace=120, typed=""):
    (directory / "conftest.py").write_text(
        'pytest_plugins = ["tests.plugins.no_skips", "tests.plugins.time_limit"]\n'
        "def pytest_sessionstart(session):\n"
        "    from tests.plugins import time_limit\n"
        f"    time_limit._GRACE_S = {grace}\n"
    )
    (directory / "a_test.py").write_text(f"import asyncio, pytest, threading, time\n{source}")
    env = {**os.environ, "PYTHONPATH": os.pathsep.join(map(os.path.abspath, sys.path))}
    env["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"
    argv = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider"]
    return subprocess.run(argv, cwd=directory, env=env, input=typed, capture_output=True, text=True)


def hanging(name, body):
    lines = "".join(f"    {line}\n" for line in dedent(body).strip().splitlines())
    return f"@pytest.mark.time_limit(2)\ndef test_{name}():\n{lines}"


@pytest.mark.costly
def test_hung_tests_fail_with_their_names_and_stacks_and_the_others_still_run(tmp_path):
    source = "".join(hanging(*each) for each in HANGS.items()) + "def test_last(): pass"
    done = run_suite(tmp_path, source)
    assert f"{len(HANGS)} failed, 1 passed" in done.stdout
    for name in HANGS:
        assert f"a_test.py::test_{name} exceeded its time limit of 2 s" in done.stdout
        assert f"in test_{name}" in done.stdout
    assert "in never_answered" in done.stdout


def test_collecting_the_stacks_is_not_interrupted(tmp_path):
    source = "from tests.plugins import time_limit\n"
    source += "time_limit._stacks = lambda frame: time.sleep(0.5) or 'slow stacks'\n"
    done = run_suite(tmp_path, source + hanging("it", HANGS["sleep"]))
    assert "exceeded its time limit of 2 s\nslow stacks" in done.stdout


def test_a_test_that_cannot_be_interrupted_ends_the_process(tmp_path):
    body = "import signal\nsignal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGALRM])\n"
    done = run_suite(tmp_path, hanging("deaf", f"{body}time.sleep(3600)"), grace=1)
    assert done.returncode == 1
    assert "in test_deaf" in done.stderr


def test_a_thread_that_never_ends_does_not_hold_the_process(tmp_path):
    source = "def forever(): time.sleep(3600)\n"
    source += "def test_it(): threading.Thread(target=forever).start()"
    done = run_suite(tmp_path, source, grace=1)
    assert done.returncode == 1
    assert "in forever" in done.stderr


@pytest.mark.costly
def test_a_slow_cleanup_at_exit_is_no_hang(tmp_path):
    source = "import atexit\ndef test_it(): atexit.register(time.sleep, 11)"
    done = run_suite(tmp_path, source, grace=10)
    assert done.returncode == 0, done.stderr


@pytest.mark.costly
@pytest.mark.parametrize(
    "source",
    [
        "def test_it(): pytest.skip('no root')",
        "pytest.importorskip('no_such_module')",
        "@pytest.mark.xfail\ndef test_it(): assert False",
    ],
)
def test_a_skipped_test_fails(tmp_path, source):
    done = run_suite(tmp_path, source)
    assert done.returncode != 0
    assert "a skipped test does not count as passed" in done.stdout


def test_the_limit_does_not_end_a_debugger(tmp_path):
    done = run_suite(tmp_path, hanging("it", "breakpoint()\npass"), typed="time.sleep(3)\nc\n")
    assert "(Pdb)" in done.stdout
    assert done.returncode == 0, done.stdout
