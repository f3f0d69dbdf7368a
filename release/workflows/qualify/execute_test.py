import os
import select
import signal
import subprocess
import sys

import pytest

from release.rules.policy import OwnCheck
from release.rules.result import Outcome
from release.workflows.qualify import reaper
from release.workflows.qualify.execute import LOG, Setting, execute
from release.workflows.qualify.plan import Job
from release.workflows.qualify.table import Check, Tier

PANIC = 'echo "[ 1.0] Kernel panic - not syncing: VFS" >"$STRAKE_EVIDENCE/a.console"'
DENIAL = r'printf "\377 avc:  denied  { read } for pid=1\n" >"$STRAKE_EVIDENCE/a.console"'


def _shell(script, minutes=10, **row):
    return Job(Check("a", Tier.BETA, "", **row), OwnCheck("a", ("sh", "-c", script), "", minutes))


def _run(job, tmp_path, tick=lambda _: None, **more):
    return execute(job, Setting(tmp_path, tmp_path, lambda: tmp_path, **more), tmp_path / "1", tick)


@pytest.mark.parametrize(
    ("script", "expects", "outcome", "detail"),
    [
        ("true", (), Outcome.PASSED, ""),
        ("exit 77", (), Outcome.SKIPPED, "the host cannot run it"),
        ("exit 78", (), Outcome.NOT_APPLICABLE, "it has nothing to test in this release"),
        ("exit 3", (), Outcome.FAILED, "exit status 3"),
        ("kill -KILL $$", (), Outcome.FAILED, "killed by signal 9"),
        (PANIC, ("denial",), Outcome.FAILED, "a kernel panic in a.console"),
        (PANIC, ("panic",), Outcome.PASSED, ""),
        (f"{DENIAL}; exit 78", (), Outcome.FAILED, "an SELinux denial in a.console"),
        (DENIAL, ("denial",), Outcome.PASSED, ""),
        (
            DENIAL.replace("console", "journal"),
            (),
            Outcome.FAILED,
            "an SELinux denial in a.journal",
        ),
    ],
)
def test_the_status_and_the_consoles_decide(tmp_path, script, expects, outcome, detail):
    found = _run(_shell(script, expects=expects), tmp_path)
    assert (found.outcome, found.detail) == (outcome, detail)


def test_output_explains_a_failure_but_is_not_published(tmp_path):
    found = _run(_shell("echo error: /home/me is full; echo hint: free it; exit 1"), tmp_path)
    assert (found.detail, found.excerpt) == ("exit status 1", "error: /home/me is full")


def test_a_missing_need_skips_the_check(tmp_path, monkeypatch):
    monkeypatch.setattr("release.workflows.qualify.needs.missing", lambda need: f"no {need}")
    found = _run(_shell("touch ran", needs=("root",)), tmp_path)
    assert (found.outcome, found.detail) == (Outcome.SKIPPED, "no root")
    assert not (tmp_path / "ran").exists()


def test_a_check_gets_the_subject_but_no_key_and_no_repository(tmp_path, monkeypatch):
    for name in ("STRAKE_REPOSITORY", "STRAKE_KEYS", "QUALIFIER_KEY"):
        monkeypatch.setenv(name, "private")
    script = 'echo "{version} ${STRAKE_SUBJECT}:$STRAKE_REPOSITORY$STRAKE_KEYS$QUALIFIER_KEY"'
    setting = {"subject": tmp_path, "fields": {"version": "1.0.0"}, "secrets": ("QUALIFIER_KEY",)}
    _run(_shell(script), tmp_path, **setting)
    assert (tmp_path / "1" / LOG).read_text() == f"1.0.0 {tmp_path}:\n"


def test_a_check_that_takes_too_long_fails(tmp_path):
    found = _run(_shell("exec sleep 600", minutes=0), tmp_path)
    assert (found.outcome, found.detail) == (Outcome.FAILED, "it took more than 0 min")


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("#!/bin/sh\r\ntrue\r\n", "Windows line endings"),
        ("\ufeff#!/bin/sh\ntrue\n", "byte order mark"),
        ("#!/bin/absent\n", "the interpreter in its first line"),
    ],
)
def test_a_script_that_cannot_start_is_explained(tmp_path, text, cause):
    (tmp_path / "a.sh").write_bytes(text.encode())
    (tmp_path / "a.sh").chmod(0o755)
    found = _run(Job(Check("a", Tier.BETA, ""), OwnCheck("a", ("./a.sh",), "", 1)), tmp_path)
    assert found.outcome is Outcome.SKIPPED and cause in found.excerpt


def test_a_check_ends_when_its_runner_is_killed():
    with subprocess.Popen(["sleep", "600"], start_new_session=True) as check:
        script = (
            f"import os, reaper\nwith reaper.watching({check.pid}, ''): os.kill(os.getpid(), 9)"
        )
        try:
            subprocess.run([sys.executable, "-Bc", script], cwd=os.path.dirname(reaper.__file__))
            assert check.wait(60) == -signal.SIGTERM
        finally:
            check.kill()


