"""Repository operations: add, promote, roll out, withdraw and refresh.

Each operation is one atomic transaction, in which `release.rules.decide` approves the change.
"""

from __future__ import annotations

import datetime
import functools
import inspect
import random
import tempfile
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import ParamSpec, TypeVar

from tuf.api.metadata import TargetFile

from release.errors import ManifestError
from release.manifest import Kind, Manifest, Policy, Release, load_manifest
from release.repository import retention, settings
from release.repository.bucket.contents import Progress, is_intact, local_file, sha256_of
from release.repository.bucket_transaction import timestamp_version
from release.repository.deltas import DeltaGenerator, Payload, delta_sources, generate_deltas
from release.repository.documents import (
    delta_target,
    file_target,
    location,
    release_targets,
)
from release.repository.edit import Edit
from release.repository.errors import (
    ConflictError,
    DamagedError,
    RefusedError,
)
from release.repository.lineage import require_current
from release.repository.old_collectors import stop_old_collectors
from release.repository.publisher import PublishingCheckout
from release.repository.state import State, load_state
from release.repository.store import Store
from release.repository.supplements import Change, File, carry_over
from release.repository.transaction import TIMESTAMP, Copy, Transaction
from release.rules.admission import require_unpublished
from release.rules.decide import ApprovedChange, decide, tightened_gates
from release.rules.gates import GateRules
from release.rules.model import ChannelState, PublishedState
from release.rules.record import QUALIFICATION, Record
from release.rules.requests import (
    NO_OVERRIDES,
    AddRelease,
    ChangeRequest,
    ChangeRules,
    Overrides,
    Proposal,
    PruneReleases,
    ReleaseFacts,
    RenewChannels,
    SetRollout,
    WithdrawRelease,
)
from release.signing.keys import KeyDirectory, KeysError, is_test_key
from services.lib.errors import StrakeError
from services.lib.release.flavors import DEFAULT
from services.lib.release.version import Version
from services.lib.runtime.retry import Backoff
from services.lib.trust.errors import ClockError
from services.lib.trust.file_names import MANIFEST, is_file_name
from services.lib.trust.layout import (
    Blob,
    Channel,
    FlavorFiles,
    Offer,
    delta_flavor,
    labelled_keys,
    parse_delta,
    release_role,
    target_path,
)

Examine = Callable[[State], ReleaseFacts]
"""Finds out what is known about a release. It is called inside the transaction."""

_ATTEMPTS = 6
_BACKOFF = Backoff(0.5, 4.0)
_Arguments = ParamSpec("_Arguments")
_Result = TypeVar("_Result")


