"""Choose the checks that qualify a release for a channel. Nothing here runs a check.

The *table* is tests/checks.toml, with one *row* for each of Strake's checks. A brand's *policy* is
`[qualification]` in its keyring. It chooses the short or the long list of rows, can require more
rows for a channel (`also`), and can define the brand's *own* checks.
"""

import difflib
import hashlib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from release.rules.checks import Requirement
from release.rules.policy import LONG, OwnCheck, QualificationPolicy
from release.workflows.qualify import table
from release.workflows.qualify.errors import QualifyError
from release.workflows.qualify.table import Check, Tier

_OWN_CPU_MINUTES = 5
_BUILD_MINUTES = 60
"""The time that a check may spend on a first build."""
_SLOWDOWN = 5
"""The factor by which a busy host, or a lab in virtual machines, may slow a check down."""


@dataclass(frozen=True, slots=True)
class Job:
    """A check to run: a row of the table, or a brand's own check with a row made up for it."""

    row: Check
    own: OwnCheck | None = None
    inputs: str = ""
    """The digest of the brand's files or settings that decide what the check does."""
    published: Requirement | None = None
    """The check as the repository requires it, if it does."""
    is_foreign: bool = False
    """Whether this checkout lacks the published check, or has another one of that name."""

    @property
    def name(self) -> str:
        """The name of the check."""
        return self.row.name

    @property
    def requirement(self) -> Requirement:
        """The check in the form in which a channel's published rules require it.

        A check is an upgrade if its command takes the channel's previous release.
        """
        if self.published:
            return self.published
        words = self.own.command if self.own else self.row.command
        has_previous_flag = not self.own and "--previous" in words
        is_upgrade = has_previous_flag or any("{previous}" in word for word in words)
        command = hashlib.sha256("\0".join(words).encode()).hexdigest() if self.own else ""
        max_age_days = (self.own or self.row).max_age_days
        return Requirement(self.name, is_upgrade, command, self.inputs, max_age_days)

    @property
    def follows_channel(self) -> bool:
        """Whether the check updates a machine that starts on the channel's current release.

        If the channel has none, the machine starts on the release under test.
        """
        return "--from-channel" in self.row.command

    @property
    def tests_source(self) -> bool:
        """Whether the check tests the source of a release rather than its files."""
        return self.row.source or self.row.tier in table.SOURCE_TIERS

    @property
    def limit_minutes(self) -> int:
        """The time after which the check is stopped and has failed."""
        if self.own:
            return self.own.timeout_minutes
        return _BUILD_MINUTES + _SLOWDOWN * self.row.cpu_minutes


def required(policy: QualificationPolicy, channel: str) -> tuple[Job, ...]:
    """Return the checks that a policy requires for a channel.

    Raises:
        QualifyError: the policy names an unknown check, or gives its own the name of a row.
    """
    rows = {row.name: row for row in table.load()}
    _check_names(policy, list(rows))
    names = {row.name for row in table.required(channel, long=policy.checks == LONG)}
    names.update(policy.rules(channel).also)
    listed = (Job(row) for row in rows.values() if row.name in names)
    return (*listed, *map(_own_job, policy.own_checks(channel)))


def _check_names(policy: QualificationPolicy, row_names: Sequence[str]) -> None:
    for check in policy.own:
        if check.name in row_names:
            raise QualifyError(
                f"[qualification] of the keyring: there already is a check named {check.name}",
                "give your own check another name",
            )
    for name in (name for rules in policy.channels.values() for name in rules.also):
        if name not in row_names:
            raise _unknown(name, row_names, "[qualification] of the keyring: ")


def named(policy: QualificationPolicy, names: Iterable[str]) -> tuple[Job, ...]:
    """Return checks by name, whether or not a channel requires them. Raises QualifyError."""
    jobs = {job.name: job for job in (*map(Job, table.load()), *map(_own_job, policy.own))}
    wanted = dict.fromkeys(names)
    for name in wanted:
        if name not in jobs:
            raise _unknown(name, jobs)
    return tuple(jobs[name] for name in wanted)


def defined_names(policy: QualificationPolicy, names: Iterable[str]) -> list[str]:
    """Return those of the names for which this checkout has a check."""
    defined = {row.name for row in table.load()} | {check.name for check in policy.own}
    return [name for name in names if name in defined]


def affected(jobs: Sequence[Job], changed_paths: Sequence[str]) -> tuple[Job, ...]:
    """Return the checks that a change can affect. Any change can affect a brand's own check."""
    rows = table.affected((job.row for job in jobs if not job.own), changed_paths)
    return tuple(job for job in jobs if job.row in rows or (job.own and changed_paths))


def share(jobs: Sequence[Job], index: int, count: int) -> tuple[Job, ...]:
    """Return the share of host `index`, from 1, among `count` hosts.

    The shares have about the same CPU time. They depend only on the list, not on what has passed
    already, so hosts that start at different times still cover every check.
    """
    loads = [0] * count
    mine = set()
    for job in sorted(jobs, key=lambda job: (-job.row.cpu_minutes, job.name)):
        host = loads.index(min(loads))
        loads[host] += job.row.cpu_minutes
        if host == index - 1:
            mine.add(job.name)
    return tuple(job for job in jobs if job.name in mine)


def _own_job(check: OwnCheck) -> Job:
    minutes = min(check.timeout_minutes, _OWN_CPU_MINUTES)
    return Job(Check(check.name, Tier.BETA, "A check of the brand.", cpu_minutes=minutes), check)


def _unknown(name: str, valid_names: Iterable[str], where: str = "") -> QualifyError:
    near = difflib.get_close_matches(name, list(valid_names), 3)
    hint = f"did you mean {' or '.join(near)}?" if near else f"see {table.FILE}"
    return QualifyError(f"{where}there is no check {name}", hint)
