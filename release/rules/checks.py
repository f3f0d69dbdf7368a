"""How test results count.

These always hold:

- The required checks come from the caller, never from a result.
- A check is met only by a pass or by "not applicable". A skipped check is not met.
- A failure stands until a retry passes. A retry is a run that lists the failed result's digest in
  `retries`. The check then shows as passed after a retry. A pass that is merely later does not
  help, so the order in which results arrive, and the clocks of their hosts, do not matter.
- An upgrade's pass counts only if it started from the destination's current release. If stable has
  400.0.0, a pass from 399.0.0 does not count, and does not settle a failure from 400.0.0 either.
- If a check's command or inputs change, only its failures still count.
- The pass of a check with a maximum age expires. A failure never does.
- A waiver changes no status. It only lets an unmet requirement through.

An *upgrade* is a check that updates a machine to the release, as its requirement or its result
says. The *destination* is the channel that the release is to enter.
"""

import datetime
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace

from release.rules.policy import ALL
from release.rules.record import Finding, Record, Status
from release.rules.result import Outcome, Result
from services.lib.release.version import Version
from services.lib.text.plural import counted
from services.lib.trust.layout import Channel, Offer

_CLOCK_SKEW = datetime.timedelta(hours=1)

Results = Mapping[str, Result]
"""Trusted results about one release, by the SHA-256 of their files."""


@dataclass(frozen=True, slots=True)
class Requirement:
    """A required check. `upgrade` means that it starts from the destination's current release."""

    name: str
    upgrade: bool = False
    command: str = ""
    """For a brand's own check, the SHA-256 of its command."""
    inputs: str = ""
    """The SHA-256 of the brand's files or settings that decide what the check does."""
    max_age_days: int = 0
    """The age at which a pass expires, or 0 if it never does."""

    def is_same_check(self, other: Requirement) -> bool:
        """Return whether both run the same command with the same inputs."""
        return (self.name, self.command, self.inputs) == (other.name, other.command, other.inputs)


@dataclass(frozen=True, slots=True)
class Waiver:
    """The requirements and losses to let through, and the reason, which is published.

    Only the name of a loss has a colon, as in `package:podman`.
    """

    names: tuple[str, ...] = ()
    reason: str = ""

    @property
    def for_checks(self) -> Waiver:
        """The part that is about the channel's requirements."""
        return Waiver(tuple(name for name in self.names if ":" not in name), self.reason)

    @property
    def for_losses(self) -> Waiver:
        """The part that is about losses."""
        return Waiver(tuple(name for name in self.names if ":" in name), self.reason)

    def covers(self, name: str) -> bool:
        """Return whether the waiver names a requirement."""
        return name in self.names or ALL in self.names


NO_WAIVER = Waiver()


def upgraded_from(destination: Channel | None, version: Version) -> Offer | None:
    """Return the release from which the destination's machines would update to `version`."""
    offers = destination.offers if destination else ()
    return next((offer for offer in offers if offer.version < version), None)


def relevant(
    requirement: Requirement, results: Results, previous: str, now: datetime.datetime | None = None
) -> dict[str, Result]:
    """Return the results that count. `previous` is the manifest digest of `upgraded_from`."""
    oldest_first = sorted(results.items(), key=lambda item: (item[1].finished, item[0]))
    return {
        digest: result
        for digest, result in oldest_first
        if result.check == requirement.name
        and (result.outcome is Outcome.FAILED or not _why_stale(requirement, result, previous, now))
    }


def _why_stale(
    requirement: Requirement, result: Result, previous: str, now: datetime.datetime | None
) -> str:
    """Return why a result no longer counts, or "" if it does. Without `now`, none expires."""
    if _ran_other_check(requirement, result):
        return "its command has changed since it ran"
    # A result that names a previous release is an upgrade too, if the destination has one.
    is_upgrade = requirement.upgrade or bool(result.previous and previous)
    if is_upgrade and result.previous != previous:
        return "it did not run against the channel's current release"
    limit = datetime.timedelta(days=requirement.max_age_days)
    # A result from the future does not count either, beyond a small difference of the clocks.
    if limit and now and not -_CLOCK_SKEW <= now - result.finished <= limit:
        return f"its result of {result.finished:%Y-%m-%d} counts for {counted(limit.days, 'day')}"
    return ""