class Repository:
    """A repository, in a directory or a bucket, together with its signing keys.

    Args:
        on_publish: is called with the new state after each change. A directory is still locked.
        publisher: the checkout. Without one, the published rules apply alone.
        dry_run: the caller only previews changes, so no private key is opened.

    Attributes:
        written: the files that this object has published, or None if it has published nothing.
        pruned: what retention has removed in these changes.
        approved: what the rules said about the last operation.
        notes: what the user should know about the published changes.
    """

    def __init__(
        self,
        directory: Path,
        keys: KeyDirectory,
        on_publish: Callable[[State], None] = lambda _: None,
        publisher: PublishingCheckout | None = None,
        dry_run: bool = False,
    ) -> None:
        self.store = Store(directory)
        self.keys = keys
        self.publisher = publisher or PublishingCheckout()
        self.dry_run = dry_run
        self.approved: ApprovedChange | None = None
        self.notes: list[str] = []
        self._pending_notes: list[str] = []
        self.written: set[Path] | None = None
        self.pruned: list[retention.Pruning] = []
        self._on_publish = on_publish

    def state(self) -> State | None:
        """Return the verified metadata, or None if nothing is published. Raises DamagedError."""
        return load_state(self.store, [root.signed for root in self.keys.complete_roots()])

    def edit(
        self,
        transaction: Transaction,
        now: datetime.datetime,
        *,
        trust_clock: bool = False,
        is_emergency: bool = False,
    ) -> Edit:
        """Start a change. Raises RefusedError in an old copy, and see `Edit`."""
        sightings = list(self.publisher.sightings())  # Read first, since others may publish.
        edit = Edit(
            self.store,
            self.keys,
            transaction,
            now,
            trust_clock=trust_clock,
            is_emergency=is_emergency,
        )
        require_current(self.store, edit.state, sightings)
        self._pending_notes = []
        return edit

    def published(self, state: State | None, now: datetime.datetime) -> PublishedState:
        """Return the channels with their rules, including those that only the keyring has yet."""
        empty = {name: ChannelState(Channel(name, now)) for name in self.keys.keyring.channels}
        found = state.for_rules(now) if state else PublishedState({})
        return replace(found, channels={**empty, **found.channels})

    def preview(
        self, state: State | None, request: ChangeRequest, now: datetime.datetime
    ) -> ApprovedChange:
        """Ask the rules, and change nothing. Raises ReleaseError."""
        if state:
            require_current(self.store, state, self.publisher.sightings())
        published = self.published(state, now)
        self.approved = self._decide(published, request, now)
        return self.approved

    def change(self, edit: Edit, request: ChangeRequest, now: datetime.datetime) -> ApprovedChange:
        """Ask the rules, and put their answer into an edit. Raises ReleaseError."""
        approved = self._decide(edit.published, request, now)
        edit.apply(approved)
        self._pending_notes += approved.notes
        return approved

    def can_sign(self, role: str) -> bool:
        """Return whether the keys of a role are available."""
        try:
            self.keys.require_threshold(role)
        except KeysError:
            return False
        return True

    def gates(self) -> dict[str, GateRules]:
        """Return the checkout's rules. With test keys, no channel that has a gate is published."""
        root = self.keys.complete_roots()[-1].signed
        if any(map(is_test_key, labelled_keys(root).values())):
            return {}
        return dict(self.publisher.gates())

    def _decide(
        self, published: PublishedState, request: ChangeRequest, now: datetime.datetime
    ) -> ApprovedChange:
        proposal = self._proposal(published, request)
        return decide(published, proposal, request, now, self.publisher.facts)

    def _proposal(self, published: PublishedState, request: ChangeRequest) -> Proposal:
        is_pause = isinstance(request, SetRollout) and request.policy.rollout == 0
        if is_pause or isinstance(request, WithdrawRelease):
            return Proposal()  # An emergency depends on neither git nor other channels' keys.
        try:
            gates = self.gates()
        except StrakeError as error:
            if isinstance(request, AddRelease | SetRollout | ChangeRules):
                raise
            self._pending_notes.append(f"warning: this checkout's rules are invalid: {error}")
            return Proposal()  # The timestamp must not expire over a typing slip.
        tightened = tightened_gates(published, gates)
        if not (tightened or isinstance(request, ChangeRules)):
            return Proposal(gates)
        if obstacle := self.publisher.obstacle():
            return Proposal(gates, obstacle)
        unsignable = (name for name in tightened if not (self.dry_run or self.can_sign(name)))
        return Proposal(gates, unsignable=frozenset(unsignable))

    def publish(self, edit: Edit, prunings: Sequence[retention.Pruning] = ()) -> tuple[str, ...]:
        """Publish an edit and return the names of the signed roles. Raises ThresholdError."""
        for each in prunings:
            retention.apply(edit, each)
        stop_old_collectors(self.store, edit.state)
        signed = edit.publish()
        self.written = (self.written or set()) | edit.transaction.written
        self.pruned += prunings
        self.notes += self._pending_notes
        self._on_publish(edit.state)
        if self.store.is_bucket:
            with suppress(StrakeError):  # The change is published, whatever happens now.
                self._catch_up(edit.state)
        return signed

    def _catch_up(self, shown: State) -> None:
        """Repeat `on_publish` if it may have overwritten the pages of a later publisher."""
        for _ in range(_ATTEMPTS):
            if (
                timestamp_version(self.store.read(TIMESTAMP) or b"")
                == shown.timestamp.signed.version
            ):
                return
            shown = self.state() or shown
            self._on_publish(shown)

    def to_prune(
        self, state: State, now: datetime.datetime, keep: int | None = None
    ) -> list[retention.Pruning]:
        """Return what retention removes from a state. `keep` overrides the setting."""
        keep = keep or settings.load(self.store).keep_releases
        if not keep:
            return []
        request = PruneReleases(keep, state.channel_names())
        published = self.published(state, now)
        approved = self._decide(published, request, now)
        return retention.plan(state, approved.state)


