"""What a run shows. Pants is a mock here, and the real one in `graph/pytest_venv_test.py`."""

import io
import json
import shlex

import pytest

from tests.runner import progress
from tests.runner.pants_run import run_in_turn
from tests.runner.progress import EVENT, ProgressDisplay, Tally

FILES = ["a/one_test.py", "a/two_test.py", "b/three_test.py"]
PLANNED = EVENT + json.dumps({"planned": FILES})


def batch(files, passed=0, failed=(), **fields):
    cases = "".join(
        f'<testcase classname="{module}" name="{name}"><failure/></testcase>'
        for module, name in failed
    )
    counts = f'tests="{passed + len(failed)}" failures="{len(failed)}" time="2"'
    report = f"<testsuite {counts}>{cases}</testsuite>"
    event = {"files": files, "status": 1 if failed else 0, "report": report, **fields}
    return EVENT + json.dumps(event)


def shown(*lines, status=0):
    """Return the exit status and the lines of a run whose Pants prints these lines."""
    script = f"printf '%s\\n' {shlex.join(lines)} >&2; exit {status}"
    screen = io.StringIO()
    tally = Tally()
    of_pants = run_in_turn([["/bin/sh", "-c", script]], {}, ProgressDisplay(tally, screen))
    return tally.status(of_pants), [*screen.getvalue().splitlines(), *tally.ending(of_pants, 63)]


def test_a_run_counts_its_files_and_ends_with_its_verdict():
    status, lines = shown(
        PLANNED,
        "10:00:00.00 [INFO] Starting: Step os/rootfs:tree",
        batch(FILES[:2], passed=5),
        "10:00:01.00 \x1b[32m[INFO]\x1b[0m Completed: Run Pytest - a/one_test.py - succeeded.",
        "Partition: unit",
        batch(FILES[2:], passed=1, is_cached=True),
        "",
        "✓ b/three_test.py:tests succeeded in 2.00s (memoized).",
        "Wrote test reports to dist/test/reports",
    )
    assert status == 0
    assert lines == [
        "10:00:00.00 [INFO] Starting: Step os/rootfs:tree",
        "[2 of 3 files] ✓ a/one_test.py and 1 other file: 5 tests in 2s",
        "[3 of 3 files] ✓ b/three_test.py: 1 test from the cache",
        "passed: 6 tests in 1m3s",
    ]


def test_failures_come_just_before_the_verdict():
    failed = [("a.two_test.TestX", "test_y[a.b]"), ("", "a.one_test")]
    first = batch(FILES[:2], passed=3, failed=failed, output="the traceback\n")
    status, lines = shown(PLANNED, first, batch(FILES[2:], passed=1), status=1)
    assert status == 1
    assert lines[-4:] == [
        "the traceback\n",
        "FAILED a/two_test.py::TestX::test_y[a.b]",
        "FAILED a/one_test.py",
        "failed: 2 of 6 tests in 1m3s",
    ]


def test_a_process_that_dies_without_a_report_is_a_failure():
    _, lines = shown(PLANNED, batch(FILES, status=-9, report=""), status=247)
    assert lines[-2] == "FAILED a/one_test.py and 2 other files: pytest ended with status -9"
    assert lines[-1].startswith("failed: after 0 tests")


def test_a_run_that_ends_early_says_how_much_is_missing():
    status, lines = shown(PLANNED, batch(FILES[:1], passed=4), "Interrupted by user.", status=1)
    assert status == 1
    assert lines[-1].startswith("failed: after 4 tests in 1m3s; 2 files did not run")


@pytest.mark.parametrize(("passed", "status", "word"), [(1, 0, "passed"), (0, 5, "failed")])
def test_a_keyword_must_match_in_only_one_batch(passed, status, word):
    other = batch(FILES[2:], passed=passed, is_empty=not passed)
    ended, lines = shown(PLANNED, batch(FILES[:2], is_empty=True), other)
    assert (ended, lines[-1].partition(":")[0]) == (status, word)


def test_a_batch_that_pants_repeats_counts_once():
    _, lines = shown(PLANNED, batch(FILES, failed=[("a.one_test", "t")]), batch(FILES, passed=1))
    assert lines[-1] == "passed: 1 test in 1m3s"


@pytest.mark.parametrize("is_terminal", [True, False])
def test_a_silent_run_shows_how_far_it_is(is_terminal, monkeypatch):
    class Screen(io.StringIO):
        def isatty(self):
            return is_terminal

        def write(self, text):
            if "[0 of 3 files] 0 passed, 0 failed, " in text:
                has_shown.set()

    has_shown = progress.threading.Event()
    monkeypatch.setattr(progress, "_TERMINAL_INTERVAL_S", 0.01)
    monkeypatch.setattr(progress, "_LOG_INTERVAL_S", 0.01)
    display = ProgressDisplay(Tally(), Screen())
    display.read(PLANNED)
    with display.ticking():
        assert has_shown.wait(60)


@pytest.mark.parametrize(
    ("scripts", "status", "said"),
    [
        (("true", "echo second >&2"), 0, "second\n"),
        (("exit 3", "echo second >&2"), 3, ""),
        (("true", "exit 3"), 3, ""),
        (("kill -KILL $$", "echo second >&2"), 137, ""),
    ],
)
def test_a_failure_of_either_part_fails_the_run(scripts, status, said):
    screen = io.StringIO()
    commands = [["/bin/sh", "-c", script] for script in scripts]
    assert run_in_turn(commands, {}, ProgressDisplay(Tally(), screen)) == status
    assert screen.getvalue() == said
