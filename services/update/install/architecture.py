"""Keeps a machine to the releases that were built for its architecture. This module does no I/O."""

from __future__ import annotations

from dataclasses import replace

from services.lib.release import architectures
from services.lib.release.architectures import Architecture
from services.lib.trust.layout import Channel, Offer
from services.update.errors import UnsupportedError
from services.update.install.choice import ReleaseChoice, ReleaseCriteria, choose


def require_built(offer: Offer, architecture: Architecture) -> None:
    """Raise UnsupportedError if a release has nothing for an architecture."""
    if architecture.name not in offer.architecture_names:
        raise UnsupportedError(
            f"{offer.version} cannot boot this machine: it needs {architecture}, and that release"
            f" has only: {', '.join(offer.architecture_names)}",
            "use another release",
        )


def choose_built(
    channel: Channel, criteria: ReleaseCriteria, architecture: Architecture | None = None
) -> ReleaseChoice:
    """Like `choose`, but pass over the releases that lack this machine's architecture, and say so.

    Raises:
        UnsupportedError: the requested, pinned or granted release lacks it.
        NotOfferedError: that release is not in the channel.
    """
    architecture = architecture or architectures.running()
    if criteria.requested or criteria.pin or criteria.grant:
        choice = choose(channel, criteria)
        if choice.offer is not None:
            require_built(choice.offer, architecture)
        return choice
    return _choose_among_built(channel, criteria, architecture)


def _choose_among_built(
    channel: Channel, criteria: ReleaseCriteria, architecture: Architecture
) -> ReleaseChoice:
    built = [offer for offer in channel.offers if architecture.name in offer.architecture_names]
    # A barrier (a release that must be installed first) stays in the list even without a build,
    # because it must hold the later releases back.
    kept_versions = {version for offer in built for version in (offer.version, offer.barrier)}
    offers = tuple(offer for offer in channel.offers if offer.version in kept_versions)
    choice = choose(replace(channel, offers=offers), criteria)
    if choice.offer is not None and choice.offer not in built:
        return ReleaseChoice(None, f"{choice.why}, but that has no build for {architecture}")
    newest = channel.current
    if newest is None or newest in built or newest.version <= criteria.running:
        return choice
    lacking = f"{newest.version} has no build for {architecture}"
    if not any(offer.version > criteria.running for offer in built):
        return ReleaseChoice(None, f"{lacking}: waiting for a release that has one")
    return replace(choice, why=f"{choice.why} ({lacking})")