def retried(operation: Callable[_Arguments, _Result]) -> Callable[_Arguments, _Result]:
    """Repeat an operation, with a later `now`, if another publisher has changed the bucket.

    That publisher's time can also be ahead of `now`, because it signed later or on another host.
    """
    signature = inspect.signature(operation)

    @functools.wraps(operation)
    def wrapper(*args: _Arguments.args, **options: _Arguments.kwargs) -> _Result:
        call, started = signature.bind(*args, **options), time.monotonic()
        now = call.arguments["now"]
        for delay in _BACKOFF.delays(_ATTEMPTS - 1):
            try:
                return operation(*call.args, **call.kwargs)
            except (ConflictError, ClockError):
                if not call.arguments["repository"].store.is_bucket:
                    raise
            time.sleep(delay * random.uniform(0.5, 1.5))
            call.arguments["now"] = now + datetime.timedelta(seconds=time.monotonic() - started)
        return operation(*call.args, **call.kwargs)

    return wrapper


@retried
def add(
    repository: Repository,
    release: Release,
    channel: str,
    policy: Policy,
    now: datetime.datetime,
    progress: Progress = lambda _: None,
    delta_generator: DeltaGenerator | None = None,
    examine: Examine | None = None,
    overrides: Overrides = NO_OVERRIDES,
) -> Offer:
    """Publish a release in a channel. If this fails, nothing is published.

    Args:
        release: the manifest, artifacts and statements to publish.
        progress: receives the number of additional bytes read.
        delta_generator: generates deltas from the channel's latest releases. If None, no deltas are
            published.
        examine: supplies the test results. It is required if the keyring has a policy for the
        channel.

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
    sources = _sources(release, manifest)
    with repository.store.transaction() as transaction:
        edit = repository.edit(transaction, now)
        edit.refuse_test_keys(channel)
        facts = _facts(repository, edit.state, channel, examine)
        request = AddRelease(channel, offer_of(manifest, now), policy, "", facts, overrides)
        approved = repository.approved = repository.change(edit, request, now)
        offer = approved.state.channel(channel).require(manifest.version)
        blobs = [Blob(name, sha256, size) for name, (_, sha256, size) in sources.items()]
        files = release_targets(channel, offer.version, blobs)
        manifest_target = file_target(channel, offer.version, offer.manifest)
        copies = [
            Copy(
                sources[path.rpartition("/")[2]][0],
                location(file),
                *_content(file),
                release.allow_hardlink,
            )
            for path, file in files.targets.items()
        ]
        copies.append(
            Copy(
                release.directory / MANIFEST, location(manifest_target), *_content(manifest_target)
            )
        )
        transaction.copy(copies, progress)
        new = {
            each.variant.name: Payload(
                offer.version, sources[each.slot.name][0], sources[each.uki.name][0]
            )
            for each in offer.all_files
        }
        generated = _add_deltas(repository, edit, transaction, channel, offer, new, delta_generator)
        _add_release_role(edit, channel, offer, blobs, generated, approved.record)
        repository.publish(edit, _prunings(repository, edit, [channel], now))
    return offer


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
            repository.keys.signers(role)
        transaction.undo()
    return edit.state, offer


def published_file(store: Store, channel: str, version: Version, blob: Blob) -> Path:
    """Return a local path of a published file, after comparing it with its signed digest.

    Raises:
        DamagedError: the file is missing or differs.
    """
    return local_file(_verified(store, channel, version, blob, lambda _: None))


def _verified(store: Store, channel: str, version: Version, blob: Blob, progress: Progress) -> Path:
    path = store.targets / location(file_target(channel, version, blob))
    if not is_intact(path, blob.sha256, blob.size, progress):
        raise DamagedError(f"{path} does not match the signed metadata of {channel}", "restore it")
    return path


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
    progress: Progress = lambda _: None,
    delta_generator: DeltaGenerator | None = None,
    examine: Examine | None = None,
    overrides: Overrides = NO_OVERRIDES,
) -> Offer:
    """Publish a release from one channel in another channel, after verifying all its files.

    `rollout` (a percentage) and `barrier` default to what the rules choose. The
    deltas that machines on the destination channel need are published too. Existing deltas are
    reused. Its advisories and other supplements are copied.

    Raises:
        RepositoryError: the source channel does not contain the version. See also `add`.
    """
    with repository.store.transaction() as transaction:
        edit = repository.edit(transaction, now)
        offer = _promotable(edit, version, source, destination)
        facts = _facts(repository, edit.state, destination, examine)
        request = AddRelease(destination, offer, Policy(barrier, rollout), source, facts, overrides)
        approved = repository.approved = repository.change(edit, request, now)
        promoted = approved.state.channel(destination).require(version)
        listed = edit.state.roles[release_role(source, version)].signed.targets
        ready = {
            (origin[0], delta_flavor(path) or DEFAULT): (origin[1], file)
            for path, file in listed.items()
            if (origin := parse_delta(path, file.custom))
        }
        needed = delta_sources(edit.state.channel(destination), version, promoted.barrier)
        unneeded = {file.path for (old, _), (_, file) in ready.items() if old not in needed}
        files = [file for path, file in listed.items() if path not in unneeded]
        blobs = [Blob(file.path.rpartition("/")[2], *_content(file)) for file in files]
        for blob in (*blobs, offer.manifest):
            _verified(repository.store, source, version, blob, progress)
            old = location(file_target(source, version, blob))
            transaction.link(old, location(file_target(destination, version, blob)))
        reused = [
            delta_target(destination, version, old, root_hash, _content(file), flavor)
            for (old, flavor), (root_hash, file) in ready.items()
            if old in needed
        ]
        new = {
            each.variant.name: _payload(repository, edit.state, source, version, offer, each)
            for each in offer.all_files
        }
        generated = _add_deltas(
            repository, edit, transaction, destination, promoted, new, delta_generator, ready.keys()
        )
        _add_release_role(
            edit, destination, promoted, blobs, [*reused, *generated], approved.record
        )
        carry_over(repository.store, edit, transaction, version, (source, destination))
        repository.publish(edit, _prunings(repository, edit, [destination], now))
    return promoted


@retried
def submit(
    repository: Repository,
    request: Callable[[State], ChangeRequest],
    now: datetime.datetime,
    *,
    is_emergency: bool = False,
) -> ApprovedChange:
    """Publish a change that moves no files. In a dry run, only decide it. Raises ReleaseError."""
    if repository.dry_run and (state := repository.state()):
        return repository.preview(state, request(state), now)
    with repository.store.transaction() as transaction:
        edit = repository.edit(transaction, now, is_emergency=is_emergency)
        repository.approved = repository.change(edit, request(edit.state), now)
        repository.publish(edit)
    return repository.approved


def roll_out(
    repository: Repository,
    version: Version,
    channel: str,
    now: datetime.datetime,
    rollout: int | None = None,
    barrier: Version | None = None,
    examine: Examine = lambda _: ReleaseFacts(),
    overrides: Overrides = NO_OVERRIDES,
) -> Offer:
    """Change the rollout percentage or the barrier of a release. Its files do not change.

    Raises:
        RepositoryError: the channel does not contain the version, or its rules refuse.
        ManifestError: the barrier is newer than the release.
    """

    def request(state: State) -> SetRollout:
        listing = state.channel(channel)
        offer = listing.offer(version) if listing else None
        is_lower = offer is not None and rollout is not None and rollout < offer.rollout
        facts = ReleaseFacts() if rollout == 0 or is_lower else examine(state)
        return SetRollout(channel, version, Policy(barrier, rollout), facts, overrides)

    approved = submit(repository, request, now, is_emergency=rollout == 0)
    return approved.state.channel(channel).require(version)


def withdraw(
    repository: Repository,
    version: Version,
    why: str,
    now: datetime.datetime,
    channels: Collection[str] = (),
    allow_stranding: bool = False,
) -> tuple[str, ...]:
    """Withdraw a release from the given channels, or from all. Return those that contained it.

    Machines are no longer offered the release. Machines that already run it keep it until the next
    release. The files stay in place, so that downloads in progress can finish.

    Raises:
        RepositoryError: none of the channels contains the version, or the reason is empty.
    """
    request = WithdrawRelease(version, why, tuple(channels), allow_stranding)
    return submit(repository, lambda _: request, now, is_emergency=True).channels


@retried
def add_supplements(
    repository: Repository, channel: str, kind: str, files: Collection[File], now: datetime.datetime
) -> None:
    """Add files to one of a channel's supplements, or replace those with the same names.

    Raises:
        StrakeError: the channel does not exist, or its keys are not available.
    """
    with repository.store.transaction() as transaction:
        edit = repository.edit(transaction, now)
        edit.refuse_test_keys(channel)
        change = Change(repository.store, edit, transaction, channel, kind)
        for file in files:
            change.put(file)
        change.finish()
        repository.publish(edit)


@retried
def refresh(
    repository: Repository, now: datetime.datetime, *, trust_clock: bool = False
) -> tuple[str, ...]:
    """Re-sign the timestamp and any metadata that expires soon. Return the signed roles.

    This also publishes new root and targets metadata from the ceremony, and creates the repository
    if it does not exist. A channel whose keys are not available is skipped, even if it has expired,
    because the other channels need the timestamp. The retention setting is applied to the channels
    whose keys are available. `trust_clock` replaces what a publisher has signed with a clock that
    was ahead.

    Raises:
        KeysError: the keys of the snapshot or the timestamp are not available.
    """
    with repository.store.transaction() as transaction:
        edit = repository.edit(transaction, now, trust_clock=trust_clock)
        names = edit.state.channel_names()
        due = tuple(
            name for name in names if edit.needs_renewal(name) and repository.can_sign(name)
        )
        for name in due:
            edit.renew(name)
        repository.change(edit, RenewChannels(due), now)
        prunable = {pruning.channel for pruning in repository.to_prune(edit.state, now)}
        usable = [name for name in names if name in prunable and repository.can_sign(name)]
        return repository.publish(edit, _prunings(repository, edit, usable, now))


def _prunings(
    repository: Repository, edit: Edit, channels: Sequence[str], now: datetime.datetime
) -> list[retention.Pruning]:
    if not (channels and (keep := settings.load(repository.store).keep_releases)):
        return []
    approved = repository.change(edit, PruneReleases(keep, tuple(channels)), now)
    planned = retention.plan(edit.state, approved.state)
    return [pruning for pruning in planned if pruning.channel in channels]


def _sources(release: Release, manifest: Manifest) -> dict[str, tuple[Path, str, int]]:
    """Map the name of each release file except the manifest to its path, SHA-256 and size."""
    found = {}
    for artifact in manifest.artifacts:
        path = release.directory / artifact.name
        if not path.is_file():
            raise ManifestError(f"{path} is missing", "the manifest lists it")
        found[artifact.name] = (path, artifact.sha256, artifact.size)
    extra = {path.name for path in release.directory.iterdir()} - found.keys() - {MANIFEST}
    if release.statements and release.statements.parent == release.directory:
        extra.discard(release.statements.name)
    if extra:
        raise ManifestError(f"{release.directory / min(extra)} is not in the manifest")
    for path in sorted(release.statements.iterdir()) if release.statements else ():
        if path.name in found or path.name == MANIFEST or not is_file_name(path.name):
            raise ManifestError(f"{path}: a statement cannot have this name")
        found[path.name] = (path, sha256_of(path), path.stat().st_size)
    return found


def offer_of(manifest: Manifest, now: datetime.datetime) -> Offer:
    """Return the offer of a release, before the rules have set its percentage and barrier."""
    all_files = [
        FlavorFiles(
            each.flavor,
            _blob(manifest, each.kind(Kind.SLOT)),
            _blob(manifest, each.kind(Kind.UKI)),
            each.architecture,
        )
        for each in manifest.variants
    ]
    others = [files for files in all_files if files.flavor != DEFAULT]
    return Offer(
        version=manifest.version,
        manifest=Blob(MANIFEST, manifest.digest, len(manifest.encode())),
        slot=all_files[0].slot,
        uki=all_files[0].uki,
        since=now.replace(microsecond=0),
        flavors=tuple(each for each in others if each.variant.is_x86),
        architectures=tuple(each for each in others if not each.variant.is_x86),
    )


def _blob(manifest: Manifest, kind: str) -> Blob:
    artifact = manifest.by_kind(kind)
    return Blob(artifact.name, artifact.sha256, artifact.size)


def _payload(
    repository: Repository,
    state: State,
    channel: str,
    version: Version,
    like: Offer,
    files: FlavorFiles,
) -> Payload:
    """Return the paths of the published root slot and UKI of a release.

    A withdrawn release has no offer any more, but its role still lists its files. The file names
    are therefore derived from `files`, a flavor in the offer `like` of another release.
    """
    listed = state.roles[release_role(channel, version)].signed.targets
    paths = []
    for blob in (files.slot, files.uki):
        name = blob.name.replace(str(like.version), str(version))
        file = listed.get(target_path(channel, version, name))
        paths.append(repository.store.targets / (location(file) if file else name))
    return Payload(version, paths[0], paths[1])


def _add_deltas(
    repository: Repository,
    edit: Edit,
    transaction: Transaction,
    channel: str,
    offer: Offer,
    new: Mapping[str, Payload],
    delta_generator: DeltaGenerator | None,
    ready: Collection[tuple[Version, str]] = (),
) -> list[TargetFile]:
    """Generate the deltas that a channel's machines need, and copy them into `targets/`.

    `new` has the release's files by the name of their variant. The source versions and variants in
    `ready` are skipped. Return the TUF target entries of the new deltas.
    """
    if delta_generator is None:
        return []
    versions = delta_sources(edit.state.channel(channel), offer.version, offer.barrier)
    targets = []
    for files in offer.all_files:
        variant = files.variant.name
        olds = [
            _payload(repository, edit.state, channel, each, offer, files)
            for each in versions
            if (each, variant) not in ready
        ]
        with tempfile.TemporaryDirectory() as scratch:
            for made in generate_deltas(delta_generator, olds, new[variant], Path(scratch)):
                content = made.sha256, made.size
                file = delta_target(
                    channel, offer.version, made.old, made.root_hash, content, variant
                )
                transaction.copy([Copy(made.path, location(file), *content)])
                targets.append(file)
    return targets


def _facts(
    repository: Repository, state: State, channel: str, examine: Examine | None
) -> ReleaseFacts:
    if examine is None and repository.keys.keyring.gates(channel):
        raise RefusedError(
            f"{channel} takes only qualified releases",
            "publish it through the channel's gate",
        )
    return examine(state) if examine else ReleaseFacts()


def _add_release_role(
    edit: Edit,
    channel: str,
    offer: Offer,
    blobs: Sequence[Blob],
    deltas: Sequence[TargetFile],
    record: Record | None,
) -> None:
    name = release_role(channel, offer.version)
    files = release_targets(channel, offer.version, blobs)
    files.targets |= {file.path: file for file in deltas}
    if record is not None:
        files.unrecognized_fields[QUALIFICATION] = record.as_json()
    edit.set(name, files)


def _content(file: TargetFile) -> tuple[str, int]:
    return file.hashes["sha256"], file.length
