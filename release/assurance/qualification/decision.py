"""The rules of the gate. Nothing here does I/O.

These always hold:

- The required checks come from the caller, never from a result.
- A check is met only by a pass or by "not applicable". A skipped check is not met.
- A failure stands until a pass names it as the run that it repeats. The check then shows as passed
  after a retry. The order in which results arrive, and the clocks of their hosts, do not matter.
- An upgrade counts only if it started from the destination's current release.
- If the command of a brand's own check changes, only its failures still count.
- A waiver changes no status. It only lets an unmet requirement through.
"""

from __future__ import annotations

import datetime
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace

from release.assurance.qualification.record import Finding, Record, Status
from release.assurance.qualification.result import Outcome, Result
from release.assurance.rebuilds.tally import Tally
from release.manifest import Manifest
from release.signing.keys.policy import ALL, DAYS, REBUILDERS
from services.lib.release.version import Version
from services.lib.text.plural import counted
from services.lib.trust.layout import Channel, Offer
from services.lib.trust.layout import previous_channel as previous_channel

Results = Mapping[str, Result]
"""Trusted results about one release, by the SHA-256 of their files."""


@dataclass(frozen=True, slots=True)
class Requirement:
    """A required check. `upgrade` means that it starts from the destination's current release."""

    name: str
    upgrade: bool = False
    command: str = ""
    """For a brand's own check, the SHA-256 of its command."""


@dataclass(frozen=True, slots=True)
class Waiver:
    """The requirements to let through, and the reason, which is published."""

    names: tuple[str, ...] = ()
    reason: str = ""

    def covers(self, name: str) -> bool:
        """Return whether the waiver names a requirement."""
        return name in self.names or ALL in self.names


def upgraded_from(destination: Channel | None, version: Version) -> Offer | None:
    """Return the release from which the destination's machines would update to `version`."""
    offers = destination.offers if destination else ()
    return next((offer for offer in offers if offer.version < version), None)


def relevant(requirement: Requirement, results: Results, previous: str) -> dict[str, Result]:
    """Return the results of a check. `previous` is the manifest digest of `upgraded_from`."""
    return {
        digest: result
        for digest, result in sorted(results.items(), key=lambda item: (item[1].finished, item[0]))
        if result.check == requirement.name
        and (not requirement.upgrade or result.previous == previous)
        and (result.outcome is Outcome.FAILED or not _ran_other_command(requirement, result))
    }


def _ran_other_command(requirement: Requirement, result: Result) -> bool:
    return bool(requirement.command) and result.command not in ("", requirement.command)


def judge_check(requirement: Requirement, results: Results, previous: str) -> Finding:
    """Return the state of a check."""
    own = relevant(requirement, results, previous)

    def having(*outcomes: Outcome) -> dict[str, Result]:
        return {digest: each for digest, each in own.items() if each.outcome in outcomes}

    def finding(status: Status, basis: Results, detail: str = "") -> Finding:
        newest = list(basis.values())[-1]
        return Finding(requirement.name, status, detail or newest.detail, tuple(basis))

    passes, failures = having(Outcome.PASSED, Outcome.RETRIED), having(Outcome.FAILED)
    repeated = {digest for each in passes.values() for digest in each.retries}
    if standing := [each for digest, each in failures.items() if digest not in repeated]:
        return finding(Status.FAILED, failures, standing[-1].detail)
    if retried := [each for each in passes.values() if each.outcome is Outcome.RETRIED]:
        return finding(Status.RETRIED, failures | passes, retried[-1].detail)
    if passes:
        return finding(Status.RETRIED if repeated else Status.PASSED, failures | passes)
    if basis := having(Outcome.NOT_APPLICABLE):
        return finding(Status.NOT_APPLICABLE, basis)
    if basis := having(Outcome.SKIPPED):
        return finding(Status.SKIPPED, basis)
    stale = [each for each in results.values() if each.check == requirement.name]
    detail = "it did not run against the channel's current release" if stale else ""
    if stale and all(_ran_other_command(requirement, each) for each in stale):
        detail = "its command has changed since it ran"
    return Finding(requirement.name, Status.MISSING, detail)


def judge_days(
    days: int, channel: str, since: datetime.datetime | None, now: datetime.datetime
) -> Finding:
    """Return whether a release that entered `channel` at `since` has been there long enough."""
    wanted = f"{counted(days, 'day')} in {channel}"
    if since is None:
        return Finding(DAYS, Status.MISSING, f"it needs {wanted}, and is not there")
    ready = since + datetime.timedelta(days=days)
    if now < ready:
        return Finding(DAYS, Status.MISSING, f"it needs {wanted}, until {ready:%Y-%m-%d %H:%M} UTC")
    return Finding(DAYS, Status.PASSED, f"{counted((now - since).days, 'day')} in {channel}")


def judge_rebuilders(wanted: int, manifest: Manifest, tally: Tally) -> Finding:
    """Return whether enough rebuilders have reproduced every artifact, and none disagrees."""
    if tally.mismatched:
        detail = f"a rebuilder got other digests for {counted(len(tally.mismatched), 'file')}"
        return Finding(REBUILDERS, Status.FAILED, detail)
    count = tally.min_count(manifest)
    status = Status.PASSED if count >= wanted else Status.MISSING
    return Finding(REBUILDERS, status, f"reproduced by {count}, {wanted} required")


def with_waiver(findings: Iterable[Finding], waiver: Waiver) -> tuple[Finding, ...]:
    """Attach the waiver's reason to the unmet findings that it covers."""
    return tuple(
        replace(each, waiver=waiver.reason) if each.blocks and waiver.covers(each.name) else each
        for each in findings
    )


def overview(results: Results) -> Record | None:
    """Return the state of every check that has a result, or None if there is no result."""
    names = sorted({each.check for each in results.values()})
    findings = tuple(judge_check(Requirement(name), results, "") for name in names)
    return Record(findings) if findings else None
