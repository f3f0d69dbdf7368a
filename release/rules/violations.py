"""The rules that a published state already breaks, each with the command that repairs it.

A *barrier* is a release that machines must install on their way to a later one. A version is
*stranded* if its machines have no path to the channel's current release.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

from release.rules.admission import DAMAGED, WITHDRAWAL
from release.rules.barriers import (
    barrier_for,
    overruled_rollouts,
    removal_command,
)
from release.rules.blockers import describe_blocker, open_blockers
from release.rules.exposure import installed_offers
from release.rules.model import ChannelState, PublishedState
from release.rules.paths import stranded_versions
from release.rules.requests import ReleaseFacts
from release.rules.version_lists import named_versions
from services.lib.release.version import Version

if TYPE_CHECKING:
    from release.rules.record import Finding


@dataclass(frozen=True, slots=True)
class Violation:
    """A broken rule. `accepted` means that someone has overridden it with a published reason."""

    channel: str
    problem: str
    command: str = ""
    accepted: bool = False

    def __str__(self) -> str:
        return f"{self.problem}; to repair it: {self.command}" if self.command else self.problem


def find_violations(
    state: PublishedState, facts: Mapping[Version, ReleaseFacts]
) -> Iterator[Violation]:
    """Yield what affects machines now. `facts` has the test results of the releases on offer."""
    for name, channel in state.channels.items():
        yield from _strandings(name, channel)
        # For example, 402.0.0 goes to all machines, and its barrier 401.0.0 only to 10 %. The other
        # 90 % then install 401.0.0 all the same, on their way to 402.0.0.
        for version, barrier in sorted(overruled_rollouts(channel)):
            problem = f"{version} gives its barrier {barrier} to machines outside that rollout"
            yield Violation(name, problem, f"./strake rollout {barrier} {name} 100")
        for offer in installed_offers(channel):
            version = offer.version
            # Setting the same percentage again applies the channel's barriers.
            repeat_rollout = f"./strake rollout {version} {name} {offer.rollout}"
            if (needed := barrier_for(channel, version)) != offer.barrier:
                yield Violation(name, f"{version} lacks the barrier {needed}", repeat_rollout)
            known = facts.get(version, ReleaseFacts())
            yield from _blocked_offers(name, version, open_blockers(state, channel, version, known))


def _strandings(name: str, channel: ChannelState) -> Iterator[Violation]:
    stranded = stranded_versions(channel)
    if by_mistake := [version for version in stranded if version not in channel.abandoned]:
        yield Violation(name, *describe_stranding(channel, by_mistake))
    if on_purpose := [version for version in stranded if version in channel.abandoned]:
        problem, repair = describe_stranding(channel, on_purpose)
        yield Violation(name, problem, repair, accepted=True)


def _blocked_offers(
    name: str, version: Version, blockers: Iterable[Finding]
) -> Iterator[Violation]:
    for finding in blockers:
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
