"""Put a release into a channel: from a directory, or from another channel.

Each operation is one atomic transaction, in which `release.rules.decide` approves the change.
"""

import datetime
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from tuf.api.metadata import TargetFile

from release.errors import ManifestError
from release.manifest import Policy, Release, load_manifest
from release.repository.bucket.contents import Progress
from release.repository.channel_notes import NOTES, ChannelNotes
from release.repository.deltas import DeltaGenerator, Payload, delta_sources
from release.repository.documents import (
    delta_target,
    file_target,
    location,
    release_targets,
)
from release.repository.edit import Edit
from release.repository.errors import RefusedError
from release.repository.release_files import (
    add_deltas,
    content_of,
    offer_of,
    published_payload,
    release_sources,
    verified_file,
)
from release.repository.repository import Repository, retried
from release.repository.state import State
from release.repository.supplements import carry_over
from release.repository.transaction import Copy
from release.rules.admission import require_unpublished
from release.rules.checks import NO_WAIVER, Waiver
from release.rules.decide import ApprovedChange
from release.rules.record import QUALIFICATION, Record
from release.rules.requests import AddRelease, ReleaseFacts
from services.lib.release.flavors import LEAN
from services.lib.release.version import Version
from services.lib.trust.file_names import MANIFEST
from services.lib.trust.layout import (
    Blob,
    Offer,
    delta_flavor,
    parse_delta,
    release_role,
)

Examine = Callable[[State], ReleaseFacts]
"""Finds out what is known about a release. It is called inside the transaction."""

Describe = Callable[[State, ApprovedChange], ChannelNotes]
"""Writes a channel's notes about a release, given the state before it enters."""


class _Delta(NamedTuple):
    """A published delta. It applies to the release `old`, whose root slot has `root_hash`."""

    old: Version
    variant: str
    root_hash: str
    file: TargetFile


@retried
def add(
    repository: Repository,
    release: Release,
    channel: str,
    policy: Policy,
    now: datetime.datetime,
    progress: Progress = lambda _: None,
    delta_generator: DeltaGenerator | None = None,
    *,
    examine: Examine | None = None,
    describe: Describe | None = None,
    waiver: Waiver = NO_WAIVER,
) -> ApprovedChange:
    """Publish a release in a channel. If this fails, nothing is published.

    Args:
        release: the manifest, artifacts and statements to publish.
        progress: receives the number of additional bytes read.
        delta_generator: generates deltas from the channel's latest releases. If None, no deltas are
            published.
        examine: supplies the test results. It is required if the keyring has a policy for the
            channel.
        describe: supplies the channel's notes about the release.

    Raises:
        ManifestError: the release directory does not match its manifest.
        AlreadyPublishedError: the version is already published, or was withdrawn.
        RefusedError: test keys would sign beta or stable, or the release is not qualified.
        ThresholdError: too few keys are available.
        RepositoryError: any other failure.
    """
    manifest = load_manifest(release.directory)
    if manifest.version != release.version:
        raise ManifestError(
            f"{release.directory} contains {manifest.version}, not {release.version}"
        )
    if release.digest not in (None, manifest.digest):
        raise ManifestError(
            f"{release.directory / MANIFEST} changed after it was checked", "cut the release again"
        )
    sources = release_sources(release, manifest)
    source_paths = {name: path for name, (path, _, _) in sources.items()}
    with repository.store.transaction() as transaction:
        edit = repository.edit(transaction, now)
        edit.refuse_test_keys(channel)
        request = AddRelease(channel, offer_of(manifest, now), policy, waiver=waiver)
        approved, notes = _admit(repository, edit, request, now, examine, describe)
        offer = approved.state.channel(channel).require(manifest.version)
        blobs = [Blob(name, sha256, size) for name, (_, sha256, size) in sources.items()]
        files = release_targets(channel, offer.version, blobs)
        manifest_target = file_target(channel, offer.version, offer.manifest)
        copies = [
            Copy(
                source_paths[path.rpartition("/")[2]],
                location(file),
                *content_of(file),
                release.allow_hardlink,
            )
            for path, file in files.targets.items()
        ]
        copies.append(
            Copy(
                release.directory / MANIFEST,
                location(manifest_target),
                *content_of(manifest_target),
            )
        )
        transaction.copy(copies, progress)
        payloads = {
            flavor_files.variant.name: Payload(
                offer.version,
                source_paths[flavor_files.slot.name],
                source_paths[flavor_files.uki.name],
            )
            for flavor_files in offer.all_files
        }
        generated = add_deltas(
            repository, edit, transaction, channel, offer, payloads, delta_generator
        )
        _add_release_role(edit, channel, offer, blobs, generated, approved.record, notes)
        repository.publish(edit, repository.prune(edit, [channel], now))
    return approved


@retried
def check_promotion(
    repository: Repository, version: Version, source: str, destination: str, now: datetime.datetime
) -> tuple[State, Offer]:
    """Raise the errors of `promote` that are cheap to find, without changing the repository.

    Return the published state and the offer in the source channel.
    """
    with repository.store.transaction() as transaction:
        edit = repository.edit(transaction, now)
        offer = _promotable(edit, version, source, destination)
        for role in (destination, "snapshot", "timestamp"):
            repository.keys.signers(role)  # This raises if keys for the role are missing.
        transaction.undo()  # Starting an edit may have written new targets metadata and its keys.
    return edit.state, offer


