"""The releases that must keep their images, in every channel that has them."""

import datetime
from collections.abc import Iterator

from release.rules.gates import stricter
from release.rules.model import ChannelState, PublishedState
from release.rules.requests import Proposal
from services.lib.release.version import Version
from services.lib.trust.layout import CHANNELS


def kept_releases(
    state: PublishedState, proposal: Proposal, keep: int, today: datetime.date
) -> dict[Version, str]:
    """Map each release that keeps its images to the reason why.

    The newest `keep` releases of each channel are always kept, with the reason "".
    """
    channels = state.channels.values()
    kept = {offer.version: "" for channel in channels for offer in channel.offers[:keep]}
    for channel in channels:
        for version, reason in _needed(state, channel):
            kept.setdefault(version, reason)
        support_end = stricter(channel.gate, proposal.gates.get(channel.name)).support_end
        is_long_term = channel.name not in CHANNELS
        # A checkout alone cannot end support: the channel must have published rules.
        has_support_ended = channel.gate and support_end and support_end <= today
        if is_long_term and not has_support_ended:
            for offer in channel.offers:
                kept.setdefault(offer.version, f"{channel.name} is still supported")
    return kept


def _needed(state: PublishedState, channel: ChannelState) -> Iterator[tuple[Version, str]]:
    """Yield each release whose images a channel needs, however old it is, with the reason."""
    if not channel.offers:
        return
    for barrier in channel.barriers:
        yield barrier.version, f"an update barrier of {channel.name}"
    last = max(channel.offers, key=lambda offer: (offer.since, offer.version))
    yield last.version, f"the last to enter {channel.name}"
    yield from _not_superseded(channel)
    yield from _promotable(state, channel)


def _not_superseded(channel: ChannelState) -> Iterator[tuple[Version, str]]:
    """Yield each release with a variant that no newer release offers to all machines."""
    variants_served: set[str] = set()
    for offer in channel.offers:
        variants = {files.variant.name for files in offer.all_files}
        if not variants <= variants_served:
            yield offer.version, f"no newer release goes to all machines of {channel.name}"
        if offer.rollout == 100:
            variants_served |= variants


def _promotable(state: PublishedState, channel: ChannelState) -> Iterator[tuple[Version, str]]:
    """Yield the releases that are newer than the newest one in the later built-in channels."""
    later = CHANNELS[CHANNELS.index(channel.name) + 1 :] if channel.name in CHANNELS else ()
    if any(state.channel(name).offers for name in later):
        newest_promoted = max(
            offer.version for name in later for offer in state.channel(name).offers[:1]
        )
        for offer in channel.offers:
            if offer.version > newest_promoted:
                yield offer.version, f"may still be promoted to {later[0]}"
