"""Retention: take the images of old releases out of the metadata, so that they are collected.

A pruned release stays in its channel, with its manifest, signatures, SBOMs and other documents.
Its role names the files that it has lost, so that a verifier can tell them from damage. Its
rollout becomes 0, so that no agent, however old, chooses it.

These releases keep all their files, in every channel that has them:

- a channel's newest `keep` releases, and the one that entered it last;
- its newest release that is offered to all machines, and all newer ones;
- every update barrier;
- those that may still be promoted, because they are newer than the next channel's release;
- all releases of a brand's own channel, until its support ends.

A release from which a kept or a future delta starts keeps its root slots and UKIs.
"""

from __future__ import annotations

import copy
import datetime
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import pairwise

from tuf.api.metadata import TargetFile, Targets

from release.repository.deltas import MAX_DELTA_SOURCES
from release.repository.documents import with_offer
from release.repository.edit import Edit
from release.repository.errors import RefusedError
from release.repository.state import State
from services.lib.release.version import Version
from services.lib.trust.layout import CHANNELS, Channel, parse_delta, release_role

PRUNED = "x-strake-pruned"
"""The field of a release role that lists the names of the files that retention has removed."""

_DOCUMENTS = (".json", ".json.xz", ".md", ".txt", ".config", ".pem", ".sh", ".ipxe")

SupportEnds = Mapping[str, datetime.date | None]
"""The first day without support of each of a brand's own channels. Without one, it never ends."""


@dataclass(frozen=True, slots=True)
class Pruning:
    """The files to remove from one release in one channel."""

    channel: str
    version: Version
    files: tuple[TargetFile, ...]

    @property
    def size(self) -> int:
        """The size of the files in bytes."""
        return sum(each.length for each in self.files)


def pruned_names(role: Targets | None) -> frozenset[str]:
    """Return the names of the files that retention has removed from a release role."""
    names = role.unrecognized_fields.get(PRUNED) if role else None
    return frozenset(map(str, names)) if isinstance(names, list) else frozenset()


def refuse_pruned(state: State, channel: str, version: Version | None, purpose: str) -> None:
    """Raise RefusedError if a release in a channel has lost its images."""
    role = state.roles.get(release_role(channel, version)) if version else None
    if role and pruned_names(role.signed):
        raise RefusedError(
            f"{version} cannot be {purpose}: retention has removed its images from {channel}",
            "choose a newer release",
        )


def lacks_images(state: State, name: str) -> bool:
    """Return whether retention has removed the images of a channel's newest release."""
    channel = state.channel(name)
    if channel is None or channel.current is None:
        return False
    return bool(pruned_names(state.roles[release_role(name, channel.current.version)].signed))


def plan(state: State, keep: int, support_ends: SupportEnds, today: datetime.date) -> list[Pruning]:
    """Return what is to be removed, the oldest release of each channel first."""
    channels = {name: each for name in state.channel_names() if (each := state.channel(name))}
    whole: set[Version] = set()
    for name, channel in channels.items():
        end = support_ends.get(name)
        if name not in CHANNELS and (end is None or today < end):
            whole.update(offer.version for offer in channel.offers)
        following = dict(pairwise(CHANNELS)).get(name, "")
        whole.update(_needed(channel, keep, channels.get(following)))
    sources = {each for c in channels.values() for each in _delta_sources(state, c, whole)}
    found = []
    for name, channel in channels.items():
        for offer in reversed(channel.offers):
            if offer.version in whole:
                continue
            payload = [blob.name for each in offer.all_files for blob in (each.slot, each.uki)]
            role = state.roles[release_role(name, offer.version)].signed
            files = tuple(
                file
                for path, file in role.targets.items()
                if not path.endswith(_DOCUMENTS)
                and not (offer.version in sources and path.rpartition("/")[2] in payload)
            )
            found += [Pruning(name, offer.version, files)] if files else []
    return found


def apply(edit: Edit, pruning: Pruning) -> None:
    """Put a pruning into an edit. It needs the channel's keys."""
    name = release_role(pruning.channel, pruning.version)
    role = copy.deepcopy(edit.state.roles[name].signed)
    for file in pruning.files:
        del role.targets[file.path]
    removed = {file.path.rpartition("/")[2] for file in pruning.files}
    role.unrecognized_fields[PRUNED] = sorted(pruned_names(role) | removed)
    edit.set(name, role)
    channel = edit.state.channel(pruning.channel)
    if channel and (offer := channel.offer(pruning.version)) and offer.rollout:
        paused = with_offer(edit.releases(channel.name), channel.name, replace(offer, rollout=0))
        edit.set_releases(channel.name, paused)


def _needed(channel: Channel, keep: int, following: Channel | None) -> Iterator[Version]:
    """Yield the releases that a channel needs whole."""
    yield from (offer.version for offer in channel.offers[:keep])
    yield from (offer.floor for offer in channel.offers if offer.floor)
    if channel.offers:
        yield max(channel.offers, key=lambda offer: (offer.since, offer.version)).version
    for offer in channel.offers:
        yield offer.version
        if offer.rollout == 100:
            break
    if following and following.current:
        promoted = following.current.version
        yield from (offer.version for offer in channel.offers if offer.version > promoted)


def _delta_sources(state: State, channel: Channel, whole: Collection[Version]) -> Iterator[Version]:
    """Yield the releases from which the deltas of whole releases, or of the next one, start."""
    yield from (offer.version for offer in channel.offers[:MAX_DELTA_SOURCES])
    for offer in (offer for offer in channel.offers if offer.version in whole):
        files = state.roles[release_role(channel.name, offer.version)].signed.targets
        origins = (parse_delta(path, file.custom) for path, file in files.items())
        yield from (origin[0] for origin in origins if origin)
