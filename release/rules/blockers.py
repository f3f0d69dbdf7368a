"""Keep a release from more machines if something has gone wrong since it entered a channel.

Until someone waives a blocker, the release reaches no more machines:

- A wider rollout is refused (`requalified`).
- A change that sends machines through it as a barrier is refused (`refuse_blocked_barriers`).
- If machines would fall back to it, it is paused (`with_safe_fallback`).

`subject` is the release that the request names. The functions that take it look only at the other
releases, because `admission` or `requalified` judges the subject.
"""

import datetime
from collections.abc import Iterator
from dataclasses import replace

from release.errors import RefusedError
from release.rules import admission, barriers
from release.rules.admission import DAMAGED, WITHDRAWAL
from release.rules.checks import standing_failures, upgraded_from
from release.rules.exposure import installed_offers, machine_shares
from release.rules.losses import open_losses
from release.rules.model import ChannelState, PublishedState
from release.rules.policy import DAYS, EXEMPT, REBUILDERS
from release.rules.record import Finding, Record, Status
from release.rules.requests import (
    MISSING_FROM_BACKUP,
    FactsLookup,
    Proposal,
    ReleaseFacts,
    SetRollout,
)
from release.rules.version_lists import named_versions
from services.lib.release.version import Version
from services.lib.trust.layout import Offer


def open_blockers(
    state: PublishedState, channel: ChannelState, version: Version, facts: ReleaseFacts
) -> list[Finding]:
    """Return the failures, damaged results, disputes and withdrawals that nobody has waived."""
    at_entry = channel.records.get(version, Record(()))
    waived = {
        key for finding in at_entry.findings if finding.waiver for key in _waiver_keys(finding)
    }
    waived.update(channel.history_of(version).waived)
    blockers = _blockers(state, channel, version, facts)
    return [finding for finding in blockers if not waived.issuperset(_waiver_keys(finding))]


def describe_blocker(finding: Finding) -> str:
    """Return a blocker as a clause about its release, such as `its check boot has failed`."""
    return {
        DAMAGED: f"a test result is damaged, and may have been a failure: {finding.detail}",
        WITHDRAWAL: f"it {finding.detail}",
        REBUILDERS: finding.detail,
    }.get(finding.name, f"its check {finding.name} has failed")


def requalified(
    state: PublishedState, proposal: Proposal, request: SetRollout, now: datetime.datetime
) -> ChannelState:
    """Judge a release again before its rollout changes. Return the channel with any new waivers.

    The release must have no blocker, and must meet those of today's requirements that `_is_due`
    selects.

    Raises:
        RefusedError: a finding blocks, and the request does not waive it.
    """
    channel = state.channel(request.channel)
    version = request.version
    today = admission.qualification(state, proposal, channel.name, version, request.facts, now)
    findings: dict[str, Finding] = {}
    for finding in today.findings:
        is_due = _is_due(channel, request, finding)
        findings[finding.name] = finding if is_due else Finding(finding.name, Status.NOT_APPLICABLE)
    for finding in open_blockers(state, channel, version, request.facts):
        findings[finding.name] = finding
    judged = Record(tuple(findings.values()))
    record = admission.require_qualified(
        judged, channel.name, version, request.facts, request.waiver.for_checks
    )
    history = channel.history_of(version)
    waived = list(history.waived)
    for finding in record.findings:
        if finding.waiver:
            waived += _waiver_keys(finding)
            what = f"waived {finding.name} for {version}"
            channel = channel.with_exemption(what, finding.waiver, now)
    return channel.with_history(version, replace(history, waived=tuple(waived)))


def refuse_blocked_barriers(
    state: PublishedState, new: ChannelState, subject: Version | None, facts_of: FactsLookup
) -> None:
    """Raise RefusedError if a change sends machines through a barrier with a blocker.

    `state` is from before the change, and `new` is the channel after it. A release that machines
    were already installing before the change is not examined.
    """
    old = state.channel(new.name)
    already_installed = {offer.version for offer in installed_offers(old)}
    for offer in installed_offers(new):
        if offer.version in already_installed or offer.version == subject:
            continue
        for finding in open_blockers(state, new, offer.version, facts_of(new.name, offer)):
            raise RefusedError(
                f"machines on {new.name} would install {offer.version}, "
                f"although {describe_blocker(finding)}",
                "name another barrier, or first settle that; this command says how",
                command=f"./strake rollout {offer.version} {new.name} {offer.rollout}",
            )


def with_safe_fallback(
    state: PublishedState, new: ChannelState, subject: Version | None, facts_of: FactsLookup
) -> tuple[ChannelState, list[str]]:
    """Pause each release that a change would give to more machines, if it is not safe to install.

    `state` is from before the change, and `new` is the channel after it. The change may be an
    urgent pause or withdrawal, which must not be refused. So the unsafe release is paused instead,
    together with the releases that need it as a barrier. Its machines then fall back further, so
    the check is repeated.

    Return the channel, and a warning about each of these pauses.
    """
    before = machine_shares(state.channel(new.name).offers)
    after = machine_shares(new.offers)
    for offer in new.offers:
        if offer.version == subject or after.get(offer.version, 0) <= before.get(offer.version, 0):
            continue
        reason = next(_reasons_against_path(state, new, offer, facts_of), "")
        if reason:
            new = new.with_paused({offer.version})
            behind = barriers.offered_behind(new, offer.version)
            new = new.with_paused(behind)
            note = (
                f"warning: this also pauses {named_versions({offer.version, *behind})} in "
                f"{new.name}, because machines would fall back to {reason}"
            )
            new, further = with_safe_fallback(state, new, subject, facts_of)
            return new, [note, *further]
    return new, []