def _ran_other_check(requirement: Requirement, result: Result) -> bool:
    """Return whether a result comes from another command or other inputs than are required.

    A digest that is empty on either side matches anything.
    """
    pairs = ((requirement.command, result.command), (requirement.inputs, result.inputs))
    return any(required and ran and required != ran for required, ran in pairs)


def judge_check(
    requirement: Requirement, results: Results, previous: str, now: datetime.datetime | None = None
) -> Finding:
    """Return the state of a check. `previous` is the manifest digest of `upgraded_from`."""
    counted_results = relevant(requirement, results, previous, now)
    runs = [result for result in results.values() if result.check == requirement.name]

    def having(*outcomes: Outcome) -> dict[str, Result]:
        return {digest: run for digest, run in counted_results.items() if run.outcome in outcomes}

    def finding(status: Status, basis: Results, detail: str = "") -> Finding:
        newest = list(basis.values())[-1]
        return Finding(requirement.name, status, detail or newest.detail, tuple(basis))

    passes = having(Outcome.PASSED, Outcome.RETRIED)
    failures = having(Outcome.FAILED)
    settled = _settled_failures(requirement, runs, failures, previous)
    if unsettled := [run for digest, run in failures.items() if digest not in settled]:
        return finding(Status.FAILED, failures, unsettled[-1].detail)
    if retried := [run for run in passes.values() if run.outcome is Outcome.RETRIED]:
        return finding(Status.RETRIED, failures | passes, retried[-1].detail)
    if passes:
        return finding(Status.RETRIED if settled else Status.PASSED, failures | passes)
    if basis := having(Outcome.NOT_APPLICABLE):
        return finding(Status.NOT_APPLICABLE, basis)
    if basis := having(Outcome.SKIPPED):
        return finding(Status.SKIPPED, basis)
    return _missing(requirement, runs, previous, now)


def _missing(
    requirement: Requirement, runs: Iterable[Result], previous: str, now: datetime.datetime | None
) -> Finding:
    """Return the finding for a check without a result that counts, and say why none does."""
    stale = (run for run in runs if run.outcome is not Outcome.FAILED)
    newest = max(stale, key=lambda run: run.finished, default=None)
    detail = _why_stale(requirement, newest, previous, now) if newest else ""
    return Finding(requirement.name, Status.MISSING, detail)


def _settled_failures(
    requirement: Requirement, runs: Iterable[Result], failures: Results, previous: str
) -> set[str]:
    """Return the digests of the failures that a retry among `runs` has passed.

    An upgrade that failed from the destination's current release is settled only by a retry from
    that same release.
    """
    failed_from_current = {
        digest for digest, run in failures.items() if previous and run.previous == previous
    }
    passing_runs = (
        run
        for run in runs
        if run.outcome in (Outcome.PASSED, Outcome.RETRIED)
        and not _ran_other_check(requirement, run)
    )
    return {
        digest
        for run in passing_runs
        for digest in run.retries
        if digest not in failed_from_current or run.previous == previous
    }


def standing_failures(results: Results, previous: str = "") -> list[Finding]:
    """Return the checks that have failed without a retry, whether or not anyone requires them."""
    record = overview(results, previous)
    findings = record.findings if record else ()
    return [finding for finding in findings if finding.status is Status.FAILED]


def with_waiver(findings: Iterable[Finding], waiver: Waiver) -> tuple[Finding, ...]:
    """Attach the waiver's reason to the unmet findings that it covers."""
    return tuple(
        replace(finding, waiver=waiver.reason)
        if finding.blocks and waiver.covers(finding.name)
        else finding
        for finding in findings
    )


def overview(results: Results, previous: str = "") -> Record | None:
    """Return the state of every check that has a result, or None if there is no result."""
    names = sorted({run.check for run in results.values()})
    findings = tuple(judge_check(Requirement(name), results, previous) for name in names)
    return Record(findings) if findings else None
