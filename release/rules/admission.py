"""Whether a release may enter a channel, and how many machines then get it.

- A version is published with only one content, and never again after a withdrawal.
- The release must meet the channel's gate. Each requirement gives a `Finding`, and a waiver with a
  reason lets an unmet one pass.
- A loss needs a waiver too. This module finds two kinds. One is a dropped flavor or architecture.
  The other is the move of a *line*, a brand's long-term channel, to another BUILD, which is the
  first number of a version.
- Unless the user gives a percentage, a promoted release keeps the percentage that it has in the
  source channel. A hotfix gets at most the percentage of the release that it fixes, and goes to the
  same machines, its *cohort*.
"""

import datetime
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace

from release.errors import AlreadyPublishedError, NotQualifiedError, RefusedError
from release.rules.checks import (
    Waiver,
    judge_check,
    standing_failures,
    upgraded_from,
    with_waiver,
)
from release.rules.exposure import time_offered
from release.rules.gates import stricter
from release.rules.model import ChannelState, PublishedState
from release.rules.policy import ALL, DAYS, EXEMPT, REBUILDERS, RESERVED
from release.rules.record import Finding, Record, Status
from release.rules.requests import (
    LINE,
    AddRelease,
    Loss,
    Proposal,
    ReleaseFacts,
    variant_loss,
)
from services.lib.release import variants
from services.lib.release.version import STABLE, Version
from services.lib.text.plural import counted
from services.lib.trust.layout import CHANNELS, Offer, previous_channel

DAMAGED = "damaged results"
"""The name of the finding that a test result of the release is damaged."""
WITHDRAWAL = "withdrawal"
"""The name of the finding that the release has been withdrawn from another channel."""
_ABSENT, _STOPPED = "is not there", "was paused or superseded there"
"""Why a release lacks its days. `_days_refusal` chooses a hint by these parts of the finding."""
_URGENT = "an urgent fix can go out with --waive NAME --why REASON; otherwise,"


def require_unpublished(state: PublishedState, name: str, offer: Offer) -> None:
    """Raise AlreadyPublishedError unless a version can enter a channel with these files."""
    version = offer.version
    for channel in state.channels.values():
        other = channel.listing.offer(version)
        if other and channel.name == name:
            raise AlreadyPublishedError(
                f"{version} is already in {name}",
                "cut a new version, or change this one's percentage",
                command=f"./strake rollout {version} {name} 100",
            )
        if other and other.manifest != offer.manifest:
            message = f"{version} is already in {channel.name} with different content"
            raise AlreadyPublishedError(message, "cut a new version")
        for withdrawal in channel.listing.withdrawn:
            if withdrawal.version == version:
                message = f"{version} was withdrawn from {channel.name}: {withdrawal.why}"
                raise AlreadyPublishedError(message, "cut a new version")


def line_losses(channel: ChannelState, request: AddRelease) -> Iterator[Loss]:
    """Yield a loss if a release would move a long-term line to another BUILD.

    For example, lts is at 400.2.1, and is to get 450.0.0. The built-in channels are no lines, and
    an empty line may start at any BUILD.

    Raises:
        RefusedError: such a release is promoted from another channel than stable. No waiver
            allows that.
    """
    version = request.offer.version
    if channel.name in CHANNELS or not channel.versions:
        return
    current = channel.offers[0].version if channel.offers else channel.versions[-1]
    if current.build == version.build:
        return
    summary = f"is another line: {channel.name} is at {current}"
    command = f"./strake hotfix {channel.name}"
    if request.source not in ("", STABLE):
        hint = "to move the channel on purpose, promote it from stable; otherwise, run"
        raise RefusedError(f"{version} {summary}", hint, command=command)
    yield Loss(
        name=f"{LINE}:{current.build}",
        summary=summary,
        remedy="to stay on that line, run",
        command=command,
    )


