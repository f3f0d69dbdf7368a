"""`./strake presubmit` in a small repository, whose `./pants` is a mock."""

import json

import pytest
from click.testing import CliRunner

from cli.commands.development import presubmit
from services.lib.proc import run
from tools.lab.mode import Choice, Mode

UNIT_TEST = "services/containers/plan_test.py"
PANTS = f"""#!/bin/sh
case "$*" in
  *list) echo {UNIT_TEST}:tests; echo tests/release/cut_test.py:cut ;;
  *) echo "$@" >"$0.called"; exit 3 ;;
esac
"""


@pytest.fixture
def clone(tmp_path, monkeypatch):
    (tmp_path / "services/containers").mkdir(parents=True)
    (tmp_path / "pants").write_text(PANTS)
    (tmp_path / "pants").chmod(0o755)
    git = ("git", "-c", "user.name=Test", "-c", "user.email=test@example.org")
    for command in ("init -b main", "add -A", "commit -m start"):
        run([*git, *command.split()], cwd=tmp_path)
    monkeypatch.setattr(presubmit, "repo_root", lambda: tmp_path)
    monkeypatch.setattr(presubmit.mode, "choose", lambda: Choice(Mode.NAMESPACES))
    return tmp_path


def invoke(*options):
    return CliRunner().invoke(presubmit.presubmit, options, catch_exceptions=False)


def test_a_change_runs_its_unit_tests_and_labs_and_fails_with_them(clone):
    (clone / "services/containers/plan.py").touch()
    assert invoke().exit_code == 3
    called = set((clone / "pants.called").read_text().split())
    assert {UNIT_TEST, "tests/containers/gear_test.py"} <= called
    assert not {"tests/release/cut_test.py", "tests/clusters/failover_test.py"} & called


def test_a_host_without_namespaces_is_told_which_labs_are_left_out(clone, monkeypatch):
    monkeypatch.setattr(presubmit.mode, "choose", lambda: Choice(Mode.MACHINES, "no newuidmap"))
    (clone / "services/containers/plan.py").touch()
    done = invoke("--list", "--json")
    assert json.loads(done.stdout)["files"] == [UNIT_TEST]
    assert "lab-containers" in done.stderr and "no newuidmap" in done.stderr


def test_no_change_runs_nothing_and_says_so(clone):
    done = invoke()
    assert done.exit_code == 0 and "no test was run" in done.stderr
