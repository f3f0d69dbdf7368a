"""Hold a release back until enough of the owner's rebuilders have reproduced it.

A *rebuilder* builds a release again from its source, and signs the digests that it gets.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from services.lib import files, trust
from services.lib.trust import rebuilds
from services.lib.trust.layout import Channel, Offer
from services.lib.trust.rebuilds import NotReproducedError
from services.update.extensions.fetch import published_extensions
from services.update.install.architecture import choose_built
from services.update.install.bootable import flavor_of
from services.update.install.choice import ReleaseChoice, ReleaseCriteria
from services.update.install.request import UpdateRequest
from services.update.machine.disk import BootDisk

Missing = Callable[[Offer], NotReproducedError | None]
"""Returns what an offer still waits for, or None if it may be installed."""


def missing(
    machine: BootDisk, request: UpdateRequest, session: trust.Session, offer: Offer
) -> NotReproducedError | None:
    """Return what a release still waits for, or None if this machine may install it.

    A release that has run here and is still in the inactive slot needs no rebuilders, so that a
    rollback is always possible.

    Raises:
        StrakeError: the policy is invalid, or the repository cannot be read.
    """
    if not session.source.rebuilder_policy.applies:
        return None
    flavor_offer = flavor_of(offer, request.settings.flavor or machine.flavor)
    if request.state.has_run(offer.version):
        image = machine.image(machine.read_disk_state().inactive.partition)
        if image is not None and files.sha256(image) == flavor_offer.uki.sha256:
            return None
    extensions = published_extensions(session, request.channel, offer.version).values()
    try:
        rebuilds.require(
            session,
            request.channel,
            offer.version,
            [flavor_offer.slot, flavor_offer.uki, *extensions],
        )
    except NotReproducedError as error:
        return error
    return None


def choose_reproduced(
    channel: Channel, criteria: ReleaseCriteria, lacks: Missing
) -> tuple[ReleaseChoice, NotReproducedError | None]:
    """Choose among reproduced releases. Also return what the usual choice waits for.

    A machine that follows its channel takes an older release meanwhile, if that is an update too.
    Otherwise it would never update while its rebuilders are one release behind.
    """
    choice = choose_built(channel, criteria)
    awaited = lacks(choice.offer) if choice.offer else None
    if awaited is None:
        return choice, None
    blocked: NotReproducedError | None = awaited
    follows_channel = not (criteria.requested or criteria.pin or criteria.grant)
    while blocked and follows_channel:
        older = tuple(
            candidate for candidate in channel.offers if candidate.version < blocked.version
        )
        channel = replace(channel, offers=older)
        offer = choose_built(channel, criteria).offer
        blocked = lacks(offer) if offer else None
        if offer and not blocked:
            why = f"{offer.version} is the newest reproduced release; {awaited.message}"
            return ReleaseChoice(offer, why), awaited
    return ReleaseChoice(None, awaited.message), awaited
