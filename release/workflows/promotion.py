"""Promote a release: publish the files that one channel has in another, without changing a byte.

1. Check that the keys are fit to sign for the destination.
2. Check the release against the destination's rules. These get the release's test results, and the
   fixes that the destination's machines have and the release lacks. A dry run ends here.
3. Run the destination's checks that have no result, and the release checks that the cut skipped.
4. Write the destination's release notes, and publish, in one transaction.

A *line* is a brand's own channel. A machine that is installed from a release which was cut for a
line takes its updates from that line. So such a release cannot go to any other channel.
"""

import datetime
import tempfile
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from pathlib import Path

from release.assurance.qualification.gate import gather_facts
from release.errors import NotQualifiedError
from release.manifest import LINE, Manifest, Policy
from release.repository import (
    DeltaGenerator,
    RefusedError,
    Repository,
    State,
    Store,
    releases,
    withdrawn,
)
from release.repository.channel_notes import ChannelNotes
from release.repository.release_files import published_file
from release.repository.releases import Examine, check_promotion
from release.repository.resign import require_trusted_signature
from release.rules.checks import NO_WAIVER, Waiver, standing_failures
from release.rules.decide import ApprovedChange
from release.rules.record import Record
from release.rules.requests import AddRelease, ReleaseFacts
from release.workflows.comparison.changes import channel_notes
from release.workflows.comparison.guard import Guard
from release.workflows.cut.checks import (
    DEFERRABLE,
    KEYS,
    BootTest,
    Check,
    ReleaseFiles,
    errors_in_any_flavor,
)
from release.workflows.cut.cut import refuse_committed_key
from release.workflows.hotfix.contents import manifest_of
from services.lib.release.version import Version
from services.lib.trust.layout import CHANNELS, TEST_KEY_CHANNEL, Blob, Offer
from tools.brand import Brand


@dataclass(frozen=True, slots=True, kw_only=True)
class Promotion:
    """The move of a release from one channel into another.

    Attributes:
        guard: compares the release with the destination's releases, to find the fixes that their
            machines would lose. It works in a checkout of `brand`.
        waiver: the user's exceptions to the rules.
        policy: the rollout percentage and the update barrier that the user asks for.
    """

    version: Version
    source: str
    destination: str
    brand: Brand
    guard: Guard
    waiver: Waiver = NO_WAIVER
    policy: Policy = field(default_factory=Policy)


@dataclass(frozen=True, slots=True, kw_only=True)
class PromotionEffects:
    """Callbacks for the side effects of a promotion, as in `cut.SideEffects`."""

    boot_test: BootTest
    log: Callable[[str], None]
    clock: Callable[[], datetime.datetime]
    qualify: Callable[[], None] = lambda: None
    progress: Callable[[int], None] = lambda _: None
    on_total: Callable[[int], None] = lambda _: None
    delta_generator: DeltaGenerator | None = None


@dataclass(frozen=True, slots=True)
class Promoted:
    """The release, the size of its files in bytes, and the change that the rules approved."""

    manifest: Manifest
    size: int
    change: ApprovedChange


@dataclass(frozen=True, kw_only=True)
class _PublishedFiles(ReleaseFiles):
    """A published release. Each file is verified when a check asks for it."""

    store: Store = field(repr=False)
    channel: str

    def path(self, kind: str) -> Path:
        artifact = self.artifact(kind)
        blob = Blob(artifact.name, artifact.sha256, artifact.size)
        return published_file(self.store, self.channel, self.manifest.version, blob)


def promote(repository: Repository, promotion: Promotion, effects: PromotionEffects) -> Promoted:
    """Publish a release in another channel. In a dry run, only ask the rules.

    The repository is not locked while checks run, so the transaction asks the rules again.

    Raises:
        RefusedError: the rules refuse the release, or a check failed.
        ReleaseError: the promotion failed for another reason. Nothing was published.
    """
    version = promotion.version
    source = promotion.source
    destination = promotion.destination
    guard = promotion.guard
    # Outside alpha, refuse a private Secure Boot key that is committed to git. A brand that
    # declares its key to be a test key is left to the check `keys`.
    if destination != TEST_KEY_CHANNEL and not promotion.brand.keys.test:
        refuse_committed_key(promotion.brand, guard.checkout.built)
    state, offer = _find(repository, promotion, effects.clock())
    manifest = manifest_of(repository.store, source, offer)
    _require_own_line(manifest, destination)
    require_trusted_signature(repository, state, source, version)
    examine = examiner(repository, version, source, destination, guard)
    facts = examine(state)
    request = AddRelease(destination, offer, promotion.policy, source, facts, promotion.waiver)
    if not repository.dry_run and _lacks_only_checks(repository, state, request, effects.clock()):
        effects.qualify()
        facts = examine(state)
    change = repository.preview(state, replace(request, facts=facts), effects.clock())
    for reason in facts.ignored:
        effects.log(f"not counted: {reason}")
    size = sum(artifact.size for artifact in manifest.artifacts)
    if repository.dry_run:
        return Promoted(manifest, size, change)
    _run_skipped_checks(repository.store, state, promotion, manifest, change.record, effects)

    def describe(current: State, approved: ApprovedChange) -> ChannelNotes:
        new = guard.published(current, source, offer)
        return channel_notes(guard, promotion.brand, new, current, approved)

    effects.on_total(size)
    change = releases.promote(
        repository,
        version,
        source,
        destination,
        effects.clock(),
        rollout=promotion.policy.rollout,
        barrier=promotion.policy.barrier,
        progress=effects.progress,
        delta_generator=effects.delta_generator,
        examine=examine,
        describe=describe,
        waiver=promotion.waiver,
    )
    return Promoted(manifest, size, change)


