import os
import sys
from pathlib import Path

import pytest

from services.lib.proc import run
from tests.runner.junit_summary import Counts, ReportError, main, parse, read

SUITE = '<testsuite errors="{e}" failures="{f}" skipped="{s}" tests="{t}" time="1.5"/>'


@pytest.mark.parametrize(
    ("text", "counts"),
    [
        pytest.param(SUITE.format(e=0, f=0, s=0, t=3), Counts(3, 0, 0, 1.5), id="all passed"),
        pytest.param(SUITE.format(e=1, f=2, s=1, t=9), Counts(5, 3, 1, 1.5), id="mixed"),
        pytest.param(SUITE.format(e=1, f=0, s=0, t=0), Counts(0, 1, 0, 1.5), id="not collected"),
        pytest.param("<testsuites/>", Counts(), id="no suite"),
    ],
)
def test_counts_of_one_report(text: str, counts: Counts) -> None:
    assert parse(text) == counts


def test_a_list_of_suites_is_added_up() -> None:
    one = SUITE.format(e=0, f=1, s=0, t=2)
    assert parse(f"<testsuites>{one}{one}</testsuites>") == Counts(2, 2, 0, 3.0)


def test_retries_are_listed(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    entry = '<property name="second-try" value="call: no prompt"/>'
    case = f'<testcase classname="a.b" name="t"><properties>{entry}</properties></testcase>'
    (tmp_path / "x.xml").write_text(f'<testsuite tests="1" time="1">{case}</testsuite>')
    assert main([str(tmp_path)]) == 0
    assert "retried: a.b.t: call: no prompt" in capsys.readouterr().out.splitlines()


@pytest.mark.costly
def test_cpu_time_is_added_up_by_module_and_includes_child_processes(tmp_path, capsys):
    burn = "import time\nwhile time.process_time() < 0.3: pass"
    (tmp_path / "busy_test.py").write_text(
        f"import subprocess, sys\ndef test_a(): subprocess.run([sys.executable, '-c', {burn!r}])\n"
        "test_b = test_a\n"
    )
    (tmp_path / "idle_test.py").write_text("import time\ndef test_a(): time.sleep(0.6)\n")
    path = os.pathsep.join(map(os.path.abspath, sys.path))
    run(
        [sys.executable, "-m", "pytest", "-p", "tests.plugins.cpu_time", "--junitxml=x.xml"],
        cwd=tmp_path,
        env={"PYTHONPATH": path, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
    )
    assert main([str(tmp_path)]) == 0
    busy, idle = (line.split() for line in capsys.readouterr().out.splitlines() if "CPU" in line)
    assert (busy[-1], idle[-1]) == ("busy_test", "idle_test")
    assert float(busy[0]) > 0.5 > float(idle[0])


def test_a_broken_report_names_its_file(tmp_path: Path) -> None:
    (tmp_path / "a.xml").write_text("<testsuite")
    with pytest.raises(ReportError, match=r"a\.xml: not XML"):
        read([tmp_path / "a.xml"])


@pytest.mark.parametrize(
    ("failures", "tests", "status"),
    [
        pytest.param(0, 2, 0, id="passed"),
        pytest.param(1, 2, 1, id="failed"),
        pytest.param(0, 0, 1, id="nothing ran"),
    ],
)
def test_summary_line_and_exit_status(
    failures: int,
    tests: int,
    status: int,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
) -> None:
    (tmp_path / "x.xml").write_text(SUITE.format(e=0, f=failures, s=0, t=tests))
    assert main([str(tmp_path)]) == status
    last = capsys.readouterr().out.splitlines()[-1]
    assert last == f"{tests - failures} passed, {failures} failed, 0 skipped"