def _reasons_against_path(
    state: PublishedState, channel: ChannelState, goal: Offer, facts_of: FactsLookup
) -> Iterator[str]:
    """Yield why machines must not be sent to the release `goal`, each as the end of a sentence.

    There are three kinds of reason:

    - `goal` has a blocker.
    - `goal` has a *loss* that nobody has waived: it lacks something that the channel's machines
      have now.
    - A barrier on the way to `goal` has a blocker. A barrier is not examined if machines were
      already installing it before the change.
    """
    installed = {offer.version for offer in installed_offers(state.channel(channel.name))}
    for offer in _path_back(channel, goal):
        version = offer.version
        if offer != goal and version in installed:
            continue
        facts = facts_of(channel.name, offer)
        for finding in open_blockers(state, channel, version, facts):
            yield f"{version}, although {describe_blocker(finding)}"
        if offer == goal:
            for loss in open_losses(state, version, facts.losses):
                yield f"{version}, which {loss.summary} {loss.detail}"


def _path_back(channel: ChannelState, goal: Offer) -> Iterator[Offer]:
    """Yield `goal`, its barrier, that one's barrier and so on, as far as machines install them."""
    step = goal.version
    for offer in installed_offers(channel):  # They are newest first, so one pass finds them all.
        if offer.version == step:
            yield offer
            step = offer.barrier or step


def _is_due(channel: ChannelState, request: SetRollout, finding: Finding) -> bool:
    """Return whether a release that is in the channel must meet a requirement for this rollout.

    `finding` is today's status of the requirement. The first rule that fits decides:

    - A requirement that was waived stays waived. Damaged results are left to `open_blockers`.
    - If no machine has been offered the release yet, it must meet every other requirement.
    - Otherwise, a requirement applies only if the percentage grows, and only if it was judged when
      the release entered or its check has run since. The requirement `DAYS`, which is a minimum
      time in the previous channel, does not apply again.

    For example, 401.0.0 entered stable at 10 %, with a pass of `audit` that is valid for two days.
    To go to 100 % a week later, it needs a new pass. It does not need a check that stable began to
    require in that week, and that has never run on it.
    """
    history = channel.history_of(request.version)
    record = channel.records.get(request.version, Record(()))
    at_entry = {recorded.name: recorded for recorded in record.findings}
    if finding.name == DAMAGED or (finding.name in at_entry and at_entry[finding.name].waiver):
        return False
    if set(history.waived).issuperset(_waiver_keys(finding)):
        return False
    # `rollout` is the release's last percentage, and `spans` are the past periods of its offer.
    was_ever_offered = history.rollout or history.spans
    if not was_ever_offered:
        return True
    has_run = any(run.check == finding.name for run in (request.facts.results or {}).values())
    is_wider = (request.policy.rollout or 0) > channel.require(request.version).rollout
    return is_wider and finding.name != DAYS and (has_run or finding.name in at_entry)


def _blockers(
    state: PublishedState, channel: ChannelState, version: Version, facts: ReleaseFacts
) -> Iterator[Finding]:
    """Yield all blockers of a release in a channel, waived or not.

    A withdrawal with the reason `MISSING_FROM_BACKUP` is not a blocker: a restore lost the
    release's files, which says nothing against the release. In alpha, which requires no checks
    (`EXEMPT`), only withdrawals are blockers.
    """
    withdrawals = [
        f"was withdrawn from {other.name}: {withdrawal.why}"
        for other in state.channels.values()
        for withdrawal in other.listing.withdrawn
        if withdrawal.version == version and withdrawal.why != MISSING_FROM_BACKUP
    ]
    if withdrawals:
        yield Finding(WITHDRAWAL, Status.FAILED, "; ".join(sorted(withdrawals)))
    if channel.name in EXEMPT:
        return
    # `before` is the release from which the channel's machines would update. If an upgrade from it
    # has failed, only a retry from that same release settles the failure.
    before = upgraded_from(channel.listing, version)
    yield from standing_failures(facts.results or {}, before.manifest.sha256 if before else "")
    if facts.damaged:
        yield Finding(DAMAGED, Status.MISSING, ", ".join(facts.damaged))
    if facts.disputed and channel.gate and channel.gate.rebuilders:
        yield admission.judge_rebuilders(channel.gate.rebuilders, facts)


def _waiver_keys(finding: Finding) -> tuple[str, ...]:
    """Return the strings that identify exactly what a waiver of a finding covers.

    For a failed check, they are the digests of its results, so that a later failure of the same
    check blocks again. For damaged results, they are the paths. Any other finding has its text.
    """
    if finding.name == DAMAGED:
        return tuple(finding.detail.split(", "))
    return finding.results or (f"{finding.name}: {finding.detail}",)