def variant_losses(channel: ChannelState, offer: Offer, waived: Collection[str]) -> Iterator[Loss]:
    """Yield a loss for each flavor or architecture that the channel's machines would lose.

    The release is compared with the one before it in the channel. `waived` are the names of the
    losses that the user accepts, such as `architecture:arm64`.

    Raises:
        RefusedError: the user asks to drop a flavor or an architecture that the release has. A
            channel cannot get only a part of a release.
    """
    included = {files.variant.name for files in offer.all_files}
    if kept := sorted(name for name in included if variant_loss(name) in waived):
        label = variants.named(kept[0]).label
        raise RefusedError(
            f"{offer.version} has {label}, and a channel gets all of a release",
            f"do not drop it, or remove {label} from brand.toml and cut again",
        )
    if (previous := upgraded_from(channel.listing, offer.version)) is None:
        return
    for variant in (files.variant for files in previous.all_files):
        if variant.name in included:
            continue
        setting = f'with architectures = ["{variant}"] in [add] of brand.toml'
        if variant.is_x86:
            setting = f'with "{variant.label}" in the flavors of brand.toml'
        yield Loss(
            name=variant_loss(variant.name),
            summary=f"lacks {variant.label}, which {previous.version} in {channel.name} has, so "
            f"the {variant.label} machines on {channel.name} would get no more updates",
            remedy=f"cut a release {setting}",
            release=previous.version,
        )


def is_hotfix_of(version: Version, base: Version) -> bool:
    """Return whether a release is a hotfix of another, as 400.2.0 is of 400.0.0.

    400.0.1 is not: its second number is 0, so it is only another alpha of the same day.
    """
    return version.branch > 0 and version.build == base.build and base < version


def inherited_rollout(
    state: PublishedState, name: str, version: Version, source: str = ""
) -> tuple[int, str]:
    """Return the percentage at which a release enters the channel `name` if the user gave none.

    `source` is the channel that it is promoted from, or "" for a cut. The result is the lowest of
    these limits, with a text that names the limit, such as (10, "400.0.0 in stable"):

    - 100 %, with an empty text.
    - The release's percentage in the source channel.
    - 0 % if the promotion skips a channel in which the release is paused, such as beta on the way
      from alpha to stable.
    - For a hotfix, the percentage of the newest release that it fixes, since it contains all of
      that release's changes. For example, 400.2.0 is cut for stable, where 400.0.0 is at 10 %. The
      limit is 10 %. If stable has never had 400.0.0, its percentage in beta applies, or else that
      in alpha. For a promotion, only the channel `name` is searched.
    """
    limits = [(100, "")]
    upstream = list(state.upstream_of(name))
    for channel in state.channels.values():
        offer = channel.listing.offer(version)
        is_after_source = any(earlier.name == source for earlier in state.upstream_of(channel.name))
        is_skipped = is_after_source and channel in upstream
        if offer and (channel.name == source or (is_skipped and not offer.rollout)):
            limits.append((offer.rollout, f"{version} in {channel.name}"))
    searched = [state.channel(name)] if source else [state.channel(name), *upstream]
    for channel in searched:
        if bases := [base for base in channel.versions if is_hotfix_of(version, base)]:
            fixed = bases[-1]  # The versions are oldest first.
            limits.append((channel.history_of(fixed).rollout, f"{fixed} in {channel.name}"))
            break
    return min(limits)


def inherited_cohort(channel: ChannelState, version: Version) -> Version | None:
    """Return the release whose unfinished rollout the hotfix `version` continues, or None.

    Releases with the same cohort select machines in the same order. If 400.0.0 is at 10 %, its
    hotfixes 400.2.0 and 400.2.1 both get the cohort 400.0.0.

    The releases that the hotfix fixes are examined from the newest to the oldest:

    - A release that has reached 100 % ends the search, because its rollout is finished.
    - A release that is still on offer gives the result: its own cohort, or else that release.
    - A withdrawn release is the result unless an older release gives one. So if 400.0.0 was
      withdrawn at 10 %, 400.2.0 still gets the cohort 400.0.0.
    """
    cohort = None
    for base in reversed(channel.versions):
        if is_hotfix_of(version, base):
            if channel.history_of(base).rollout == 100:
                break
            if offer := channel.listing.offer(base):
                return offer.cohort or base
            cohort = base
    return cohort


