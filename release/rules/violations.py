"""The rules that a published state already breaks, as after a change by older tools.

The current tools refuse such a change, but those of an older checkout do not know the rules. For
example, one of them promotes 402.0.0 to stable without a required check. `caught_up` finds that the
channel's history lacks the release, and records the requirements that it has *bypassed*.
`find_violations` reports that, with the command that repairs it.

It also reports machines that are *stranded* without a path to the current release, wrong update
barriers, and releases on offer that have a failed check or a damaged result. A release's *barrier*
is an earlier release that machines must install first.
"""

from __future__ import annotations

import datetime
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace

from release.rules.admission import DAMAGED, WITHDRAWAL, is_hotfix_of, judge_days
from release.rules.barriers import (
    barrier_for,
    overruled_rollouts,
    removal_command,
    with_offered_barriers,
)
from release.rules.blockers import describe_blocker, open_blockers
from release.rules.checks import upgraded_from
from release.rules.exposure import installed_offers, reconciled
from release.rules.gates import GateRules
from release.rules.model import ChannelState, PublishedState
from release.rules.policy import DAYS, REBUILDERS
from release.rules.record import Record
from release.rules.requests import ReleaseFacts
from release.rules.routes import named_versions, stranded_versions
from services.lib.release.version import Version
from services.lib.trust.layout import CHANNELS, Offer, previous_channel


@dataclass(frozen=True, slots=True)
class Violation:
    """A broken rule. `accepted` means that someone has overridden it with a published reason."""

    channel: str
    problem: str
    command: str = ""
    accepted: bool = False

    def __str__(self) -> str:
        return f"{self.problem}; to repair it: {self.command}" if self.command else self.problem


def caught_up(state: PublishedState, now: datetime.datetime) -> PublishedState:
    """Return the state with a record of everything that older tools have done to it.

    Older tools change only a channel's list of releases, and not its rules or its history. So this
    function copies the barriers from that list into the rules, and updates the history's record of
    when each release was on offer.

    If the history lacks a release, older tools have added that release. Its new entry lists the
    rules that it bypassed. A channel that has no history at all is from before the rules, so its
    releases have bypassed nothing.
    """
    channels = {
        name: reconciled(with_offered_barriers(channel), now)
        for name, channel in state.channels.items()
    }
    known = replace(state, channels=dict(channels))
    for name, channel in state.channels.items():
        for offer in channel.offers:
            if channel.history is not None and offer.version not in channel.history:
                bypassed = tuple(_bypassed(known, known.channels[name], offer))
                history = replace(channels[name].history_of(offer.version), bypassed=bypassed)
                channels[name] = channels[name].with_history(offer.version, history)
    return replace(state, channels=channels)


def find_violations(
    state: PublishedState, facts: Mapping[Version, ReleaseFacts], now: datetime.datetime
) -> Iterator[Violation]:
    """Yield what affects machines now. `facts` has the test results of the releases on offer."""
    for name, channel in caught_up(state, now).channels.items():
        stranded = stranded_versions(channel)
        if by_mistake := [version for version in stranded if version not in channel.abandoned]:
            yield Violation(name, *describe_stranding(channel, by_mistake))
        if on_purpose := [version for version in stranded if version in channel.abandoned]:
            problem, repair = describe_stranding(channel, on_purpose)
            yield Violation(name, problem, repair, accepted=True)
        # For example, 402.0.0 goes to all machines, and its barrier 401.0.0 only to 10 %. The other
        # 90 % then install 401.0.0 all the same, on their way to 402.0.0.
        for version, barrier in sorted(overruled_rollouts(channel)):
            problem = f"{version} gives its barrier {barrier} to machines outside that rollout"
            yield Violation(name, problem, f"./strake rollout {barrier} {name} 100")
        for offer in installed_offers(channel):
            version = offer.version
            # Setting the same percentage again makes the current tools apply their rules.
            repeat_rollout = f"./strake rollout {version} {name} {offer.rollout}"
            if (needed := barrier_for(channel, version)) != offer.barrier:
                yield Violation(name, f"{version} lacks the barrier {needed}", repeat_rollout)
            if bypassed := ", ".join(channel.history_of(version).bypassed):
                yield Violation(
                    name, f"older tools published {version} despite {bypassed}", repeat_rollout
                )
            known = facts.get(version, ReleaseFacts())
            for finding in open_blockers(state, channel, version, known):
                problem = f"{version} is offered although {describe_blocker(finding)}"
                repair = f"./strake qualify {version} --channel {name} --retry"
                if finding.name == DAMAGED:
                    repair = "./strake repository restore --served COPY"
                # A withdrawal from another channel breaks no rule here. Whoever withdrew the
                # release chose to leave it in this channel.
                if finding.name != WITHDRAWAL:
                    yield Violation(name, problem, repair)


def describe_stranding(channel: ChannelState, versions: Iterable[Version]) -> tuple[str, str]:
    """Return why some machines cannot update, and the command that would free them, if any."""
    current = channel.offers[0].version
    problem = f"machines on {named_versions(versions)} have no path to {current}"
    if current in channel.pruned:
        return f"{problem}: retention has removed its images", ""
    with_images = {offer.version for offer in channel.offers} - channel.pruned
    for offer in channel.offers:
        is_own_barrier = offer.barrier == offer.version
        if offer.barrier and (offer.barrier not in with_images or is_own_barrier):
            cause = f"they cannot get the barrier {offer.barrier} from {channel.name}"
            return f"{problem}: {cause}", removal_command(channel, offer.barrier)
    return f"{problem}: a barrier lacks their flavor or architecture", ""


def _bypassed(state: PublishedState, channel: ChannelState, offer: Offer) -> Iterator[str]:
    """Yield each rule that a release did not meet when older tools put it into a channel.

    Each text completes the sentence "older tools published VERSION despite …".
    """
    gate = channel.gate or GateRules()
    findings = {f.name: f for f in channel.records.get(offer.version, Record(())).findings}
    waived = {name for name, finding in findings.items() if finding.waiver}
    yield from (f"the missing check {c.name}" for c in gate.checks if c.name not in findings)
    before = state.channels.get(previous_channel(channel.name))
    needs_days = gate.days and DAYS not in waived and before
    if needs_days and judge_days(state, channel.name, offer.version, gate.days, offer.since).blocks:
        yield f"days = {gate.days}"
    # The record has the number of rebuilders only in its text: "reproduced by 1, 2 required".
    count = re.search(r"\d+", findings[REBUILDERS].detail) if REBUILDERS in findings else None
    if REBUILDERS not in waived and (int(count[0]) if count else 0) < gate.rebuilders:
        yield f"rebuilders = {gate.rebuilders}"
    if previous := upgraded_from(channel.listing, offer.version):
        is_hotfix = is_hotfix_of(offer.version, previous.version)
        if is_hotfix and channel.history_of(previous.version).rollout < offer.rollout:
            yield f"the limit of {previous.rollout} % on {previous.version}"
        # A brand's own long-term channel must stay at one first number, such as 400.x.y.
        if previous.version.build != offer.version.build and channel.name not in CHANNELS:
            yield f"the line being at {previous.version}"
