"""The releases that a machine installs to reach a goal, by the update agent's own choice.

With the update barrier 401.0.0, the *path* from 400.0.0 to 402.0.0 is (401.0.0, 402.0.0). A machine
whose path does not end at the goal is *stranded*.
"""

from dataclasses import replace

from release.rules.exposure import live_offers
from release.rules.model import ChannelState
from services.lib.release import variants
from services.lib.release.variants import Variant
from services.lib.release.version import Version
from services.lib.trust.layout import Offer
from services.update.install.architecture import choose_built
from services.update.install.choice import ReleaseCriteria


def stranded_versions(channel: ChannelState) -> set[Version]:
    """Return the versions whose machines cannot reach some release that is meant for them.

    The releases that are checked are the newest one, even if it is paused, and those being offered.
    """
    return {
        start
        for goal in (*channel.offers[:1], *live_offers(channel))
        for files in goal.all_files
        for start, steps in paths_to(channel, goal, files.variant).items()
        if goal.version not in steps
    }


def paths_to(
    channel: ChannelState, goal: Offer, variant: Variant
) -> dict[Version, tuple[Version, ...]]:
    """Map each version before `goal` to the path of its machines, oldest version first."""
    barriers = {offer.barrier for offer in channel.offers}
    earlier = (offer for offer in channel.offers if offer.version < goal.version)
    earlier_barriers = (offer for offer in earlier if offer.version in barriers)
    # The agent is shown only the goal, offered to all machines, and the barriers before it.
    offers = (replace(goal, rollout=100), *earlier_barriers)
    listing = replace(channel.listing, offers=offers, withdrawn=())
    paths: dict[Version, tuple[Version, ...]] = {}
    # Go from new to old, so that the rest of the path, from the first step on, is already known.
    for start in reversed(running_versions(channel, variant)):
        if start >= goal.version:
            continue
        # The agent chooses the next step. A wariness of 0 puts the machine first in any rollout.
        step = choose_built(listing, ReleaseCriteria(start, wariness=0), variant.architecture).offer
        # A step is of no use if retention has deleted its files, or if it lacks this variant.
        if step and step.version not in channel.pruned and step.of_variant(variant):
            paths[start] = (step.version, *paths.get(step.version, ()))
        else:
            paths[start] = ()
    return dict(reversed(paths.items()))


def current_variants(channel: ChannelState) -> list[Variant]:
    """Return the flavors and architectures of the newest release. The first is the main one."""
    if not channel.offers:
        return [variants.LEAN]
    return [files.variant for files in channel.offers[0].all_files]


def running_versions(channel: ChannelState, variant: Variant) -> list[Version]:
    """Return the releases that a variant's machines may run, oldest first.

    Machines may still run a withdrawn release, but the channel no longer lists its variants. It is
    assumed to have had the default variant and the channel's main one, and no others.
    """
    if variant in (variants.LEAN, current_variants(channel)[0]):
        lacking = {offer.version for offer in channel.offers if not offer.of_variant(variant)}
        return [version for version in channel.versions if version not in lacking]
    return [offer.version for offer in reversed(channel.offers) if offer.of_variant(variant)]
