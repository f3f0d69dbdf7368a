"""Retention: take the images of old releases out of the metadata, so that they are collected.

A pruned release stays in its channel, with its manifest, signatures, SBOMs and other documents.
Its role names the files that it has lost, so that a verifier can tell them from damage. Its
rollout becomes 0, so that no agent, however old, chooses it.

`release.rules.pruning` says which releases stay whole.
A release from which a kept or a future delta starts keeps its root slots and UKIs.
"""

import copy
from collections.abc import Collection, Iterator
from dataclasses import dataclass

from tuf.api.metadata import TargetFile, Targets

from release.repository.deltas import MAX_DELTA_SOURCES
from release.repository.edit import Edit
from release.repository.state import State
from release.rules.fields import PRUNED
from release.rules.model import PublishedState
from services.lib.release.version import Version
from services.lib.trust.layout import Channel, Offer, parse_delta, release_role

_DOCUMENTS = (".json", ".json.xz", ".md", ".txt", ".config", ".pem", ".sh", ".ipxe")
"""The suffixes of the files that a pruned release keeps."""


@dataclass(frozen=True, slots=True)
class Pruning:
    """The files to remove from one release in one channel."""

    channel: str
    version: Version
    files: tuple[TargetFile, ...]

    @property
    def size(self) -> int:
        """The size of the files in bytes."""
        return sum(file.length for file in self.files)


def pruned_names(role: Targets | None) -> frozenset[str]:
    """Return the names of the files that retention has removed from a release role."""
    names = role.unrecognized_fields.get(PRUNED) if role else None
    return frozenset(map(str, names)) if isinstance(names, list) else frozenset()


def lacks_images(state: State, name: str) -> bool:
    """Return whether retention has removed the images of a channel's newest release."""
    channel = state.channel(name)
    if channel is None or channel.current is None:
        return False
    return bool(pruned_names(state.roles[release_role(name, channel.current.version)].signed))


def plan(state: State, decided: PublishedState) -> list[Pruning]:
    """Return the files that the pruned releases still have, the oldest of each channel first."""
    channels = {name: channel.listing for name, channel in decided.channels.items()}
    # The releases that keep their images in at least one channel.
    whole = {
        offer.version
        for channel in decided.channels.values()
        for offer in channel.offers
        if offer.version not in channel.pruned
    }
    delta_sources = {
        version
        for channel in channels.values()
        for version in _delta_sources(state, channel, whole)
    }
    prunings = []
    for name, channel in channels.items():
        for offer in reversed(channel.offers):
            if offer.version not in decided.channels[name].pruned:
                continue
            role = state.roles[release_role(name, offer.version)].signed
            files = _removable_files(role, offer, is_delta_source=offer.version in delta_sources)
            if files:
                prunings.append(Pruning(name, offer.version, files))
    return prunings


def _removable_files(
    role: Targets, offer: Offer, *, is_delta_source: bool
) -> tuple[TargetFile, ...]:
    needed_for_deltas: list[str] = []
    if is_delta_source:
        needed_for_deltas = [
            blob.name for variant in offer.all_files for blob in (variant.slot, variant.uki)
        ]
    return tuple(
        file
        for path, file in role.targets.items()
        if not path.endswith(_DOCUMENTS) and path.rpartition("/")[2] not in needed_for_deltas
    )


def apply(edit: Edit, pruning: Pruning) -> None:
    """Put a pruning into an edit. It needs the channel's keys."""
    name = release_role(pruning.channel, pruning.version)
    role = copy.deepcopy(edit.state.roles[name].signed)
    for file in pruning.files:
        del role.targets[file.path]
    removed = {file.path.rpartition("/")[2] for file in pruning.files}
    role.unrecognized_fields[PRUNED] = sorted(pruned_names(role) | removed)
    edit.set(name, role)


def _delta_sources(state: State, channel: Channel, whole: Collection[Version]) -> Iterator[Version]:
    """Yield the releases from which the deltas of whole releases, or of the next one, start."""
    yield from (offer.version for offer in channel.offers[:MAX_DELTA_SOURCES])
    for offer in (offer for offer in channel.offers if offer.version in whole):
        files = state.roles[release_role(channel.name, offer.version)].signed.targets
        origins = (parse_delta(path, file.custom) for path, file in files.items())
        yield from (old_version for old_version, _root_hash in filter(None, origins))
