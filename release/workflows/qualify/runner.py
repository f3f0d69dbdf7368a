"""Run the checks of a qualification that have no result yet, one after another.

The *subject* is the release under test. A *cut* is the command that builds and publishes a release.

`./strake qualify` and a cut get a `Run` from `runs`, and call `Run.complete`. It writes:

    DIRECTORY/results/              one result per finished check
    DIRECTORY/checks/NAME/TRY/      the output of each try, and the evidence of those that failed
    DIRECTORY/subject-DIGEST/       the files under test, until the run ends
    DIRECTORY/junit.xml, report.html

A check that is interrupted leaves no result, so the next run starts it again.
"""

import datetime
import errno
import hashlib
import shutil
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path

from release.publishing.theme import Theme
from release.rules.checks import judge_check, relevant
from release.rules.record import Finding, Record, Status
from release.rules.result import Outcome, Result
from release.workflows.qualify import logs, progress, report
from release.workflows.qualify.errors import QualifyError
from release.workflows.qualify.execute import EVIDENCE, LOG, Setting, execute, tail
from release.workflows.qualify.plan import Job
from release.workflows.qualify.result_log import ResultLog
from release.workflows.qualify.verdict import Verdict
from services.lib.cli.durations import format_age
from services.lib.runtime import locks

Prepare = Callable[[Path, Sequence[Job]], AbstractContextManager[Setting]]
"""Lays out the subject in a directory, for the checks that are about to run."""

_SUBJECTS = f"subject-{'?' * 12}"
"""A glob for the directories with the files under test."""


