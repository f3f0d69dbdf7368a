"""Run one check in a process group of its own, with a time limit.

`runner` calls `execute` for each check of a qualification. A job's `row` is its entry in
tests/checks.toml. For a brand's own check, `own` is set, and `row` only has default
values. Most checks test the files of a release. One with `tests_source` tests its source instead,
and so runs in a checkout of the release's commit.

A check finds the release through `STRAKE_SUBJECT`, and leaves consoles and journals in
`STRAKE_EVIDENCE`. It inherits no variable that names the caller's repository or holds a key.
"""

import codecs
import os
import re
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path

from release.rules.policy import FIELD
from release.rules.result import Outcome
from release.source_tree.git import GitError
from release.workflows.qualify import needs, reaper, table, verdict
from release.workflows.qualify.plan import Job
from release.workflows.qualify.verdict import Verdict
from services.lib.text.controls import drop_unprintable
from tools.buildsystem.interpreter import same_python

LOG = "output.log"
EVIDENCE = "evidence"

_PRIVATE_VARIABLES = (
    "STRAKE_BRAND",
    "STRAKE_CALLER_DIR",
    "STRAKE_COMMAND",
    "STRAKE_KEYS",
    "STRAKE_LAID_OUT_FOR",
    "STRAKE_PRODUCT",
    "STRAKE_REPOSITORY",
    "STRAKE_SUBJECT",
)
_CLOUD_PREFIXES = ("AWS_", "AZURE_", "GOOGLE_", "STRAKE_INSTANCE_IDENTITY")
_PANTS_REPORTS = "dist/test/qualify"
_TAIL_BYTES = 8192
_ESCAPE = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]")

Tick = Callable[[str], None]
"""Called about once a second with the last line of the check's output."""


@dataclass(frozen=True, slots=True)
class Setting:
    """Where checks run, and on what.

    Attributes:
        root: the source tree that has the checks.
        brand: the brand's directory, in which its own checks run.
        source: returns the source tree under test. It may have to check it out first.
        subject: the directory with `subject.json`, which describes the files under test. If it is
            None, the checks build the work tree themselves.
        fields: the values of the placeholders in commands, such as `{release}` and `{previous}`.
        secrets: the variables that hold keys.
    """

    root: Path
    brand: Path
    source: Callable[[], Path]
    subject: Path | None = None
    fields: Mapping[str, str] = field(default_factory=dict)
    secrets: tuple[str, ...] = ()

    def file_states(self) -> set[tuple[Path, int, int]]:
        """Return the path, size and modification time of each file under test."""
        folders = filter(None, map(self.fields.get, ("release", "previous")))
        paths = (path for folder in folders for path in Path(folder).rglob("*") if path.is_file())
        return {(path, path.stat().st_size, path.stat().st_mtime_ns) for path in paths}


def execute(job: Job, setting: Setting, directory: Path, tick: Tick) -> Verdict:
    """Run a check, and leave its output and its evidence in `directory`."""
    for need in job.row.needs:
        if why_missing := needs.missing(need):
            return Verdict(Outcome.SKIPPED, why_missing)
    if job.row.release_check == "keys" and setting.subject is None:
        return Verdict(Outcome.NOT_APPLICABLE, "only a release has its keys checked")
    try:
        cwd = _working_directory(job, setting)
    except GitError as error:
        return Verdict(Outcome.SKIPPED, "the host lacks the release's commit", error.message)
    if _is_in_release_checkout(job, setting, cwd):
        # The release's commit may have another command, or other test files, for this check.
        row = table.as_defined_in(cwd, job.row)
        if row is None:
            return Verdict(Outcome.NOT_APPLICABLE, "the release's source does not have this check")
        job = replace(job, row=row)
    return _run(job, setting, cwd, directory, tick)


