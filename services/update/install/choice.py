"""Update policy: choose the release to install from a channel. This module does no I/O.

A channel's *offers* are its releases, newest first. A version that the user requested wins, then a
pinned version, then an update server's decision. Otherwise the machine takes the newest offer that
has not failed on it, and whose rollout includes it.

Each offer is rolled out to a percentage of machines. Which machines come first depends on a hash of
the machine ID and the offer's *cohort*. The cohort is normally the offer's own version, but a
hotfix has that of the release which it fixes, and so reaches the same machines first.

An offer's *barrier* is a release that older machines must install first. If 403.0.0 has the barrier
402.0.0, a machine on 401.0.0 installs 402.0.0 now, and 403.0.0 at a later check.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection
from dataclasses import dataclass
from typing import TYPE_CHECKING

from services.lib.release.version import Version
from services.update.errors import NotOfferedError

if TYPE_CHECKING:  # Status queries import this module, and should not load the TUF client.
    from services.lib.trust.layout import Channel, Offer


@dataclass(frozen=True, slots=True)
class Grant:
    """An update server's decision. It selects among the channel's signed releases.

    Attributes:
        version: the version to install, or None if the machine has to wait.
        why: the decision as a sentence.
        ordered: an operator ordered the update for this machine. The machine then installs it even
            if the offer's rollout percentage does not include the machine yet.
        retry: the version is to be installed even if it has failed on this machine.
    """

    version: Version | None
    why: str
    ordered: bool = False
    retry: bool = False


@dataclass(frozen=True, slots=True)
class ReleaseCriteria:
    """The facts about a machine that determine which release it installs.

    Attributes:
        machine_id: determines how early the machine is included in a phased rollout.
        pin: the pinned version.
        requested: a version that the user requested explicitly. It overrides the pin.
        failed: versions that failed to boot on this machine or were rolled back.
        next_boot_version: the version in the inactive slot, if it boots next.
        wariness: Zincati's `rollout_wariness`, from 0 (first) to 1 (last). It replaces the
            machine's own place in a phased rollout.
        grant: the update server's decision. It replaces the search for the newest release.
        is_development: whether the machine runs a developer's own build. That build may have the
            version 402.0.0 without being the release 402.0.0. So every release counts as an update
            for it, even 402.0.0 or 401.0.0.
    """

    running: Version
    machine_id: str = ""
    pin: Version | None = None
    requested: Version | None = None
    failed: Collection[Version] = ()
    next_boot_version: Version | None = None
    wariness: float | None = None
    grant: Grant | None = None
    is_development: bool = False


@dataclass(frozen=True, slots=True)
class ReleaseChoice:
    """The release to install, or None. `why` describes the rule that decided."""

    offer: Offer | None
    why: str


def choose(channel: Channel, criteria: ReleaseCriteria) -> ReleaseChoice:
    """Choose the release to install next.

    Raises:
        NotOfferedError: the requested, pinned or granted version is not in the channel.
    """
    target = criteria.requested or criteria.pin
    if target is not None:
        return _choose_named(channel, target, criteria)
    if criteria.grant is not None:
        return _choose_granted(channel, criteria.grant, criteria)
    if criteria.next_boot_version is not None and criteria.next_boot_version < criteria.running:
        return ReleaseChoice(
            None, f"rollback to {criteria.next_boot_version} is staged, reboot required"
        )
    return _choose_newest(channel, criteria)


def _choose_named(channel: Channel, target: Version, criteria: ReleaseCriteria) -> ReleaseChoice:
    """Choose the requested or pinned version, unless there is nothing to install."""
    by = "requested" if criteria.requested else "pinned"
    if target == criteria.running and not criteria.is_development:
        return ReleaseChoice(None, f"{target} is running, as {by}")
    if target == criteria.next_boot_version:
        return ReleaseChoice(None, f"{target} is staged, reboot required")
    if criteria.requested is None and target in criteria.failed:
        return ReleaseChoice(None, f"{target} is pinned, but was rolled back on this machine")
    return ReleaseChoice(_require_offer(channel, target), f"{target} is {by}")


def _choose_newest(channel: Channel, criteria: ReleaseCriteria) -> ReleaseChoice:
    newer = [
        offer
        for offer in channel.offers
        if offer.version > criteria.running or criteria.is_development
    ]
    why = _no_update_reason(channel, criteria.running)
    for offer in newer:
        if offer.version in criteria.failed:
            why = f"{offer.version} was rolled back on this machine: waiting for a newer release"
        elif not in_rollout(criteria.machine_id, offer, criteria.wariness):
            why = _not_included(offer)
        else:
            why = f"{offer.version} is the newest release in {channel.name}"
            return _respect_barriers(channel, offer, criteria, why)
    return ReleaseChoice(None, why)


def _choose_granted(channel: Channel, grant: Grant, criteria: ReleaseCriteria) -> ReleaseChoice:
    """Follow the update server's decision, as far as the signed channel allows it."""
    if grant.version is None:
        return ReleaseChoice(None, grant.why)
    if any(withdrawal.version == grant.version for withdrawal in channel.withdrawn):
        return ReleaseChoice(None, f"{grant.version} was withdrawn from {channel.name}")
    offer = _require_offer(channel, grant.version)
    if offer.version == criteria.next_boot_version:
        return ReleaseChoice(None, f"{offer.version} is staged, reboot required")
    if offer.version in criteria.failed and not grant.retry:
        return ReleaseChoice(None, f"{offer.version} was rolled back on this machine")
    # Rollout percentages and barriers apply only to updates, and not to a downgrade.
    if offer.version < criteria.running:
        return ReleaseChoice(offer, grant.why)
    if not (grant.ordered or in_rollout(criteria.machine_id, offer, criteria.wariness)):
        return ReleaseChoice(None, _not_included(offer))
    return _respect_barriers(channel, offer, criteria, grant.why)


