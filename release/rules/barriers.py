"""Update barriers. They belong to the channel, and each offer names the highest that applies.

A barrier is a release that a machine must reach before it installs a later one. Machines install a
barrier whatever its own percentage is. So a release that needs a barrier can be offered only while
that barrier goes to all machines. A *lifted* barrier is one that was removed from a channel.

A channel's oldest release does not count as a step on a path, because none of the channel's
machines runs anything older.
"""

from collections.abc import Sequence
from dataclasses import replace

from release.errors import RefusedError
from release.rules.model import Barrier, ChannelState
from services.lib.release.version import Version


def barrier_for(channel: ChannelState, version: Version) -> Version | None:
    """Return the release that a machine must have reached before it installs `version`."""
    applying = (barrier for barrier in channel.barriers if barrier.needed_from <= version)
    return max((barrier.version for barrier in applying), default=None)


def with_barrier(channel: ChannelState, version: Version, wanted: Version | None) -> ChannelState:
    """Give a release and all later ones their barriers. `wanted` adds one. Raises RefusedError."""
    if wanted == version and channel.versions[0] < version:
        raise RefusedError(
            f"{version} cannot be its own barrier, because older machines would have no path to it",
            f"to make machines pass through it, give the next release --barrier {version}",
        )
    if wanted:
        known = barrier_for(channel, version)
        if known and wanted < known:
            raise RefusedError(
                f"{version} needs the barrier {known} in {channel.name}, and {wanted} is older",
                "leave out --barrier, or first remove that barrier",
                command=removal_command(channel, known),
            )
        channel.require_images(wanted, "a barrier")
        channel = with_recorded(channel, Barrier(wanted, version))
    later = (offer for offer in channel.offers if offer.version >= version)
    return channel.with_offers(
        replace(offer, barrier=barrier_for(channel, offer.version)) for offer in later
    )


def with_all_barriers(
    channel: ChannelState,
    upstream: Sequence[ChannelState],
    version: Version,
    wanted: Version | None = None,
) -> ChannelState:
    """Give a release the barrier `wanted`, and the barrier that it has in the `upstream` channels.

    Its barrier may have a barrier upstream too, so the same is done for that one, and so on.
    """
    oldest = channel.versions[0]
    while True:
        channel = with_barrier(_with_inherited_barrier(channel, upstream, version), version, wanted)
        barrier = barrier_for(channel, version)
        if not (barrier and oldest < barrier < version and channel.listing.offer(barrier)):
            return channel
        version = barrier
        wanted = None


def _with_inherited_barrier(
    channel: ChannelState, upstream: Sequence[ChannelState], version: Version
) -> ChannelState:
    """Record the highest barrier that a release has upstream, unless this channel has lifted it.

    If this channel has skipped that barrier, its next release with the same changes stands in.
    """
    needed = {
        barrier.version
        for other in upstream
        for barrier in other.barriers
        if barrier.needed_from <= version and barrier.version not in channel.lifted
    }
    if not needed:
        return channel
    highest = max(needed)
    known = barrier_for(channel, version)
    if known and known >= highest:
        return channel
    with_images = (offer.version for offer in channel.offers if offer.version not in channel.pruned)
    later = (other for other in with_images if highest <= other < version)
    nearest = min(
        (other for other in later if _contains(other, highest, upstream)), default=highest
    )
    if nearest in channel.lifted:
        return channel
    return with_recorded(channel, Barrier(nearest, version))


def _contains(later: Version, barrier: Version, upstream: Sequence[ChannelState]) -> bool:
    """Return whether a higher version is known to have a barrier's changes.

    A hotfix branches off, so a higher version need not have its changes. The barrier must be on
    the main line, or an upstream channel must have had both releases.
    """
    is_on_main_line = not barrier.branch
    # 400.2.0 has the changes of 400.0.0, but it may have branched off before 400.0.1.
    if is_on_main_line and (later.build > barrier.build or not barrier.patch):
        return True
    return any({barrier, later} <= set(channel.versions) for channel in upstream)


def without_barrier(channel: ChannelState, version: Version) -> ChannelState:
    """Remove a barrier from the channel and its offers."""
    left = tuple(barrier for barrier in channel.barriers if barrier.version != version)
    channel = replace(channel, barriers=left, lifted=channel.lifted | {version})
    freed = (offer for offer in channel.offers if offer.barrier == version)
    return channel.with_offers(
        replace(offer, barrier=barrier_for(channel, offer.version)) for offer in freed
    )


def overruled_rollouts(channel: ChannelState) -> set[tuple[Version, Version]]:
    """Return (release, barrier) for each barrier below 100 % on the path to an offered release."""
    oldest = min(channel.versions, default=None)
    rollouts = {offer.version: offer.rollout for offer in channel.offers}
    limited_on_path: dict[Version | None, set[Version]] = {}
    for offer in reversed(channel.offers):  # Oldest first, so its barrier's entry is complete.
        limited_on_path[offer.version] = set(limited_on_path.get(offer.barrier, ()))
        if offer.barrier and offer.barrier != oldest and rollouts.get(offer.barrier, 100) < 100:
            limited_on_path[offer.version].add(offer.barrier)
    return {
        (offer.version, barrier)
        for offer in channel.offers
        if offer.rollout
        for barrier in limited_on_path[offer.version]
    }


def offered_behind(channel: ChannelState, barrier: Version) -> set[Version]:
    """Return the releases on offer whose machines would install `barrier`, if it is below 100 %."""
    return {later for later, needed in overruled_rollouts(channel) if needed == barrier}


def removal_command(channel: ChannelState, barrier: Version) -> str:
    """Return the command that removes a barrier."""
    return f"./strake rules {channel.name} --remove-barrier {barrier} --why REASON"


def with_recorded(channel: ChannelState, barrier: Barrier) -> ChannelState:
    """Add a barrier to the channel's rules, unless one at least as high applies already."""
    known = barrier_for(channel, barrier.needed_from)
    if known and known >= barrier.version:
        return channel
    barriers = tuple(sorted({*channel.barriers, barrier}))
    return replace(channel, barriers=barriers, lifted=channel.lifted - {barrier.version})
