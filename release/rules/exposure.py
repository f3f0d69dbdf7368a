"""The time for which a channel has offered a release to its machines.

It does not run while the release is paused, while a newer one goes to all machines, or while the
metadata has expired.
"""

import datetime
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from fractions import Fraction

from release.rules.model import ChannelState, OfferHistory, Span
from services.lib.release.version import Version
from services.lib.trust.layout import Offer


def live_offers(channel: ChannelState) -> Iterator[Offer]:
    """Yield the releases that some machines take as their newest, newest first."""
    for offer in channel.offers:
        if offer.rollout:
            yield offer
        if offer.rollout == 100:
            return


def machine_shares(offers: Iterable[Offer]) -> dict[Version, Fraction]:
    """Return the percentage of machines that take each release as their newest, if any do.

    `offers` are newest first. Each cohort draws its machines from those that are still left, so
    two releases at 10 % get 10 % and 9 %. Releases of one cohort select machines in the same
    order, so the older one gets only the part of its percentage that exceeds the newer one's.
    """
    shares = {}
    remaining = Fraction(100)
    percent_by_cohort: dict[Version, int] = {}
    for offer in offers:
        cohort = offer.cohort or offer.version
        taken = percent_by_cohort.get(cohort, 0)
        if remaining and offer.rollout > taken:
            percent_by_cohort[cohort] = offer.rollout
            shares[offer.version] = remaining * (offer.rollout - taken) / (100 - taken)
            remaining -= shares[offer.version]
    return shares


def installed_offers(channel: ChannelState) -> list[Offer]:
    """Return the releases that some machines install: as their newest, or as a barrier."""
    oldest = min(channel.versions, default=None)  # No machine is older, so none installs it.
    wanted = {offer.version for offer in live_offers(channel)}
    for offer in channel.offers:
        if offer.version in wanted and offer.barrier and offer.barrier != oldest:
            wanted.add(offer.barrier)
    return [offer for offer in channel.offers if offer.version in wanted]


def reconciled(channel: ChannelState, now: datetime.datetime) -> ChannelState:
    """Return the channel with its history corrected, before a change at `now`.

    Times in the future are dropped. If the channel's metadata has expired, the current periods end
    at the expiry, and new ones start now.
    """
    history = dict(channel.history)
    for offer in channel.offers:
        past = _without_future(channel.history_of(offer.version), int(now.timestamp()))
        if channel.listing.expires < now:
            past = closed(past, int(channel.listing.expires.timestamp()))
        history[offer.version] = past
    return advanced(replace(channel, history=history), now)


def advanced(channel: ChannelState, now: datetime.datetime) -> ChannelState:
    """Start and end the periods of the releases, after a change at `now`."""
    moment = int(now.timestamp())
    live = {offer.version for offer in live_offers(channel)}
    # Of a withdrawn release, only the last percentage is kept.
    history = {
        withdrawal.version: OfferHistory(channel.history_of(withdrawal.version).rollout)
        for withdrawal in channel.listing.withdrawn
    }
    for offer in channel.offers:
        past = channel.history_of(offer.version)
        # Pruning sets an offer to 0 %. The history keeps the percentage that it had before.
        if past.rollout != offer.rollout and offer.version not in channel.pruned:
            past = replace(past, rollout=offer.rollout)
        if offer.version in live:
            history[offer.version] = replace(past, offered_since=past.offered_since or moment)
        else:
            history[offer.version] = closed(past, moment)
    return replace(channel, history=history)


def time_offered(
    history: OfferHistory, outages: Sequence[Span], until: datetime.datetime
) -> datetime.timedelta:
    """Return for how long machines could get a release, up to some time."""
    limit = int(until.timestamp())
    seconds = 0
    for start, stop in closed(history, limit).spans:
        end = min(stop, limit)
        seconds_in_outages = sum(
            max(0, min(end, outage_end) - max(start, outage_start))
            for outage_start, outage_end in outages
        )
        seconds += max(0, end - start - seconds_in_outages)
    return datetime.timedelta(seconds=seconds)


def _without_future(history: OfferHistory, moment: int) -> OfferHistory:
    """Drop what a publisher has recorded while its clock was ahead."""
    if history.offered_since <= moment and all(end <= moment for _, end in history.spans):
        return history
    spans = tuple((start, min(end, moment)) for start, end in history.spans if start < moment)
    return replace(history, spans=spans, offered_since=min(history.offered_since, moment))


def closed(history: OfferHistory, end: int) -> OfferHistory:
    """End the current period, if there is one."""
    if not history.offered_since:
        return history
    span = ((history.offered_since, end),) if end > history.offered_since else ()
    return replace(history, spans=history.spans + span, offered_since=0)