def _run(job: Job, setting: Setting, cwd: Path, directory: Path, tick: Tick) -> Verdict:
    (directory / EVIDENCE).mkdir(parents=True)
    reports = directory
    if _runs_under_pants(job, setting):
        reports = cwd / _PANTS_REPORTS
        shutil.rmtree(reports, ignore_errors=True)
    argv = _arguments(job, setting, cwd, directory)
    log = directory / LOG
    try:
        process = _start(argv, cwd, _environment(job, setting, cwd, directory), log)
    except OSError as error:
        cause = f"{argv[0]}: {_script_problem(cwd / argv[0], error) or error.strerror}"
        return Verdict(Outcome.SKIPPED, "its program cannot be run", cause)
    # The reaper also ends processes that have left the group, if their environment has `marker`.
    # Only a brand's check gets one. Ours may leave the Pants daemon, which the next check uses.
    marker = f"STRAKE_EVIDENCE={directory / EVIDENCE}" if job.own else ""
    with reaper.watching(process.pid, marker):
        status = _wait(process, 60 * job.limit_minutes, lambda: tick(_last_line(log)))
    excerpt = _last_line(log, prefer="error:")
    if status is None:
        by_exit = Verdict(Outcome.FAILED, f"it took more than {job.limit_minutes} min", excerpt)
    elif job.row.tests:
        by_exit = verdict.of_tests(status, sorted(reports.glob("*.xml")), excerpt)
    else:
        by_exit = verdict.of_status(status, excerpt)
    return verdict.of_consoles(directory / EVIDENCE, job.row.expects) or by_exit


def _working_directory(job: Job, setting: Setting) -> Path:
    """Return where a check runs. Raises GitError if the release's source cannot be checked out."""
    if job.own:
        return setting.brand
    return setting.source() if job.tests_source else setting.root


def _is_in_release_checkout(job: Job, setting: Setting, cwd: Path) -> bool:
    """Return whether a check runs in a checkout of the release's commit, and not in this tree."""
    return not job.own and cwd != setting.root


def _runs_under_pants(job: Job, setting: Setting) -> bool:
    """Return whether Pants runs the check's test files.

    Tests of the source always run under Pants. The others do if there is no release to test: Pants
    must then build the images that they boot, because those in `dist` may be older than the tree.
    """
    return bool(job.row.tests) and (job.tests_source or setting.subject is None)


def _arguments(job: Job, setting: Setting, cwd: Path, directory: Path) -> list[str]:
    """Return the command line of a check."""
    if job.own:
        return _filled(job.own.command, setting)
    if job.row.release_check:
        return _release_check_arguments(job.row.release_check, setting)
    if job.row.tests:
        return _test_arguments(job, setting, cwd, directory)
    return _strake_arguments(job, setting, cwd)


def _release_check_arguments(name: str, setting: Setting) -> list[str]:
    """Return the command that runs a check of `strake cut` on the release, or on the work tree."""
    if setting.subject:
        return [
            *same_python(),
            "-m",
            "release.workflows.qualify.release_check",
            name,
            setting.fields["release"],
        ]
    return [*same_python(), "-m", "cli", name, "--check"]


def _test_arguments(job: Job, setting: Setting, cwd: Path, directory: Path) -> list[str]:
    """Return the command that runs the row's test files."""
    if _runs_under_pants(job, setting):
        return [str(cwd / "pants"), "test", f"--report-dir={_PANTS_REPORTS}", *job.row.tests]
    options = ("--import-mode=importlib", "-p", "no:cacheprovider", "-v", "--tb=short")
    report = f"--junitxml={directory / 'junit.xml'}"
    return [*same_python(), "-m", "pytest", *options, report, *job.row.tests]


def _strake_arguments(job: Job, setting: Setting, cwd: Path) -> list[str]:
    """Return the command that runs ./strake with the row's `command` as its arguments."""
    if _is_in_release_checkout(job, setting, cwd):
        # That commit may lock other Python packages, which only its own ./strake installs.
        program = [str(cwd / "strake")]
    else:
        program = [*same_python(), "-m", "cli"]
    # `{brand}` becomes the name of the brand's directory, which `--brand` takes, and not its ID.
    words = [word.replace("{brand}", setting.brand.name) for word in job.row.command]
    # If there is no release, `{release}` is empty and is dropped, so the work tree is tested.
    return [*program, *filter(None, _filled(words, setting))]