def qualification(
    state: PublishedState,
    proposal: Proposal,
    name: str,
    version: Version,
    facts: ReleaseFacts,
    now: datetime.datetime,
) -> Record:
    """Return a finding for each requirement of the channel `name`, without any waivers.

    The requirements are the published ones, and those of the checkout (`proposal`) where it asks
    more. A failure of a check that nobody requires is a finding too. Two cases are special:

    - The checkout defines a check with another command or other inputs than the published check.
      The check then counts as missing, unless it has failed.
    - A cut asks before it builds whether the release could be admitted. `facts.results` is then
      None, and each check that the checkout can run counts as passed.
    """
    if name in EXEMPT:  # alpha has no gate.
        return Record(())
    channel = state.channel(name)
    proposed = proposal.gates.get(name)
    gate = stricter(channel.gate, proposed)
    current = upgraded_from(channel.listing, version)
    previous_manifest = current.manifest.sha256 if current else ""
    findings = []
    for check in gate.checks:
        in_checkout = proposed.check(check.name) if proposed else None
        finding = judge_check(check, facts.results or {}, previous_manifest, now)
        is_redefined = in_checkout and not in_checkout.is_same_check(check)
        if is_redefined and finding.status is not Status.FAILED:
            detail = "its command has changed: this checkout's is not the published one"
            finding = Finding(check.name, Status.MISSING, detail)
        elif in_checkout and facts.results is None:
            finding = Finding(check.name, Status.PASSED, "if it passes during the cut")
        findings.append(finding)
    findings += (
        failure
        for failure in standing_failures(facts.results or {}, previous_manifest)
        if not gate.check(failure.name)
    )
    if gate.days:
        findings.append(judge_days(state, name, version, gate.days, now))
    if gate.rebuilders:
        findings.append(judge_rebuilders(gate.rebuilders, facts))
    if facts.damaged:
        findings.append(Finding(DAMAGED, Status.MISSING, ", ".join(facts.damaged)))
    return Record(tuple(findings), gate.policy)


def judge_days(
    state: PublishedState, name: str, version: Version, days: int, now: datetime.datetime
) -> Finding:
    """Return whether the channel before `name` has offered a release for long enough."""
    before = state.channel(previous_channel(name))
    wanted = f"it needs {counted(days, 'day')} in {before.name}"
    if before.listing.offer(version) is None:
        return Finding(DAYS, Status.MISSING, f"{wanted}, and {_ABSENT}")
    history = before.history_of(version)
    offered = time_offered(history, state.outages, now)
    if offered.days >= days:
        return Finding(DAYS, Status.PASSED, f"{counted(offered.days, 'day')} in {before.name}")
    # The release is not being offered now, so waiting would add no days.
    if not history.offered_since:
        detail = f"{wanted}, and {_STOPPED} after {counted(offered.days, 'day')}"
        return Finding(DAYS, Status.MISSING, detail)
    detail = f"{wanted}, until {now + datetime.timedelta(days=days) - offered:%Y-%m-%d %H:%M} UTC"
    # Without the outages, the time would be longer.
    if offered < time_offered(history, (), now):
        detail += "; the time in which the timestamp had expired does not count"
    return Finding(DAYS, Status.MISSING, detail)


def require_qualified(
    judged: Record, name: str, version: Version, facts: ReleaseFacts, waiver: Waiver
) -> Record:
    """Return the record with its waivers. Raises RefusedError if anything still blocks."""
    known = [finding.name for finding in judged.findings]
    if waiver.names and not known:
        message = f"{name} requires no qualification, so there is nothing to waive"
        raise RefusedError(message, "leave out --waive")
    if unknown := [waived for waived in waiver.names if waived not in (*known, ALL)]:
        raise RefusedError(
            f"{name} does not require {unknown[0]}, so it cannot be waived",
            f"waive {ALL}, or some of: {', '.join(known)}",
        )
    if waiver.names and not waiver.reason:
        raise RefusedError("a waiver needs a reason", "give one with --why")
    record = replace(judged, findings=with_waiver(judged.findings, waiver))
    if record.blocking:
        raise _refusal(name, version, record.blocking, facts)
    return record