@dataclass(frozen=True, slots=True)
class Run:
    """A qualification of one subject for one channel.

    Attributes:
        title: names the subject and the channel.
        jobs: the checks that the reports cover.
        previous: the manifest digest of the channel's release from which machines would update to
            the subject, or "" if there is none.
        environment: facts about this host, which go into each result.
        again: whether checks run although they have passed.
        is_brief: a check gets a line only when it ends, or when it takes minutes.
    """

    title: str
    theme: Theme
    directory: Path
    result_log: ResultLog
    jobs: Sequence[Job]
    clock: Callable[[], datetime.datetime]
    previous: str = ""
    environment: Mapping[str, str] = field(default_factory=dict)
    again: bool = False
    is_brief: bool = False

    def finding(self, job: Job) -> Finding:
        """Return the state of a check."""
        # If the brand's check or its settings differ from the published ones here, a result of the
        # published check says nothing about this checkout's.
        if job.is_foreign and (job.own or job.inputs):
            return Finding(job.name, Status.MISSING, "this checkout's is not the published one")
        return judge_check(job.requirement, self.result_log.results, self.previous, self.clock())

    def record(self) -> Record:
        """Return the state of all checks."""
        return Record(tuple(map(self.finding, self.jobs)))

    def pending(self, jobs: Sequence[Job], retry: bool) -> list[Job]:
        """Return the checks that still have to run. One that failed does only with `retry`."""
        states = {Status.MISSING, Status.SKIPPED}
        if retry:
            states.add(Status.FAILED)
        if self.again:
            states.update(status for status in Status if status.is_met)
        return [job for job in jobs if self.finding(job).status in states]

    def complete(self, jobs: Sequence[Job], retry: bool, prepare: Prepare) -> None:
        """Run the pending checks among `jobs`, and write the reports even if interrupted.

        Raises:
            QualifyError: another run uses the directory, a disk is full, or a check has changed
                a cut's files.
        """
        pending = self.pending(jobs, retry)
        if foreign := ", ".join(job.name for job in pending if job.is_foreign):
            raise QualifyError(
                f"this checkout does not have the published definition of {foreign}",
                "pull; if you have changed or removed a check, commit that and publish it",
                command="./strake rules --loosen --why REASON",
            )
        with _explaining_full_disk(self.directory), _locked(self.directory):
            try:
                if pending:
                    done = len(jobs) - len(pending)
                    minutes = sum(job.row.cpu_minutes for job in pending)
                    progress.log(
                        f"{self.title}: {len(pending)} of {len(jobs)} checks to run, about "
                        f"{minutes} min" + (f"; {done} finished earlier" if done else "")
                    )
                    self._run_all(pending, prepare)
                for copies in self.directory.glob(_SUBJECTS):
                    shutil.rmtree(copies, ignore_errors=True)
            finally:
                self.write_reports()

    def add_logs(self, sources: Sequence[Path]) -> None:
        """Copy the logs from the directories of other runs.

        Raises:
            QualifyError: another run uses the directory, or a disk is full.
        """
        with _explaining_full_disk(self.directory), _locked(self.directory):
            for source in sources:
                logs.copy(source, self.directory, (job.name for job in self.jobs))

    def _run_all(self, pending: Sequence[Job], prepare: Prepare) -> None:
        """Run the checks on one copy of the subject.

        If a check changes that copy, the next check gets a new one. But a cut's files are tested in
        place, outside the subject's directory, so a change to them is an error.
        """
        key = hashlib.sha256(f"{self.result_log.release} {self.previous}".encode()).hexdigest()
        subject = self.directory / f"subject-{key[:12]}"
        for stale in set(self.directory.glob(_SUBJECTS)) - {subject}:
            shutil.rmtree(stale)
        with ExitStack() as prepared:
            setting = None
            for number, job in enumerate(pending, 1):
                setting = setting or prepared.enter_context(prepare(subject, pending))
                before = setting.file_states()
                self._run(job, setting, f"[{number}/{len(pending)}] {job.name}")
                self.write_reports()
                if changed := before - setting.file_states():
                    _report_changed_files(job, sorted(path for path, _, _ in changed), subject)
                    prepared.close()
                    shutil.rmtree(subject)
                    setting = None

    def _run(self, job: Job, setting: Setting, label: str) -> None:
        started = time.monotonic()
        directory = logs.next_try(self.directory, job.name)
        if job.requirement.upgrade and not self.previous:
            verdict = Verdict(Outcome.NOT_APPLICABLE, "there is no earlier release to upgrade from")
        else:
            if not self.is_brief:
                progress.log(f"{label}: {job.row.summary}")
            with progress.running(label) as tick:
                verdict = execute(job, setting, directory, tick)
        seconds = time.monotonic() - started
        if verdict.outcome is Outcome.PASSED:
            shutil.rmtree(directory / EVIDENCE, ignore_errors=True)
        result = self._add(job, verdict, round(seconds))
        cause = f": {result.detail}" if result.detail else ""
        progress.log(
            f"{label}: {Status(result.outcome).words}{cause} ({format_age(seconds, prose=True)})"
        )
        if verdict.excerpt:
            progress.log(f"  {verdict.excerpt}")
        if verdict.outcome is Outcome.FAILED:
            logs.mark_failed(directory, verdict.detail)
            progress.log(f"  its output, consoles and journals are in {directory}")

    def _start_of(self, job: Job) -> str:
        """Return the digest of the release from which a check updates a machine, or ""."""
        if job.follows_channel:
            return self.previous or self.result_log.release
        return self.previous if job.requirement.upgrade else ""

    def _add(self, job: Job, verdict: Verdict, seconds: int) -> Result:
        """Log and return a check's result. A pass after earlier failures counts as a retry."""
        earlier = relevant(job.requirement, self.result_log.results, self.previous)
        failures = {digest: run for digest, run in earlier.items() if run.outcome is Outcome.FAILED}
        result = Result(
            check=job.name,
            outcome=verdict.outcome,
            release=self.result_log.release,
            finished=self.clock(),
            seconds=seconds,
            detail=verdict.detail,
            previous=self._start_of(job),
            environment=self.environment,
            command=job.requirement.command,
            inputs=job.requirement.inputs,
        )
        if failures and verdict.outcome in (Outcome.PASSED, Outcome.RETRIED):
            times = "once" if len(failures) == 1 else f"{len(failures)} times"
            detail = f"it had failed {times}: {list(failures.values())[-1].detail}"
            result = replace(result, outcome=Outcome.RETRIED, detail=detail, retries=(*failures,))
        logged_skips = {run.detail for run in earlier.values() if run.outcome is Outcome.SKIPPED}
        is_repeated_skip = result.outcome is Outcome.SKIPPED and result.detail in logged_skips
        if not is_repeated_skip:
            self.result_log.add(result)  # A timer would otherwise add the same skip every day.
        return result

    def _output_of_failure(self, job: Job) -> str:
        """Return the end of the output of the check's last failed try, if there is one."""
        failed = logs.failed_tries(self.directory, job.name)
        if not failed:
            return ""
        log = failed[-1] / LOG
        return "\n".join(tail(log)) if log.is_file() else ""

    def write_reports(self) -> None:
        """Write the reports of the current results."""
        rows = []
        for job in self.jobs:
            finding = self.finding(job)
            results = [self.result_log.results[digest] for digest in finding.results]
            seconds = sum(result.seconds for result in results)
            output = self._output_of_failure(job) if finding.status is Status.FAILED else ""
            rows.append(report.Row(finding, job.row.summary, seconds, output))
        report.write(self.directory, self.title, rows, self.theme)


def _report_changed_files(job: Job, paths: Sequence[Path], subject: Path) -> None:
    """Log that a check has changed copies in `subject`. Raises QualifyError for other files."""
    problem = f"the check {job.name} has changed {paths[0].name}"
    if not all(path.is_relative_to(subject) for path in paths):
        raise QualifyError(problem, "let it work on a copy, because a cut publishes these files")
    progress.log(f"{problem}, so later checks get new copies")


@contextmanager
def _explaining_full_disk(directory: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        # An error that names its file gets a more exact message from the command line's handler.
        if error.errno not in (errno.ENOSPC, errno.EDQUOT) or error.filename:
            raise
        raise QualifyError(
            f"the disk of {directory} or of the repository is full",
            "free space, then run the command again to resume",
        ) from error


def _locked(directory: Path) -> AbstractContextManager[int]:
    directory.mkdir(parents=True, exist_ok=True)
    busy = QualifyError(
        f"another qualification is using {directory}",
        "wait for it to finish, or choose another directory with --output",
    )
    return locks.held(directory / ".lock", create=0o666, busy=busy)
