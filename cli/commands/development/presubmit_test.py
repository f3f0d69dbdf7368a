"""`./strake presubmit` in a small repository. Its `./pants` and its `./strake docs` are mocks."""

import json
import shutil
from pathlib import Path

import pytest
from click.testing import CliRunner

from cli.commands.development import presubmit
from services.lib.errors import StrakeError
from services.lib.proc import run
from tools.lab.mode import Choice, Mode

ROOT = Path(__file__).resolve().parents[3]
MODULE = "services/containers/plan/steps.py"
OWN_TEST = "services/containers/plan/steps_test.py"
DEPENDENT = "services/fleet/plan_test.py"
FILES = {
    ".gitignore": "/dist\n__pycache__\n/pants.called\n",
    "pants": f"""#!/bin/sh
case "$*" in
  *list) echo {DEPENDENT}:tests; echo tests/release/cut_test.py:cut ;;
  *) echo "$@" >"$0.called"; exit 3 ;;
esac
""",
    "cli/__init__.py": "",
    "cli/__main__.py": "print('wrote docs/reference/page.md')\n",
    "services/containers/plan/BUILD": "",
    "services/containers/plan/a.proto": 'syntax = "proto3";\n',
    MODULE: "def count() -> int:\n    return 1\n",
    OWN_TEST: "from steps import count\n\n\ndef test_count():\n    assert count() == 1\n",
}


def git(directory, *commands):
    for command in commands:
        who = ("-c", "user.name=Test", "-c", "user.email=test@example.org")
        run(["git", *who, *command.split()], cwd=directory)


@pytest.fixture
def clone(tmp_path, monkeypatch):
    clone = tmp_path / "clone"
    for name, text in FILES.items():
        (clone / name).parent.mkdir(parents=True, exist_ok=True)
        (clone / name).write_text(text)
    (clone / "pants").chmod(0o755)
    (clone / "3rdparty").symlink_to(ROOT / "3rdparty")
    git(clone, "init -b main", "add -A", "commit -m start")
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    monkeypatch.setattr(presubmit, "repo_root", lambda: clone)
    monkeypatch.setattr(presubmit.mode, "choose", lambda: Choice(Mode.NAMESPACES))
    return clone


def invoke(*options):
    return CliRunner().invoke(presubmit.presubmit, options, catch_exceptions=False)


@pytest.mark.costly
def test_a_change_is_formatted_and_tested_without_pants(clone):
    (clone / MODULE).write_text("import os\ndef count( )->int: return 2-1 #for argparse\n")
    done = invoke()
    *_, formatted, generated, verdict = done.stderr.splitlines()
    assert done.exit_code == 0
    assert (clone / MODULE).read_text() == "def count() -> int:\n    return 2 - 1  # for argparse\n"
    assert formatted == f"formatted {MODULE}"
    assert generated == "wrote docs/reference/page.md"
    assert verdict.startswith("passed: 1 test in ")
    assert not (clone / "pants.called").exists()


@pytest.mark.costly
@pytest.mark.parametrize(
    ("path", "text", "finding"),
    [
        (MODULE, "def count() -> int:\n    return 2\n", f"FAILED {OWN_TEST}::test_count"),
        (MODULE, "def count() -> str:\n    return 1\n", "[return-value]"),
        (OWN_TEST, "def test_count():\n    assert True or missing\n", "F821"),
        ("services/containers/plan/run", "#!/bin/sh\nrm $1\n", "SC2086"),
    ],
)
def test_each_kind_of_fault_fails(clone, path, text, finding):
    (clone / path).write_text(text)
    done = invoke()
    assert done.exit_code == 1
    assert finding in done.stderr
    assert done.stderr.splitlines()[-1].startswith("failed: ")


@pytest.mark.costly
def test_an_option_adds_the_dependent_tests_and_the_labs_and_fails_with_them(clone):
    (clone / MODULE).write_text("")
    assert invoke("--dependents").exit_code == 1
    called = set((clone / "pants.called").read_text().split())
    assert {OWN_TEST, DEPENDENT, "tests/containers/gear_test.py"} <= called
    assert not {"tests/release/cut_test.py", "tests/clusters/failover_test.py"} & called


def test_a_host_without_namespaces_is_told_which_labs_are_left_out(clone, monkeypatch):
    monkeypatch.setattr(presubmit.mode, "choose", lambda: Choice(Mode.MACHINES, "no newuidmap"))
    (clone / MODULE).write_text("")
    done = invoke("--dependents", "--list", "--json")
    assert json.loads(done.stdout)["files"] == [OWN_TEST, DEPENDENT]
    assert "lab-containers" in done.stderr and "no newuidmap" in done.stderr


def test_no_change_runs_nothing_and_says_so(clone):
    done = invoke()
    assert done.exit_code == 0 and "no test was run" in done.stderr


def refusal(*options):
    with pytest.raises(StrakeError) as refused:
        invoke(*options)
    return refused.value.render()


@pytest.mark.parametrize("options", [(), ("--changed-since", "HEAD~1")])
def test_a_shallow_clone_is_told_to_fetch_its_history(clone, tmp_path, monkeypatch, options):
    git(clone, "switch -c work", "commit --allow-empty -m one", "switch main")
    git(tmp_path, f"clone --depth 1 --no-single-branch --branch work file://{clone} shallow")
    monkeypatch.setattr(presubmit, "repo_root", lambda: tmp_path / "shallow")
    assert refusal(*options).endswith("git fetch --unshallow")
    git(tmp_path / "shallow", "fetch --unshallow")
    assert invoke(*options).exit_code == 0


@pytest.mark.parametrize("is_inside_a_clone", [False, True])
def test_a_source_archive_is_told_that_it_is_no_clone(clone, tmp_path, is_inside_a_clone):
    shutil.rmtree(clone / ".git")
    if is_inside_a_clone:
        git(tmp_path, "init", "commit --allow-empty -m other")
    assert "is not a git clone" in refusal()


@pytest.mark.parametrize(
    ("commands", "since", "cause"),
    [
        ((), "mian", "has no branch, tag or commit mian"),
        (("checkout --orphan new",), "main", "has no commit"),
        (("checkout --orphan new", "commit -m other"), "main", "main shares no history"),
    ],
)
def test_another_refusal_names_its_own_cause(clone, commands, since, cause):
    git(clone, *commands)
    assert cause in refusal("--changed-since", since)
