"""What precedes a promotion: the guard, the gate, and the release checks that the cut skipped."""

from __future__ import annotations

import datetime
import tempfile
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from release.assurance.qualification.gate import Gate
from release.assurance.qualification.record import Record
from release.repository import RefusedError, Repository, State, Store
from release.repository.publish import Admit, check_promotion, published_file
from release.workflows.cut import architectures
from release.workflows.cut.checks import (
    DEFERRABLE,
    KEYS,
    BootTest,
    Check,
    ReleaseFiles,
    errors_in_any_flavor,
)
from release.workflows.hotfix.contents import LINE, manifest_of
from release.workflows.hotfix.guard import Guard
from services.lib.release.version import Version
from services.lib.trust.layout import Blob


@dataclass(frozen=True, slots=True)
class Promotion:
    """The move of a release from one channel into another."""

    version: Version
    source: str
    destination: str
    dropped_architectures: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Approval:
    """What lets a promotion go ahead. `record` is None for a channel without a gate."""

    record: Record | None = None
    admit: Admit | None = None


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


def approve(
    repository: Repository,
    promotion: Promotion,
    gate: Gate | None,
    now: datetime.datetime,
    boot_test: BootTest,
    log: Callable[[str], None],
    guard: Guard | None = None,
) -> Approval:
    """Ask the guard and the gate, and then run the skipped checks on the published files.

    A signed result or a waiver settles a check, except for `keys`, which nothing overrides. The
    repository is not locked meanwhile, so `Approval.admit` asks both again.

    Raises:
        RefusedError: the release takes a fix away or is not qualified, or a check failed.
        RepositoryError, KeysError: the promotion would fail for another reason.
    """
    version, source, store = promotion.version, promotion.source, repository.store
    state, offer = check_promotion(repository, version, source, promotion.destination, now)
    has, dropped = offer.architecture_names, promotion.dropped_architectures
    architectures.require_kept(state, promotion.destination, version, has, dropped)
    manifest, destination = manifest_of(store, source, offer), promotion.destination
    if (line := str(manifest.fields.get(LINE, ""))) not in ("", destination):
        raise RefusedError(
            f"{version} was cut for {line}, so machines installed from {destination} would "
            f"follow {line}",
            f"cut a hotfix of {destination} instead",
        )
    if guard:
        guard.check(state, destination, guard.published(state, source, offer))
    record, admit, settled = None, None, set()
    if gate:
        record, admit = gate.require(state, manifest, now), gate.admission(manifest, now)
        for reason in gate.ignored(manifest):
            log(f"not counted: {reason}")
        settled = {each.name for each in gate.requirements} - {KEYS.name}
    if guard and (gate or not repository.keys.keyring.gates(destination)):
        admit = guard.before(admit, destination, guard.published(state, source, offer))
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
    return Approval(record, admit)
