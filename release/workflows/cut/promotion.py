"""What precedes a promotion: the channel's rules, and the release checks that the cut skipped."""

from __future__ import annotations

import datetime
import tempfile
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from pathlib import Path

from release.assurance.qualification.gate import gather_facts
from release.manifest import LINE, Manifest, Policy
from release.repository import RefusedError, Repository, State, Store
from release.repository.publish import Examine, check_promotion, published_file
from release.repository.resign import require_trusted_signature
from release.rules.record import Record
from release.rules.requests import NO_OVERRIDES, AddRelease, Overrides, ReleaseFacts
from release.workflows.cut.checks import (
    DEFERRABLE,
    KEYS,
    BootTest,
    Check,
    ReleaseFiles,
    errors_in_any_flavor,
)
from release.workflows.hotfix.contents import manifest_of
from release.workflows.hotfix.guard import Guard
from services.lib.release.version import Version
from services.lib.trust.layout import Blob


@dataclass(frozen=True, slots=True)
class Promotion:
    """The move of a release from one channel into another."""

    version: Version
    source: str
    destination: str
    overrides: Overrides = NO_OVERRIDES
    policy: Policy = field(default_factory=Policy)


@dataclass(frozen=True, kw_only=True)
class _PublishedFiles(ReleaseFiles):
    """A published release. Each file is verified when a check asks for it."""

    store: Store = field(repr=False)
    channel: str

    def path(self, kind: str) -> Path:
        artifact = self.artifact(kind)
        blob = Blob(artifact.name, artifact.sha256, artifact.size)
        return published_file(self.store, self.channel, self.manifest.version, blob)


def skipped_checks(state: State, promotion: Promotion) -> tuple[Check[ReleaseFiles], ...]:
    """Return the checks that the destination requires and that the cut may have skipped.

    The source channel proves nothing, because older tools promoted without any check.
    """
    origins = {promotion.version.channel}
    for name in state.channel_names():
        channel = state.channel(name)
        withdrawn = [each.version for each in channel.withdrawn] if channel else []
        if channel and (channel.offer(promotion.version) or promotion.version in withdrawn):
            origins.add(name)
    return tuple(
        check
        for check in DEFERRABLE
        if promotion.destination not in check.exempt and not origins.isdisjoint(check.exempt)
    )


def examiner(
    repository: Repository, version: Version, source: str, destination: str, guard: Guard | None
) -> Examine:
    """Return the function that finds out what `destination` needs to know about a release."""

    def examine(state: State) -> ReleaseFacts:
        channel = state.channel(source)
        if channel is None or (offer := channel.offer(version)) is None:
            return ReleaseFacts()  # The rules refuse it.
        facts = gather_facts(repository, manifest_of(repository.store, source, offer))
        if guard is None:
            return facts
        new = guard.published(state, source, offer)
        return replace(facts, losses=guard.losses(state, destination, new))

    return examine


def approve(
    repository: Repository,
    promotion: Promotion,
    now: datetime.datetime,
    boot_test: BootTest,
    log: Callable[[str], None],
    guard: Guard | None = None,
) -> Manifest:
    """Ask the rules, and then run the skipped checks on the published files, except in a dry run.

    A signed result or a waiver settles a check, except for `keys`, which nothing overrides. The
    repository is not locked meanwhile, so `promote` asks the rules again.

    Raises:
        RefusedError: the rules refuse the release, or a check failed.
        RepositoryError, KeysError: the promotion would fail for another reason.
    """
    version, source, store = promotion.version, promotion.source, repository.store
    destination = promotion.destination
    if repository.dry_run and (state := repository.state()):
        offer = repository.published(state, now).channel(source).require(version)
    else:
        state, offer = check_promotion(repository, version, source, destination, now)
    manifest = manifest_of(store, source, offer)
    if (line := str(manifest.fields.get(LINE, ""))) not in ("", destination):
        raise RefusedError(
            f"{version} was cut for {line}, so machines installed from {destination} would "
            f"follow {line}",
            f"cut a hotfix of {destination} instead",
        )
    require_trusted_signature(repository, state, source, version)
    facts = examiner(repository, version, source, destination, guard)(state)
    request = AddRelease(destination, offer, promotion.policy, source, facts, promotion.overrides)
    record = repository.preview(state, request, now).record or Record(())
    for reason in facts.ignored:
        log(f"not counted: {reason}")
    if repository.dry_run:
        return manifest
    settled = {finding.name for finding in record.findings} - {KEYS.name}
    with tempfile.TemporaryDirectory(prefix="promote-") as scratch:
        files = _PublishedFiles(
            directory=Path(scratch, "files"),
            manifest=manifest,
            boot_test=boot_test,
            store=store,
            channel=source,
        )
        for check in skipped_checks(state, promotion):
            if check.name in settled:
                continue
            log(f"check {check.name}: {check.description}")
            errors = errors_in_any_flavor(check, files)
            if lines := "".join(f"\n  {check.name}: {error}" for error in errors):
                raise RefusedError(
                    f"{version} fails a release check of {promotion.destination}:{lines}",
                    "nothing was published; fix the cause and cut a new release",
                )
    return manifest
