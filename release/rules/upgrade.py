"""Convert a channel that earlier tools have stored, so that the rules know only one format.

`fields.read_channel` calls this, and the channel's next change stores the result. A *base*, such as
2027-01-02, is a dated version of Strake's sources, as listed in CHANGELOG.md.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from release.rules.barriers import with_recorded
from release.rules.exposure import closed
from release.rules.model import Barrier, ChannelState, OfferHistory


def upgrade(channel: ChannelState, stored_releases: Mapping[str, Any]) -> ChannelState:
    """Return a channel in the current format. `stored_releases` is the history as it is stored."""
    return _with_breaches(_with_history(_with_barriers(channel)), stored_releases)


def _with_barriers(channel: ChannelState) -> ChannelState:
    """Add each offer's barrier to the channel's rules.

    Up to base 2027-01-02, a barrier was only written into the offers.
    """
    for offer in reversed(channel.offers):
        if offer.barrier:
            channel = with_recorded(channel, Barrier(offer.barrier, offer.version))
    return channel


def _with_history(channel: ChannelState) -> ChannelState:
    """Estimate for how long each release was offered. Up to base 2027-01-02, nothing recorded it.

    A release counts as offered from its entry until a newer one went to all machines.
    """
    history = dict(channel.history)
    replaced_at = 0  # When the first of the newer releases at 100 % entered, or 0 if there is none.
    for offer in channel.offers:  # Newest first.
        entered = int(offer.since.timestamp())
        past = history.get(offer.version) or OfferHistory(offer.rollout, offered_since=entered)
        if not offer.rollout:  # Nobody knows when it was paused.
            past = replace(past, offered_since=0)
        history[offer.version] = closed(past, replaced_at) if replaced_at else past
        if offer.rollout == 100:
            replaced_at = min(replaced_at, entered) if replaced_at else entered
    return replace(channel, history=history)


def _with_breaches(channel: ChannelState, stored_releases: Mapping[str, Any]) -> ChannelState:
    """Turn each release's `bypassed` into an exemption.

    Up to base 2027-01-04, that field listed the rules that the release's publication broke.
    """
    for offer in channel.offers:
        if bypassed := stored_releases.get(str(offer.version), {}).get("bypassed"):
            what = f"published {offer.version} despite {', '.join(bypassed)}"
            channel = channel.with_exemption(what, "the tools knew no rules", offer.since)
    return channel
