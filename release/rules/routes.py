"""Which share of a channel's machines installs which releases.

A *route* is a path of updates, with the share of the machines that takes it. For example, 402.0.0
is offered to 10 %, and has the update barrier 401.0.0, which is offered to all:

    400.0.0 → 401.0.0 → 402.0.0, for 10 %
    400.0.0 → 401.0.0, for 90 %

A hotfix that takes over an unfinished rollout selects machines in the same order, the rollout's
*cohort*. So the machines on the faulty release get a greater share. If that release had reached
50 %, a hotfix at 10 % reaches a fifth of them, and one at 50 % all.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from fractions import Fraction
from itertools import groupby
from typing import NamedTuple

from release.rules.exposure import live_offers, machine_shares
from release.rules.model import ChannelState
from release.rules.paths import current_variants, paths_to, running_versions
from release.rules.version_lists import named_versions
from services.lib.release.variants import Variant
from services.lib.release.version import Version
from services.lib.trust.layout import Offer


@dataclass(frozen=True, slots=True)
class UpdateRoute:
    """The updates that a share of the machines on some releases install.

    Attributes:
        starts: the releases that these machines run now, oldest first.
        steps: the releases that they install, in order. It is empty if they get no update.
        percent: their share of all machines on `starts`.
        is_stranded: they do not reach the release that is meant for them.
        variant: a flavor or an architecture whose machines take another route than those of the
            channel's main one. It is empty for the main one.
        first_in_line: the starts whose machines a hotfix selects first, if it is no longer known
            how far their rollout had got. More than `percent` of them update.
    """

    starts: tuple[Version, ...]
    steps: tuple[Version, ...]
    percent: float
    is_stranded: bool = False
    variant: str = ""
    first_in_line: tuple[Version, ...] = ()

    def __str__(self) -> str:
        start = " … ".join(map(str, sorted({self.starts[0], self.starts[-1]})))
        text = " → ".join([start, *map(str, self.steps)])
        if self.is_stranded:
            text += ": STRANDED"
        elif not self.steps:
            text += ": no update"
        text += f", for {self.percent:g} %"
        if self.variant:
            text += f" of {self.variant}"
        if self.first_in_line:
            comparison = "more" if self.steps else "fewer"
            text += f" ({comparison} on {named_versions(self.first_in_line)})"
        return text

    def as_json(self) -> dict[str, object]:
        """Return the route as `--json` prints it."""
        fields: dict[str, object] = {
            "from": [str(version) for version in self.starts],
            "steps": [str(version) for version in self.steps],
            "percent": self.percent,
            "stranded": self.is_stranded,
            "variant": self.variant or None,
        }
        if self.first_in_line:
            fields["first_in_line"] = [str(version) for version in self.first_in_line]
        return fields


def update_routes(channel: ChannelState, before: ChannelState | None = None) -> list[UpdateRoute]:
    """Return the routes from every release that the channel has carried.

    The routes of the main variant come first. Another flavor or architecture is listed only where
    its routes differ.

    `before` is the channel before a change. When a hotfix enters, the release that it fixes is
    paused. Only `before` still has the percentage that this release had reached.
    """
    before = before or channel
    main, *others = current_variants(channel)
    routes = list(_variant_routes(channel, before, main))
    main_routes = {
        (start, route.steps, route.percent) for route in routes for start in route.starts
    }
    for variant in others:
        for route in _variant_routes(channel, before, variant):
            if any(
                (start, route.steps, route.percent) not in main_routes for start in route.starts
            ):
                routes.append(replace(route, variant=variant.name))
    return routes


class _TakenOver(NamedTuple):
    """A rollout that a hotfix has taken over."""

    cohort: Version
    reached_percent: int

    def rescaled(self, offer: Offer) -> Offer:
        """Return an offer with its percentage among the machines that the rollout had reached."""
        if (offer.cohort or offer.version) != self.cohort:
            return offer
        return replace(offer, rollout=min(100, round(100 * offer.rollout / self.reached_percent)))


def _variant_routes(
    channel: ChannelState, before: ChannelState, variant: Variant
) -> Iterator[UpdateRoute]:
    """Yield the routes of one variant's machines.

    Machines on a release that a hotfix has taken over are first in line for that hotfix, so their
    routes are computed from rescaled percentages.
    """
    offers = [offer for offer in channel.offers if offer.of_variant(variant)]
    starts = running_versions(channel, variant)
    taken_over: dict[Version, _TakenOver] = {}
    of_unknown_reach = set()
    for start in starts:
        cohort = _cohort_of(channel, start)
        if not _has_partial_hotfix(channel, offers, start, cohort):
            continue
        reached = max(channel.history_of(start).rollout, before.history_of(start).rollout)
        if reached:
            taken_over[start] = _TakenOver(cohort, reached)
        else:  # It was paused in `before` too.
            of_unknown_reach.add(start)

    for rollout, neighbours in groupby(starts, key=taken_over.get):
        their_offers = [rollout.rescaled(offer) for offer in offers] if rollout else offers
        for route in _routes_from(channel, variant, list(neighbours), their_offers):
            first_in_line = tuple(start for start in route.starts if start in of_unknown_reach)
            yield replace(route, first_in_line=first_in_line)


def _cohort_of(channel: ChannelState, version: Version) -> Version:
    """Return a release's cohort, which is named after the first release in it."""
    offer = channel.listing.offer(version)
    return offer.cohort if offer and offer.cohort else version


def _has_partial_hotfix(
    channel: ChannelState, offers: Sequence[Offer], start: Version, cohort: Version
) -> bool:
    """Return whether a later release of the cohort is offered to between 1 and 99 %."""
    live = {offer.version for offer in live_offers(channel)}
    later = (offer for offer in offers if offer.version > start and offer.version in live)
    return any(offer.cohort == cohort and offer.rollout < 100 for offer in later)


def _routes_from(
    channel: ChannelState, variant: Variant, starts: Sequence[Version], offers: Sequence[Offer]
) -> Iterator[UpdateRoute]:
    """Yield a route to each release on offer, and then routes for the machines that get none."""
    # For each start, the share of its machines that no newer release has selected so far.
    percent_left = dict.fromkeys(starts, 100.0)
    unselected = Fraction(100)
    for goal, exact_percent in machine_shares(offers).items():
        unselected -= exact_percent
        percent = round(float(exact_percent), 1)
        if not percent:
            continue
        paths = paths_to(channel, channel.require(goal), variant)
        older_starts = [start for start in paths if start in percent_left]
        for steps, neighbours in groupby(older_starts, key=paths.__getitem__):
            yield UpdateRoute(tuple(neighbours), steps, percent, is_stranded=goal not in steps)
        for start in older_starts:
            percent_left[start] = round(float(unselected), 1)
    for percent, neighbours in groupby(starts, key=percent_left.__getitem__):
        if percent:
            yield UpdateRoute(tuple(neighbours), (), percent)