def _filled(words: Sequence[str], setting: Setting) -> list[str]:
    """Replace each placeholder with its value, or with nothing if it has none."""
    return [FIELD.sub(lambda name: setting.fields.get(name[1], ""), word) for word in words]


def _environment(job: Job, setting: Setting, cwd: Path, directory: Path) -> dict[str, str]:
    hidden = (*_PRIVATE_VARIABLES, *setting.secrets)
    env = {name: value for name, value in os.environ.items() if name not in hidden}
    if job.own:
        env.pop("PYTHONPATH", None)
    else:  # A brand's own check may need its cloud, but ours must not reach the bucket.
        env = {name: value for name, value in env.items() if not name.startswith(_CLOUD_PREFIXES)}
    if _is_in_release_checkout(job, setting, cwd):
        env["PANTS_PANTSD"] = "false"  # A daemon would outlive the checkout.
    env |= {"STRAKE_EVIDENCE": str(directory / EVIDENCE), "PYTHONUNBUFFERED": "1"}
    if setting.subject and not job.tests_source:
        env["STRAKE_SUBJECT"] = str(setting.subject)
    return env


def _start(
    argv: Sequence[str], cwd: Path, env: Mapping[str, str], log: Path
) -> subprocess.Popen[bytes]:
    # The output goes to a file, not a pipe, so that a daemon that keeps it open blocks nothing.
    with log.open("wb") as output:
        return subprocess.Popen(
            argv,
            cwd=cwd,
            env=env,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )


def _script_problem(program: Path, error: OSError) -> str:
    """Explain an error that the first line of a script has caused, or return an empty string."""
    try:
        with program.open("rb") as file:
            first = file.readline(_TAIL_BYTES)
    except OSError:
        return ""
    if first.startswith(codecs.BOM_UTF8):
        return "it starts with a byte order mark"
    if first.startswith(b"#!") and first.endswith(b"\r\n"):
        return "it has Windows line endings"
    if isinstance(error, FileNotFoundError) and first.startswith(b"#!"):
        return "the interpreter in its first line does not exist"
    return ""


def _wait(process: subprocess.Popen[bytes], limit_s: float, tick: Callable[[], None]) -> int | None:
    """Return the exit status, or None after `limit_s` seconds. No group member survives."""
    deadline = time.monotonic() + limit_s
    try:
        while time.monotonic() < deadline:
            with suppress(subprocess.TimeoutExpired):
                return process.wait(1)
            tick()
        return None
    finally:
        _stop(process)


def _stop(process: subprocess.Popen[bytes]) -> None:
    # pytest cleans up only on SIGINT. But if this process ignores that signal, as a shell's
    # background job does, the check has inherited that, and gets SIGTERM instead.
    is_ignored = signal.getsignal(signal.SIGINT) is signal.SIG_IGN
    try:
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGTERM if is_ignored else signal.SIGINT)
            with suppress(subprocess.TimeoutExpired):
                process.wait(reaper.GRACE_S)
    finally:
        with suppress(ProcessLookupError, PermissionError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def tail(log: Path) -> list[str]:
    """Return the last lines of a log, without empty lines and control characters."""
    with log.open("rb") as file:
        file.seek(max(0, log.stat().st_size - _TAIL_BYTES))
        text = _ESCAPE.sub("", file.read().decode("utf-8", "replace"))
    lines = [drop_unprintable(line).strip() for line in text.splitlines()]
    return [line for line in lines if line]


def _last_line(log: Path, prefer: str = "") -> str:
    """Return the last line of a log, or the last one near its end that starts with `prefer`."""
    lines = tail(log)
    if preferred := [line for line in lines if line.startswith(prefer)]:
        return preferred[-1]
    return lines[-1] if lines else ""