def _not_included(offer: Offer) -> str:
    return (
        f"{offer.version} is rolled out to {offer.rollout}% of machines,"
        " which do not include this machine yet"
    )


def in_rollout(machine_id: str, offer: Offer, wariness: float | None = None) -> bool:
    """Return whether a phased rollout includes a machine. The order differs per cohort."""
    if wariness is not None:
        return offer.rollout > 0 and offer.rollout / 100 >= wariness
    digest = hashlib.sha256(f"{machine_id} {offer.cohort or offer.version}".encode()).digest()
    # This is `hash / 2**32 < rollout / 100` in integers, for the first 32 bits of the hash.
    return int.from_bytes(digest[:4], "big") * 100 < offer.rollout << 32


def _respect_barriers(
    channel: Channel, offer: Offer, criteria: ReleaseCriteria, why: str
) -> ReleaseChoice:
    """Choose `offer`, or the barrier that the machine must install first.

    A barrier can have a barrier of its own, so the loop goes back to the earliest that is needed.
    """
    while offer.barrier is not None and criteria.running < offer.barrier:
        first = channel.offer(offer.barrier)
        if first is None or first == offer:
            return ReleaseChoice(
                None, f"{offer.version} requires {offer.barrier} first, which is withdrawn"
            )
        why = f"{offer.version} requires {first.version} first"
        if first.version in criteria.failed:
            return ReleaseChoice(None, f"{why}, which was rolled back on this machine")
        offer = first
    if offer.version == criteria.next_boot_version:
        return ReleaseChoice(None, f"{offer.version} is staged, reboot required")
    return ReleaseChoice(offer, why)


def _require_offer(channel: Channel, version: Version) -> Offer:
    offer = channel.offer(version)
    if offer is not None:
        return offer
    withdrawal = next((entry for entry in channel.withdrawn if entry.version == version), None)
    if withdrawal is not None:
        raise NotOfferedError(f"{version} was withdrawn from {channel.name}: {withdrawal.why}")
    newest = channel.current.version if channel.current else "none"
    raise NotOfferedError(
        f"{channel.name} has no version {version}", f"newest available version: {newest}"
    )


def _no_update_reason(channel: Channel, running: Version) -> str:
    withdrawal = next((entry for entry in channel.withdrawn if entry.version == running), None)
    if withdrawal is not None:
        return f"{running} was withdrawn, and {channel.name} has nothing newer: {withdrawal.why}"
    if channel.current is None:
        return f"{channel.name} has no releases"
    if channel.current.version < running:
        return f"{running} is newer than every release in {channel.name}"
    return f"{running} is the newest release in {channel.name}"