def _lacks_only_checks(
    repository: Repository, state: State, request: AddRelease, now: datetime.datetime
) -> bool:
    """Return whether the destination has a gate that the release meets if its checks pass.

    A failed check, or another unmet requirement of the gate, gives False, and the caller's own
    preview reports it. Any other refusal raises RefusedError here. So no check runs in vain.
    """
    if standing_failures(request.facts.results or {}):
        return False
    # With `results=None`, the rules count each check that this checkout can run as passed.
    unchecked = replace(request, facts=replace(request.facts, results=None))
    try:
        return repository.preview(state, unchecked, now).record is not None
    except NotQualifiedError:
        return False


def find_source(repository: Repository, version: Version, destination: str) -> str:
    """Return the most stable other channel that has a release. Raises RefusedError."""
    state = repository.state()
    names = [name for name in state.channel_names() if name != destination] if state else []
    # The order is stable, beta, alpha, and then the brand's own channels.
    built_in = [name for name in reversed(CHANNELS) if name in names]
    own = [name for name in names if name not in CHANNELS]
    for name in (*built_in, *own):
        channel = state.channel(name) if state else None
        if channel and channel.offer(version):
            return name
    if gone := withdrawn.channels_of(state, version):
        raise RefusedError(f"{version} was withdrawn from {gone[0]}", "cut a new release")
    raise RefusedError(
        f"no channel other than {destination} has {version}",
        "list the releases",
        command="./strake channels",
    )


def skipped_checks(state: State, promotion: Promotion) -> tuple[Check[ReleaseFiles], ...]:
    """Return the checks that the destination requires and that the cut may have skipped.

    A check is returned if the release has ever been in a channel that is exempt from it. For
    example, a release goes from alpha to beta to stable. `boot` is returned for the move to stable
    too, because the release may have entered beta without any check.
    """
    # The channel for which the release was cut, and each channel that has or has had it.
    origins = {promotion.version.channel}
    for name in state.channel_names():
        channel = state.channel(name)
        withdrawn = [gone.version for gone in channel.withdrawn] if channel else []
        if channel and (channel.offer(promotion.version) or promotion.version in withdrawn):
            origins.add(name)
    return tuple(
        check
        for check in DEFERRABLE
        if promotion.destination not in check.exempt and not origins.isdisjoint(check.exempt)
    )


def examiner(
    repository: Repository, version: Version, source: str, destination: str, guard: Guard
) -> Examine:
    """Return the function that finds out what `destination` needs to know about a release."""

    def examine(state: State) -> ReleaseFacts:
        channel = state.channel(source)
        if channel is None or (offer := channel.offer(version)) is None:
            return ReleaseFacts()  # The rules refuse it.
        facts = gather_facts(repository, manifest_of(repository.store, source, offer))
        new = guard.published(state, source, offer)
        return replace(facts, losses=guard.losses(state, destination, new))

    return examine


def _find(
    repository: Repository, promotion: Promotion, now: datetime.datetime
) -> tuple[State, Offer]:
    """Return the repository's state and the release's entry in the source channel.

    A dry run only looks the release up. A real promotion also checks that the keys for the
    destination can be opened, and that the destination does not have the release yet.
    """
    version = promotion.version
    source = promotion.source
    if repository.dry_run and (state := repository.state()):
        return state, repository.published(state, now).channel(source).require(version)
    return check_promotion(repository, version, source, promotion.destination, now)


def _require_own_line(manifest: Manifest, destination: str) -> None:
    line = str(manifest.fields.get(LINE, ""))
    if line not in ("", destination):
        raise RefusedError(
            f"{manifest.version} was cut for {line}, so machines installed from {destination} "
            f"would follow {line}",
            f"cut a hotfix of {destination} instead",
        )


def _run_skipped_checks(
    store: Store,
    state: State,
    promotion: Promotion,
    manifest: Manifest,
    record: Record | None,
    effects: PromotionEffects,
) -> None:
    """Run the checks that the cut skipped, and raise RefusedError if one fails.

    `record` has the findings of the destination's gate, which is the tests that the channel
    requires. A check that has a finding there has a signed result or a waiver, and is not run. The
    exception is `keys`, which refuses publicly known test keys: it cannot be waived.
    """
    findings = record.findings if record else ()
    settled = {finding.name for finding in findings} - {KEYS.name}
    with tempfile.TemporaryDirectory(prefix="promote-") as scratch:
        files = _PublishedFiles(
            directory=Path(scratch, "files"),
            manifest=manifest,
            boot_test=effects.boot_test,
            store=store,
            channel=promotion.source,
        )
        for check in skipped_checks(state, promotion):
            if check.name in settled:
                continue
            effects.log(f"check {check.name}: {check.description}")
            errors = errors_in_any_flavor(check, files)
            if lines := "".join(f"\n  {check.name}: {error}" for error in errors):
                raise RefusedError(
                    f"{promotion.version} fails a release check of {promotion.destination}:{lines}",
                    "nothing was published; fix the cause and cut a new release",
                )