def _promotable(edit: Edit, version: Version, source: str, destination: str) -> Offer:
    edit.refuse_test_keys(destination)
    offer = edit.published.channel(source).require(version)
    require_unpublished(edit.published, destination, offer)
    edit.published.channel(source).require_images(version, "promoted")
    return offer


@retried
def promote(
    repository: Repository,
    version: Version,
    source: str,
    destination: str,
    now: datetime.datetime,
    rollout: int | None = None,
    barrier: Version | None = None,
    *,
    progress: Progress = lambda _: None,
    delta_generator: DeltaGenerator | None = None,
    examine: Examine | None = None,
    describe: Describe | None = None,
    waiver: Waiver = NO_WAIVER,
) -> ApprovedChange:
    """Publish a release from one channel in another channel, after verifying all its files.

    This is the transaction that ends `release.workflows.promotion.promote`. `rollout` (a
    percentage) and `barrier` default to what the rules choose. The release's advisories, and the
    other signed files about it, are copied to the destination.

    The destination's machines run other releases than the source's, and so need other deltas. For
    example, beta has deltas to 403.0.0 from 401.0.0 and 402.0.0, and stable needs them from 400.0.0
    and 401.0.0. The delta from 401.0.0 is reused, the one from 402.0.0 is left behind, and one from
    400.0.0 is generated.

    Raises:
        RepositoryError: the source channel does not contain the version. See also `add`.
    """
    with repository.store.transaction() as transaction:
        edit = repository.edit(transaction, now)
        offer = _promotable(edit, version, source, destination)
        policy = Policy(barrier, rollout)
        request = AddRelease(destination, offer, policy, source, waiver=waiver)
        approved, notes = _admit(repository, edit, request, now, examine, describe)
        promoted = approved.state.channel(destination).require(version)
        listed = edit.state.roles[release_role(source, version)].signed.targets
        source_deltas = _deltas_among(listed)
        needed_from = delta_sources(edit.state.channel(destination), version, promoted.barrier)
        unneeded_deltas = {
            delta.file.path for delta in source_deltas.values() if delta.old not in needed_from
        }
        files = [file for path, file in listed.items() if path not in unneeded_deltas]
        blobs = [Blob(file.path.rpartition("/")[2], *content_of(file)) for file in files]
        for blob in (*blobs, offer.manifest):
            verified_file(repository.store, source, version, blob, progress)
            in_source = location(file_target(source, version, blob))
            transaction.link(in_source, location(file_target(destination, version, blob)))
        # `blobs` has the reused deltas too, but these entries add their custom fields.
        reused = [
            delta_target(destination, version, old, root_hash, content_of(file), variant)
            for old, variant, root_hash, file in source_deltas.values()
            if old in needed_from
        ]
        payloads = {
            flavor_files.variant.name: published_payload(
                repository, edit.state, source, version, offer, flavor_files
            )
            for flavor_files in offer.all_files
        }
        generated = add_deltas(
            repository,
            edit,
            transaction,
            destination,
            promoted,
            payloads,
            delta_generator,
            ready=source_deltas.keys(),
        )
        _add_release_role(
            edit, destination, promoted, blobs, [*reused, *generated], approved.record, notes
        )
        carry_over(repository.store, edit, transaction, version, (source, destination))
        repository.publish(edit, repository.prune(edit, [destination], now))
    return approved


def _deltas_among(files: Mapping[str, TargetFile]) -> dict[tuple[Version, str], _Delta]:
    """Return the deltas among a release's files, by their old version and their variant."""
    deltas: dict[tuple[Version, str], _Delta] = {}
    for path, file in files.items():
        if origin := parse_delta(path, file.custom):
            old, root_hash = origin
            variant = delta_flavor(path) or LEAN
            deltas[old, variant] = _Delta(old, variant, root_hash, file)
    return deltas


def _admit(
    repository: Repository,
    edit: Edit,
    request: AddRelease,
    now: datetime.datetime,
    examine: Examine | None,
    describe: Describe | None,
) -> tuple[ApprovedChange, ChannelNotes | None]:
    """Examine a release, ask the channel's rules, and write the channel's notes."""
    if examine is None and repository.keys.keyring.gates(request.channel):
        raise RefusedError(
            f"{request.channel} takes only qualified releases",
            "publish it through the channel's gate",
        )
    facts = examine(edit.state) if examine else ReleaseFacts()
    # `change` replaces roles in `edit.state`, and `describe` needs them as they were.
    before = replace(edit.state, roles=dict(edit.state.roles))
    approved = repository.change(edit, replace(request, facts=facts), now)
    return approved, describe(before, approved) if describe else None


def _add_release_role(
    edit: Edit,
    channel: str,
    offer: Offer,
    blobs: Sequence[Blob],
    deltas: Sequence[TargetFile],
    record: Record | None,
    notes: ChannelNotes | None,
) -> None:
    """Set the role that lists a release's files and deltas.

    It also publishes `record`, which says how the release met the gate, and the channel's `notes`.
    """
    name = release_role(channel, offer.version)
    files = release_targets(channel, offer.version, blobs)
    files.targets |= {file.path: file for file in deltas}
    if record is not None:
        files.unrecognized_fields[QUALIFICATION] = record.as_json()
    if notes is not None:
        files.unrecognized_fields[NOTES] = [notes.as_json()]
    edit.set(name, files)
