"""What a channel's machines install, computed with the update agent's own choice of release."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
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
    """The updates of a share of the machines that run one of some consecutive releases.

    Attributes:
        steps: the releases that they install, in order.
        is_stranded: they do not reach the release that is meant for them.
        variant: the flavor or architecture, if its machines differ from the first one's.
    """

    starts: tuple[Version, ...]
    steps: tuple[Version, ...]
    percent: float
    is_stranded: bool = False
    variant: str = ""

    def __str__(self) -> str:
        start = " … ".join(map(str, sorted({self.starts[0], self.starts[-1]})))
        text = " → ".join([start, *map(str, self.steps)])
        if self.is_stranded:
            text += ": STRANDED"
        elif not self.steps:
            text += ": no update"
        return f"{text}, for {self.percent:g} %" + (f" of {self.variant}" if self.variant else "")

    def as_json(self) -> dict[str, object]:
        """Return the route as `--json` prints it."""
        return {
            "from": [str(version) for version in self.starts],
            "steps": [str(version) for version in self.steps],
            "percent": self.percent,
            "stranded": self.is_stranded,
            "variant": self.variant or None,
        }


def update_routes(channel: ChannelState) -> list[UpdateRoute]:
    """Return the routes from every release that the channel has carried."""
    main, *others = _variants(channel)
    found = list(_routes(channel, main))
    usual = {(start, route.steps, route.percent) for route in found for start in route.starts}
    for variant in others:
        found += (
            replace(route, variant=variant.name)
            for route in _routes(channel, variant)
            if any((start, route.steps, route.percent) not in usual for start in route.starts)
        )
    return found


def stranded_versions(channel: ChannelState) -> set[Version]:
    """Return the versions whose machines cannot reach the current release, or one on offer."""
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
    if not channel.offers:
        return [variants.DEFAULT]
    return [files.variant for files in channel.offers[0].all_files]


def _starts(channel: ChannelState, variant: Variant) -> list[Version]:
    """Return the releases that a variant's machines may run.

    A withdrawn release no longer names its variants, and counts for the channel's first one.
    """
    if variant in (variants.DEFAULT, _variants(channel)[0]):
        lacking = {offer.version for offer in channel.offers if not offer.of_variant(variant)}
        return [version for version in channel.versions if version not in lacking]
    return [offer.version for offer in reversed(channel.offers) if offer.of_variant(variant)]


def _routes(channel: ChannelState, variant: Variant) -> Iterator[UpdateRoute]:
    starts = _starts(channel, variant)
    left = dict.fromkeys(starts, 100.0)
    shares = machine_shares(offer for offer in channel.offers if offer.of_variant(variant))
    remaining = Fraction(100)
    for version, exact in shares.items():
        remaining -= exact
        if not (share := round(float(exact), 1)):
            continue
        goal = channel.require(version)
        paths = _paths(channel, goal, variant)
        left |= dict.fromkeys(paths, round(float(remaining), 1))
        for steps, group in groupby(paths, paths.__getitem__):
            yield UpdateRoute(tuple(group), steps, share, goal.version not in steps)
    for share, group in groupby(starts, left.__getitem__):
        if share:
            yield UpdateRoute(tuple(group), (), share)


def _paths(
    channel: ChannelState, goal: Offer, variant: Variant
) -> dict[Version, tuple[Version, ...]]:
    """Return what machines in a release's rollout install, for each older version, oldest first."""
    barriers = {offer.barrier for offer in channel.offers}
    older = (o for o in channel.offers if o.version in barriers and o.version < goal.version)
    view = replace(channel.listing, offers=(replace(goal, rollout=100), *older), withdrawn=())
    paths: dict[Version, tuple[Version, ...]] = {}
    for start in reversed(_starts(channel, variant)):
        if start >= goal.version:
            continue
        step = choose_built(view, ReleaseCriteria(start, wariness=0), variant.architecture).offer
        if step and step.version not in channel.pruned and step.of_variant(variant):
            paths[start] = (step.version, *paths.get(step.version, ()))
        else:
            paths[start] = ()
    return dict(reversed(paths.items()))
