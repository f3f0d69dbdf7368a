"""What a channel's machines install, computed with the update agent's own choice of release.

A *route* is the releases that some of the machines on a version install, in order. For example,
402.0.0 is offered to 10 %, and has the update barrier 401.0.0, which is offered to all:

    400.0.0 → 401.0.0 → 402.0.0, for 10 %
    400.0.0 → 401.0.0, for 90 %

A rollout selects machines in a fixed order, which is its *cohort*. A hotfix that takes over an
unfinished rollout keeps that cohort, so it first reaches the machines that have the faulty release.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from fractions import Fraction
from itertools import groupby

from release.rules.exposure import live_offers, machine_shares
from release.rules.model import ChannelState
from services.lib.release import variants
from services.lib.release.variants import Variant
from services.lib.release.version import Version
from services.lib.trust.layout import Offer
from services.update.install.architecture import choose_built
from services.update.install.choice import ReleaseCriteria

_MAX_NAMED = 8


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
        first_in_line: the starts for which `percent` is not exact. Suppose that 400.0.0 was paused,
            and its hotfix is at 10 %. The machines on 400.0.0 are selected first, so more than 10 %
            of them update. How many more depends on how far 400.0.0 had got. If that is no longer
            known, 400.0.0 is listed here.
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
            text += (
                f" ({'more' if self.steps else 'fewer'} on {named_versions(self.first_in_line)})"
            )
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
    main, *others = _variants(channel)
    found = list(_routes(channel, before, main))
    usual = {(start, route.steps, route.percent) for route in found for start in route.starts}
    for variant in others:
        found += (
            replace(route, variant=variant.name)
            for route in _routes(channel, before, variant)
            if any((start, route.steps, route.percent) not in usual for start in route.starts)
        )
    return found


def stranded_versions(channel: ChannelState) -> set[Version]:
    """Return the versions whose machines cannot reach some release that is meant for them.

    The releases that are checked are the newest one, even if it is paused, and those being offered.
    """
    return {
        start
        for goal in (*channel.offers[:1], *live_offers(channel))
        for files in goal.all_files
        for start, steps in _paths(channel, goal, files.variant).items()
        if goal.version not in steps
    }


def named_versions(versions: Iterable[Version]) -> str:
    """List versions for a message. A long list is abridged in the middle."""
    names = [str(version) for version in sorted(versions)]
    if len(names) > _MAX_NAMED:
        names[3:-3] = [f"{len(names) - 6} more"]
    return ", ".join(names)


def _variants(channel: ChannelState) -> list[Variant]:
    """Return the flavors and architectures of the newest release. The first is the main one."""
    if not channel.offers:
        return [variants.LEAN]
    return [files.variant for files in channel.offers[0].all_files]


def _starts(channel: ChannelState, variant: Variant) -> list[Version]:
    """Return the releases that a variant's machines may run, oldest first.

    Machines may still run a withdrawn release, but the channel no longer lists its variants. It is
    assumed to have had the default variant and the channel's main one, and no others.
    """
    if variant in (variants.LEAN, _variants(channel)[0]):
        lacking = {offer.version for offer in channel.offers if not offer.of_variant(variant)}
        return [version for version in channel.versions if version not in lacking]
    return [offer.version for offer in reversed(channel.offers) if offer.of_variant(variant)]


def _routes(channel: ChannelState, before: ChannelState, variant: Variant) -> Iterator[UpdateRoute]:
    """Yield a variant's routes.

    A start whose rollout a hotfix continues needs its own percentages. Suppose that 400.0.0 got to
    50 %, and its hotfix selects machines in the same order. All machines on 400.0.0 are then in the
    first half of that order. So a hotfix at 50 % reaches all of them, and one at 10 % a fifth.
    """
    offers = [offer for offer in channel.offers if offer.of_variant(variant)]
    starts = _starts(channel, variant)
    continued: dict[Version, _ContinuedRollout] = {}
    with_unknown_reach = set()
    for start in starts:
        if cohort := _continued_cohort(channel, offers, start):
            # A paused release is at 0 %. If it is paused in `before` too, its reach is unknown.
            if reach := max(state.history_of(start).rollout for state in (channel, before)):
                continued[start] = _ContinuedRollout(cohort, reach)
            else:
                with_unknown_reach.add(start)

    # Group neighbouring starts by their continued rollout, which is None for an ordinary start.
    for rollout, group in groupby(starts, continued.get):
        if rollout is not None:
            yield from _hotfix_routes(channel, variant, list(group), offers, rollout)
            continue
        for route in _routes_from(channel, variant, list(group), offers):
            first = tuple(start for start in route.starts if start in with_unknown_reach)
            yield replace(route, first_in_line=first)


@dataclass(frozen=True, slots=True)
class _ContinuedRollout:
    """A rollout that a hotfix has taken over. `reach` is the percentage that it had got to."""

    cohort: Version
    reach: int


def _continued_cohort(
    channel: ChannelState, offers: Sequence[Offer], start: Version
) -> Version | None:
    """Return the cohort of `start` if a hotfix is continuing that rollout, and otherwise None.

    Such a hotfix is a later release of the same cohort that is offered to between 1 and 99 %. A
    cohort is named after its first release. So the field `cohort` is unset in 400.0.0, and is
    400.0.0 in its hotfix.
    """
    own = channel.listing.offer(start)
    cohort = (own and own.cohort) or start
    live = {offer.version for offer in live_offers(channel)}
    later = (offer for offer in offers if offer.version > start and offer.version in live)
    is_continued = any(offer.cohort == cohort and offer.rollout < 100 for offer in later)
    return cohort if is_continued else None


def _hotfix_routes(
    channel: ChannelState,
    variant: Variant,
    starts: Sequence[Version],
    offers: Sequence[Offer],
    rollout: _ContinuedRollout,
) -> Iterator[UpdateRoute]:
    """Yield the routes of the machines that a rollout had reached before its hotfix came.

    The cohort's percentages are scaled to shares of those machines. If the rollout had reached
    50 %, a hotfix at 10 % becomes one at 20 %.
    """
    scaled = [
        replace(offer, rollout=min(100, round(100 * offer.rollout / rollout.reach)))
        if (offer.cohort or offer.version) == rollout.cohort
        else offer
        for offer in offers
    ]
    return _routes_from(channel, variant, starts, scaled)


def _routes_from(
    channel: ChannelState, variant: Variant, starts: Sequence[Version], offers: Sequence[Offer]
) -> Iterator[UpdateRoute]:
    """Yield the routes from `starts`: one for each release on offer, and one for no update.

    In the module's example, `machine_shares` gives 10 % to 402.0.0 and 90 % to 401.0.0. After the
    first of those, 90 % of the machines on 400.0.0 and on 401.0.0 are left. The second applies only
    to 400.0.0, where it leaves none. So 401.0.0 also gets a route without an update, for 90 %.
    """
    # For each start, the percentage of its machines that no release so far has selected.
    not_updated = dict.fromkeys(starts, 100.0)
    remaining = Fraction(100)
    for version, exact in machine_shares(offers).items():
        remaining -= exact
        if not (share := round(float(exact), 1)):
            continue
        goal = channel.require(version)
        all_paths = _paths(channel, goal, variant)
        paths = {start: steps for start, steps in all_paths.items() if start in not_updated}
        not_updated |= dict.fromkeys(paths, round(float(remaining), 1))
        for steps, group in groupby(paths, paths.__getitem__):
            yield UpdateRoute(tuple(group), steps, share, is_stranded=goal.version not in steps)
    for share, group in groupby(starts, not_updated.__getitem__):
        if share:
            yield UpdateRoute(tuple(group), (), share)


def _paths(
    channel: ChannelState, goal: Offer, variant: Variant
) -> dict[Version, tuple[Version, ...]]:
    """Map each version before `goal` to what its machines install if they are selected for `goal`.

    With the barrier 401.0.0 and the goal 402.0.0, 400.0.0 maps to (401.0.0, 402.0.0). A path that
    does not end at the goal means that the machines are stranded. The keys are oldest first.
    """
    barriers = {offer.barrier for offer in channel.offers}
    older = (o for o in channel.offers if o.version in barriers and o.version < goal.version)
    # Ask the agent's own code, about a channel that has only the goal and the barriers before it.
    view = replace(channel.listing, offers=(replace(goal, rollout=100), *older), withdrawn=())
    paths: dict[Version, tuple[Version, ...]] = {}
    # Go from new to old, so that the rest of the path, from the first step on, is already known.
    for start in reversed(_starts(channel, variant)):
        if start >= goal.version:
            continue
        step = choose_built(view, ReleaseCriteria(start, wariness=0), variant.architecture).offer
        # A step is of no use if retention has deleted its files, or if it lacks this variant.
        if step and step.version not in channel.pruned and step.of_variant(variant):
            paths[start] = (step.version, *paths.get(step.version, ()))
        else:
            paths[start] = ()
    return dict(reversed(paths.items()))