DAEMON = "mkfifo up never; setsid sh -c 'echo >up; read line <never' & read line <up"


@pytest.mark.parametrize("ending", ["exit 0", "echo started; exec sleep 600", DAEMON])
def test_no_process_of_a_check_survives(tmp_path, ending):
    def interrupt(line):
        if line == "started":
            raise KeyboardInterrupt

    os.mkfifo(tmp_path / "alive")
    alive = os.open(tmp_path / "alive", os.O_RDONLY | os.O_NONBLOCK)
    job = _shell(f"exec 3>alive; (trap '' {signal.SIGTERM:d}; exec sleep 600) & {ending}")
    if "started" in ending:
        with pytest.raises(KeyboardInterrupt):
            _run(job, tmp_path, interrupt)
    else:
        _run(job, tmp_path)
    assert select.select([alive], [], [], 60)[0]
    assert os.read(alive, 1) == b""
    os.close(alive)


@pytest.mark.costly
@pytest.mark.parametrize(
    ("body", "outcome"),
    [
        ("pass", Outcome.PASSED),
        ("assert False", Outcome.FAILED),
        ("pytest.skip('needs root')", Outcome.SKIPPED),
        ("pytest.exit('no metal', returncode=78)", Outcome.NOT_APPLICABLE),
        ("record_property('second-try', 'no prompt')", Outcome.RETRIED),
    ],
)
def test_each_test_of_a_pytest_file_counts(tmp_path, monkeypatch, body, outcome):
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.delenv("PYTEST_ADDOPTS", raising=False)
    (tmp_path / "pytest.ini").write_text("[pytest]\n")
    tests = f"import pytest\ndef test_a(): pass\ndef test_b(record_property): {body}\n"
    (tmp_path / "a_test.py").write_text(tests)
    found = _run(Job(Check("a", Tier.BETA, "", tests=("a_test.py",))), tmp_path, subject=tmp_path)
    assert found.outcome is outcome, (tmp_path / "1" / LOG).read_text()


def _mock_pants(tree, cases):
    """Give a tree the report of an earlier run, and a `pants` that reports these test cases."""
    reports = "dist/test/qualify"
    (tree / reports).mkdir(parents=True)
    (tree / reports / "stale.xml").write_text("<testsuite><testcase/></testsuite>")
    (tree / "pants").write_text(
        f'#!/bin/sh\necho "$1 $3:$STRAKE_SUBJECT"; mkdir -p {reports}\n'
        f"echo '<testsuite>{cases}</testsuite>' >{reports}/a.xml\n"
    )
    (tree / "pants").chmod(0o755)


@pytest.mark.parametrize(("cases", "outcome"), [("<testcase/>", "passed"), ("", "failed")])
def test_pants_runs_tests_of_the_source_in_its_checkout(tmp_path, cases, outcome):
    source = tmp_path / "source"
    _mock_pants(source, cases)
    job = Job(Check("a", Tier.BETA, "", source=True, tests=("a_test.py",)))
    setting = Setting(tmp_path, tmp_path, lambda: source, subject=tmp_path)
    assert execute(job, setting, tmp_path / "1", lambda _: None).outcome == outcome
    assert (tmp_path / "1" / LOG).read_text() == "test a_test.py:\n"


@pytest.mark.parametrize(("cases", "outcome"), [("<testcase/>", "passed"), ("", "failed")])
def test_pants_builds_what_a_test_of_the_work_tree_boots(tmp_path, cases, outcome):
    _mock_pants(tmp_path, cases)
    assert _run(Job(Check("a", Tier.BETA, "", tests=("a_test.py",))), tmp_path).outcome == outcome
    assert (tmp_path / "1" / LOG).read_text() == "test a_test.py:\n"


@pytest.mark.parametrize("table", ["tests/checks.toml", "qa/qualification/checks.toml"])
@pytest.mark.parametrize(
    ("definition", "last_argument"),
    [('tests = ["then/a_test.py"]', "then/a_test.py"), ('command = "try then"', "then")],
)
def test_a_check_of_the_source_runs_as_the_releases_commit_defines_it(
    tmp_path, table, definition, last_argument
):
    source = tmp_path / "source"
    (source / table).parent.mkdir(parents=True)
    (source / table).write_text(f'[[check]]\nname = "a"\nlater_key = 1\n{definition}\n')
    for launcher in (source / "pants", source / "strake"):
        launcher.write_text('#!/bin/sh\necho "$@"\n')
        launcher.chmod(0o755)

    def run(name):
        job = Job(Check(name, Tier.BETA, "", source=True, tests=("now/a_test.py",)))
        return execute(job, Setting(tmp_path, tmp_path, lambda: source), tmp_path / name, print)

    run("a")
    assert (tmp_path / "a" / LOG).read_text().split()[-1] == last_argument
    assert run("newer").outcome is Outcome.NOT_APPLICABLE