def judge_rebuilders(wanted: int, facts: ReleaseFacts) -> Finding:
    """Return whether enough rebuilders have reproduced a release, and none has disputed it."""
    if facts.disputed:
        detail = f"a rebuilder got other digests for {counted(facts.disputed, 'file')}"
        return Finding(REBUILDERS, Status.FAILED, detail)
    status = Status.PASSED if facts.rebuilders >= wanted else Status.MISSING
    return Finding(REBUILDERS, status, f"reproduced by {facts.rebuilders}, {wanted} required")


def _refusal(
    name: str, version: Version, blocking: Sequence[Finding], facts: ReleaseFacts
) -> NotQualifiedError:
    """Return the error for the blocking findings, with a hint for the one to settle first.

    `facts.results` is None if a cut is asking in advance, before it has built and tested anything.
    """
    names = [finding.name for finding in blocking]
    # The findings other than those about days and rebuilders, whose names are in `RESERVED`.
    checks = [finding for finding in blocking if finding.name not in RESERVED]
    qualify = f"./strake qualify {version} --channel {name}"
    if WITHDRAWAL in names:
        return NotQualifiedError(
            f"{version} {blocking[names.index(WITHDRAWAL)].detail}",
            f"if that does not concern {name}, pass --waive {WITHDRAWAL} --why REASON",
        )
    if DAMAGED in names and all(finding.status is not Status.FAILED for finding in blocking):
        return NotQualifiedError(
            "a test result is damaged, and may have been a failure: "
            + blocking[names.index(DAMAGED)].detail,
            "pass --waive all --why REASON, or restore it on the host that ran the check",
            command=qualify,
        )
    if facts.results is None and not checks:
        what = f"time in {previous_channel(name)}" if DAYS in names else "rebuilders"
        return NotQualifiedError(
            f"{name} requires {what}, which a direct cut cannot have",
            f"cut into alpha and promote, or pass --waive {','.join(names)} --why REASON",
        )
    lines = [f"{finding.name}: {finding.describe()}" for finding in blocking]
    lines += [f"not counted: {text}" for text in facts.ignored]
    message = "\n  ".join([f"{version} is not qualified for {name}:", *lines])
    if facts.results is None:
        hint = f"{_URGENT} update this checkout, which does not have the published checks"
        return NotQualifiedError(message, hint, command="./strake rules")
    if any(finding.status is Status.FAILED for finding in checks):
        return NotQualifiedError(message, f"{_URGENT} run", command=f"{qualify} --retry")
    if checks:
        return NotQualifiedError(message, f"{_URGENT} run", command=qualify)
    if REBUILDERS in names:
        hint = f"{_URGENT} the holder of a key with the role rebuilders runs"
        return NotQualifiedError(message, hint, command=f"./strake reproduce {version} --key URI")
    # All other kinds of findings were handled above, so only the days are missing.
    return _days_refusal(message, blocking[-1].detail, previous_channel(name))


def _days_refusal(message: str, days: str, before: str) -> NotQualifiedError:
    """Return the error for a release that lacks time in `before`. `days` is the finding's text."""
    if _ABSENT in days:
        return NotQualifiedError(message, f"{_URGENT} promote it to {before} first")
    if _STOPPED in days:
        hint = (
            f"{_URGENT} waiting does not help: resume it in {before} if it is paused, or promote "
            "the release that has replaced it there; see"
        )
        return NotQualifiedError(message, hint, command="./strake channels")
    return NotQualifiedError(message, f"{_URGENT} wait while it is offered")
