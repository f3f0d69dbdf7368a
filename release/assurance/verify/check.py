"""Verify the manifest, signatures, statements and file contents of published releases.

A release that is in two channels is verified and reported twice. What is wrong with its files is
collected as `Problem`s, so that one run reports all of them.
"""

import os
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path

from release.assurance.advisories.names import fixed_path
from release.assurance.qualification.published import Audit, audit
from release.assurance.rebuilds.statement import PREDICATE, claims_rebuild
from release.assurance.rebuilds.store import fetch_statements
from release.assurance.rebuilds.tally import Tally, tally
from release.assurance.verify.deltas import ApplyDelta, check_deltas
from release.assurance.verify.metadata import check_published_metadata
from release.assurance.verify.report import FileReport, Problem, ReleaseReport, Report
from release.assurance.verify.rules import violations_in_session
from release.errors import ManifestError
from release.manifest import Kind, Manifest, belongs_to, parse_manifest
from release.repository.bucket import is_bucket
from release.repository.channel_notes import ChannelNotes, recorded_notes
from release.repository.retention import pruned_names
from release.signing.keys.keyring import QUALIFIERS
from release.signing.sigstore import (
    SUFFIX,
    Statement,
    UnknownSignerError,
    Verifier,
    keys_by_hint,
    parse_bundle,
)
from release.signing.sigstore.bundle import MAX_BUNDLE_BYTES, Envelope
from release.signing.sigstore.trusted import published_signers
from services.lib.errors import StrakeError
from services.lib.files import sha256
from services.lib.release.version import Version
from services.lib.trust import (
    Channel,
    Delta,
    NotFoundError,
    Offer,
    RangeNotSupportedError,
    Session,
    Target,
    TrustError,
)
from services.lib.trust.fetch import open_file
from services.lib.trust.file_names import MANIFEST
from services.lib.trust.layout import (
    ADVISORIES,
    CUSTOM_KEY,
    KEYS,
    SIGNED_AT,
    SUPPLEMENTS,
    VULNERABILITIES,
    custom_fields,
    parse_time,
    release_role,
    target_path,
)

_CHUNK = 1 << 20

OnTotal = Callable[[int], None]
OnBytes = Callable[[int], None]


@dataclass(frozen=True, slots=True)
class Omission:
    """What an export has left out of a channel: releases, kinds of artifacts, architectures."""

    versions: frozenset[Version] = frozenset()
    kinds: frozenset[str] = frozenset()
    architectures: frozenset[str] = frozenset()

    def omits(self, kind: str) -> bool:
        """Return whether the artifacts of a kind are left out."""
        return kind in self.kinds or belongs_to(kind, self.architectures)


@dataclass(frozen=True, slots=True)
class Selection:
    """The releases to verify.

    None selects all channels or all versions. `newest` selects only the newest release of each
    channel. `omitted` says, by channel, what is not expected to be there.
    """

    channels: tuple[str, ...] | None = None
    version: Version | None = None
    newest: bool = False
    omitted: Mapping[str, Omission] = field(default_factory=dict)

    def omission(self, channel: str) -> Omission:
        """Return what was left out of a channel."""
        return self.omitted.get(channel, Omission())


@dataclass(frozen=True, slots=True)
class Rebuilders:
    """The rebuilder policy of a verification.

    Attributes:
        keys: PEM public keys to trust in addition to the rebuilder keys in the metadata.
        threshold: the number of trusted rebuilders that must have reproduced each artifact.
    """

    keys: tuple[bytes, ...] = ()
    threshold: int = 0


DEFAULT_REBUILDERS = Rebuilders()
"""The default policy: trust the rebuilders in the metadata, and require no rebuilds."""


@dataclass(frozen=True, slots=True)
class _Signers:
    """The verifiers for artifact signatures, rebuilder statements and test results."""

    artifacts: Verifier
    rebuilders: Verifier
    qualifiers: Verifier


@dataclass(slots=True)
class _Release:
    """A release during verification. Each check adds what it finds.

    Attributes:
        targets: its files in the TUF metadata, by name.
        deltas: the deltas that lead to it.
        pruned: the files that retention has removed.
        left_out: the files that an export has left out.
        signed: the files whose signature has been verified.
        predicate_types: for each file, the types of the verified in-toto statements about it.
        rebuilds: the name and content of each rebuilder statement.
        tally: which trusted rebuilders have reproduced each artifact.
        audit: its test results.
        notes: the release notes that the channel has signed for it.
    """

    channel: str
    version: Version
    manifest: Manifest
    targets: dict[str, Target]
    deltas: tuple[Delta, ...] = ()
    pruned: frozenset[str] = frozenset()
    left_out: frozenset[str] = frozenset()
    problems: list[Problem] = field(default_factory=list)
    signed: set[str] = field(default_factory=set)
    predicate_types: dict[str, set[str]] = field(default_factory=dict)
    rebuilds: list[tuple[str, bytes]] = field(default_factory=list)
    tally: Tally = field(default_factory=Tally)
    audit: Audit = field(default_factory=Audit)
    notes: tuple[ChannelNotes, ...] = ()

    @property
    def to_read(self) -> Iterator[Target]:
        """The targets whose content must be read and hashed."""
        yield from (
            self.targets[artifact.name]
            for artifact in self.manifest.artifacts
            if artifact.name in self.targets and artifact.name not in self.left_out
        )
        yield from (delta.target for delta in self.deltas)

    def fail(self, name: str, what: str) -> None:
        where = target_path(self.channel, self.version, name)
        self.problems.append(Problem(where, what.removeprefix(f"{where} ")))


def verify(
    session: Session,
    location: str,
    selection: Selection,
    scratch: Path,
    on_total: OnTotal = lambda _: None,
    on_bytes: OnBytes = lambda _: None,
    rebuilders: Rebuilders = DEFAULT_REBUILDERS,
    apply: ApplyDelta | None = None,
) -> Report:
    """Verify the selected releases of a repository.

    Args:
        session: a TUF client session with the repository's trusted metadata.
        location: the repository's URL or directory. Files in a directory are read directly.
        scratch: a directory for temporary files, such as the sigstore trusted root.
        on_total: receives the total number of bytes that will be read.
        on_bytes: receives the number of additional bytes read. It is called from several threads.
        rebuilders: the additional rebuilder keys to trust, and the required number of rebuilds.
        apply: applies a delta to test it. If None, only the digests of deltas are checked.

    Raises:
        TrustError: the metadata cannot be trusted. Nothing else was checked.
        NotFoundError: the channel or version does not exist.
    """
    started = time.monotonic()
    channels = [session.channel(name) for name in selection.channels or session.channel_names()]
    signers = _signers(session, scratch, rebuilders.keys)
    releases = []
    left_out = []
    for channel, offer in _offers(channels, selection):
        omission = selection.omission(channel.name)
        if offer.version in omission.versions:
            left_out.append((channel.name, offer.version))
            continue
        release = _check_signatures(session, channel.name, offer, signers.artifacts, omission)
        _count_rebuilds(session, release, signers, rebuilders.threshold)
        _read_results_and_notes(session, release, offer, signers.qualifiers)
        releases.append(release)
    if selection.version and not releases:
        raise NotFoundError(f"the export has left out {selection.version}", "verify its source")
    # `directory` is None if files cannot be opened directly, and must be read through the session.
    directory = None if "://" in location or session.source.is_export else Path(location)
    work = [(checked, target) for checked in releases for target in checked.to_read]
    supplements = tuple(_supplements(session, channels, releases, selection))
    total = sum(target.size for _, target in work) + sum(target.size for target in supplements)
    on_total(total)
    damaged = tuple(_check_supplements(session, directory, supplements, on_bytes))
    _read_all(session, location, directory, work, on_bytes)
    if apply is not None:
        for checked in releases:
            absent = selection.omission(checked.channel).versions
            for failure in check_deltas(
                session,
                directory,
                scratch,
                apply,
                checked.channel,
                checked.version,
                absent,
                checked.deltas,
            ):
                checked.fail(*failure)
    violations = violations_in_session(
        session, [channel.name for channel in channels], signers.qualifiers
    )
    # A violation that is `accepted` is only reported, and does not fail the verification.
    broken = (
        Problem(violation.channel, f"breaks a rule: {violation}")
        for violation in violations
        if not violation.accepted
    )
    signed_at = session.timestamp.unrecognized_fields.get(SIGNED_AT)
    return Report(
        location=location,
        root=session.root.version,
        signed=parse_time(signed_at) if signed_at else None,
        expires=session.timestamp.expires,
        test_keys=any(session.test_keys_sign(channel.name) for channel in channels),
        metadata=(*check_published_metadata(session), *damaged, *broken),
        channels=tuple(channels),
        releases=tuple(_report(checked) for checked in releases),
        bytes_read=total,
        seconds=time.monotonic() - started,
        supplements=supplements,
        left_out=tuple(left_out),
        violations=tuple(violations),
    )


def _read_results_and_notes(
    session: Session, release: _Release, offer: Offer, qualifiers: Verifier
) -> None:
    release.audit = audit(session, release.channel, offer, qualifiers)
    with suppress(TrustError):  # A role that cannot be read is among the problems already.
        release.notes = recorded_notes(session.role(release_role(release.channel, offer.version)))
    for text in release.audit.problems:
        release.fail(MANIFEST, text)


def _offers(channels: Sequence[Channel], selection: Selection) -> Iterator[tuple[Channel, Offer]]:
    found = False
    for channel in channels:
        for offer in channel.offers[:1] if selection.newest else channel.offers:
            if selection.version in (None, offer.version):
                found = True
                yield channel, offer
    if selection.version and not found:
        names = ", ".join(channel.name for channel in channels)
        raise NotFoundError(f"version {selection.version} is not in {names}")


def _supplements(
    session: Session,
    channels: Sequence[Channel],
    releases: Sequence[_Release],
    selection: Selection,
) -> Iterator[Target]:
    """Yield the supplements to verify.

    The supplements of the selected releases are always verified, and so are those without a
    version, such as a channel's Atom feed. If whole channels are selected, the supplements of all
    other releases are verified too, such as those of withdrawn releases. An export has the
    vulnerability lists of those other releases, but not their advisories.
    """
    everything = selection.version is None and not selection.newest
    for channel in channels:
        versions = {
            None,
            *(str(release.version) for release in releases if release.channel == channel.name),
        }
        for kind in SUPPLEMENTS:
            wants_all = everything and (kind == VULNERABILITIES or not session.source.is_export)
            yield from (
                target
                for target in session.supplement(channel.name, kind).values()
                if custom_fields(target.custom).get("version") in versions or wants_all
            )


def _check_supplements(
    session: Session, directory: Path | None, targets: Sequence[Target], on_bytes: OnBytes
) -> Iterator[Problem]:
    for target in targets:
        try:
            _read_one(session, directory, target, on_bytes)
        except StrakeError as error:
            yield Problem(target.path, error.message.removeprefix(f"{target.path} "))
        else:
            if directory and (copy := _outdated_copy(directory, target)):
                yield Problem(target.path, f"differs from its copy {copy}; a refresh renews that")


def _outdated_copy(directory: Path, target: Target) -> str | None:
    """Return the path of an advisory's unsigned copy if that differs from the signed file.

    Scanners do not use TUF, so each advisory also has a copy at a fixed URL. The copy is written
    after the signed file, so an interrupted publication can leave it outdated.
    """
    channel, kind, name = target.path.split("/", 2)
    copy = fixed_path(channel, name)
    if kind == ADVISORIES and (directory / copy).is_file():
        return copy if sha256(directory / copy) != target.sha256 else None
    return None


def _signers(session: Session, scratch: Path, extra_rebuilders: tuple[bytes, ...]) -> _Signers:
    """Build the verifiers from the keys in the top-level targets and extra rebuilder keys.

    The verifier for rebuilder statements also gets the publisher's artifact keys, because the
    publisher may report that its own rebuild differs. See `_count_rebuilds`.
    """
    artifacts = published_signers(session, scratch)
    rebuilders = list(extra_rebuilders)
    qualifiers = []
    for path in session.targets.targets:
        target = session.find(path)
        if target is None or not path.startswith(f"{KEYS}/"):
            continue
        usage = target.custom.get(CUSTOM_KEY)
        if isinstance(usage, dict) and usage.get("usage") == "rebuilders":
            rebuilders.append(session.read(target))
        elif isinstance(usage, dict) and usage.get("usage") == QUALIFIERS:
            qualifiers.append(session.read(target))
    return _Signers(
        artifacts,
        Verifier({**artifacts.keys, **keys_by_hint(rebuilders)}),
        Verifier(keys_by_hint(qualifiers)),
    )


def _check_signatures(
    session: Session, channel: str, offer: Offer, signers: Verifier, omission: Omission
) -> _Release:
    """Verify the manifest, signatures and statements of a release, but not its artifacts."""
    path = target_path(channel, offer.version, MANIFEST)
    targets = {
        target.path.rpartition("/")[2]: target for target in session.files(channel, offer.version)
    }
    manifest_target = session.find(path)
    if manifest_target is None:
        raise NotFoundError(f"{path} is not listed in the trusted metadata")
    try:
        manifest = parse_manifest(session.read(manifest_target), path)
    except (ManifestError, TrustError) as error:
        release = _Release(channel, offer.version, Manifest(offer.version, ()), targets)
        release.fail(MANIFEST, error.message)
        return release
    deltas = tuple(
        delta
        for delta in session.differences(channel, offer.version)
        if delta.variant.architecture.name not in omission.architectures
    )
    pruned = pruned_names(session.role(release_role(channel, offer.version)))
    left_out = frozenset(
        artifact.name for artifact in manifest.artifacts if omission.omits(artifact.kind)
    )
    release = _Release(channel, offer.version, manifest, targets, deltas, pruned, left_out)
    _compare(release, offer)
    digests = {artifact.name: artifact.sha256 for artifact in manifest.artifacts}
    digests[MANIFEST] = offer.manifest.sha256
    _check_bundles(session, release, digests, signers)
    return release


def _compare(release: _Release, offer: Offer) -> None:
    """Check that the manifest agrees with the TUF metadata of the channel and the release."""
    _compare_with_offer(release, offer)
    _compare_with_targets(release)


def _compare_with_offer(release: _Release, offer: Offer) -> None:
    manifest = release.manifest
    if manifest.version != offer.version:
        release.fail(MANIFEST, f"is the manifest of {manifest.version}")
    # The channel's metadata names the two files that a machine installs, for each variant. The
    # manifest must list exactly the same files.
    offered = [
        (variant_files.variant.kind(kind), blob)
        for variant_files in offer.all_files
        for kind, blob in ((Kind.SLOT, variant_files.slot), (Kind.UKI, variant_files.uki))
    ]
    for name in sorted(set(manifest.architectures) - set(offer.architecture_names)):
        release.fail(
            MANIFEST,
            f"has {name}, which the channel does not offer; withdraw it, or cut a new one",
        )
    for kind, blob in offered:
        in_manifest = [
            (artifact.name, artifact.sha256, artifact.size)
            for artifact in manifest.artifacts
            if artifact.kind == kind
        ]
        if in_manifest != [(blob.name, blob.sha256, blob.size)]:
            release.fail(MANIFEST, f"lists a different {kind} than the channel's metadata")


def _compare_with_targets(release: _Release) -> None:
    for artifact in release.manifest.artifacts:
        target = release.targets.get(artifact.name)
        if target is None:
            if artifact.name not in release.pruned:
                release.fail(artifact.name, "is in the manifest but not in the metadata")
        elif (target.sha256, target.size) != (artifact.sha256, artifact.size):
            release.fail(
                artifact.name, "has a different digest in the manifest than in the metadata"
            )


def _check_bundles(
    session: Session, release: _Release, digests: dict[str, str], signers: Verifier
) -> None:
    """Verify a release's bundles, and that they sign each file in `digests`."""
    # Every file that the manifest does not list must be a bundle.
    for name in sorted(release.targets.keys() - digests.keys()):
        if name.removesuffix(SUFFIX) in release.left_out:
            continue
        if not name.endswith(SUFFIX):
            release.fail(name, "is neither in the manifest nor a signature")
            continue
        try:
            _check_bundle(session, release, name, digests, signers)
        except StrakeError as error:
            release.fail(name, error.message)
    for name in sorted(digests.keys() - release.signed - release.left_out):
        release.fail(name, "is not signed")


def _check_bundle(
    session: Session, release: _Release, name: str, digests: dict[str, str], signers: Verifier
) -> None:
    """Verify one Sigstore bundle, and record in `release` what it signs or states.

    A bundle without an `Envelope` is the signature of the file that it is named after. One with an
    `Envelope` is an in-toto statement. Rebuilders sign with keys of their own, so a statement that
    claims a rebuild may have a signer that `signers` lacks. `_count_rebuilds` verifies it later.
    """
    target = release.targets[name]
    if target.size > MAX_BUNDLE_BYTES:
        raise TrustError(f"{name} exceeds the size limit for a bundle")
    data = session.read(target)
    bundle = parse_bundle(data, name)
    about = name.removesuffix(SUFFIX)
    if not isinstance(bundle.content, Envelope):
        if about not in digests:
            raise TrustError(f"{name} signs {about}, which is not in the release")
        signers.check_file(bundle, digests[about], name)
        release.signed.add(about)
        return
    try:
        statement = signers.check_statement(bundle, name)
    except UnknownSignerError:
        if not claims_rebuild(bundle.content.payload):
            raise
        release.rebuilds.append((name, data))
        return
    if statement.predicate_type == PREDICATE:  # It is a rebuild that the publisher has signed.
        release.rebuilds.append((name, data))
    _record_statement(release, name, statement, digests)


def _record_statement(
    release: _Release, name: str, statement: Statement, digests: dict[str, str]
) -> None:
    """Record that an in-toto statement is about some files of the release, its *subjects*.

    Subjects that the release lacks are ignored. Raises TrustError if the release has none of them,
    or has one with another digest.
    """
    known = statement.subjects.keys() & digests.keys()
    if not known:
        raise TrustError(f"{name} has no subject in this release")
    for subject in sorted(known):
        if statement.subjects[subject] != digests[subject]:
            raise TrustError(f"{name} has a different digest for {subject}")
        release.predicate_types.setdefault(subject, set()).add(statement.predicate_type)


def _count_rebuilds(session: Session, release: _Release, signers: _Signers, threshold: int) -> None:
    """Count the rebuilder statements in the release itself and in `reproductions/`.

    A successful rebuild that the publisher has signed is no independent confirmation, and is not
    counted. The release gets a problem if an artifact has fewer than `threshold` confirmations.
    """
    fetch_errors: tuple[str, ...] = ()
    try:
        release.rebuilds.extend(fetch_statements(release.version, session.unsigned))
    except TrustError as error:
        fetch_errors = (f"rebuilder statements: {error.message}",)
    found = tally(release.manifest, release.rebuilds, signers.rebuilders)
    found = found.without_publisher(signers.artifacts.keys)
    release.tally = replace(found, rejected=(*found.rejected, *fetch_errors))
    short = [
        artifact
        for artifact in release.manifest.artifacts
        if found.count(artifact.name) < threshold
    ]
    if short:
        fewest = found.min_count(release.manifest)
        release.fail(
            MANIFEST,
            f"lists {len(short)} artifacts reproduced by fewer than {threshold} trusted "
            f"rebuilders: {short[0].name} … (lowest count: {fewest})",
        )


def _read_all(
    session: Session,
    location: str,
    directory: Path | None,
    work: Sequence[tuple[_Release, Target]],
    on_bytes: OnBytes,
) -> None:
    """Read and hash all files in parallel.

    A release that is in beta and in stable has each file at two paths. How often it is read depends
    on where the repository is:

    - In a directory, two paths that are hard links to one file are read once.
    - A bucket has a separate object for each path, so each is read.
    - From a web server, the first path is read in full. The server may be in front of a bucket, so
      the last byte of each other path is requested too, to show that the file is there.
    """
    jobs: dict[object, list[tuple[_Release, Target]]] = {}
    for release, target in work:
        key = target.path if is_bucket(location) else _dedup_key(directory, target)
        jobs.setdefault(key, []).append((release, target))
        if len(jobs[key]) > 1:
            on_bytes(target.size)  # It is not read again, but is part of the progress bar's total.

    def read(copies: list[tuple[_Release, Target]]) -> None:
        _, first_copy = copies[0]
        try:
            _read_one(session, directory, first_copy, on_bytes)
        except StrakeError as error:
            for release, target in copies:
                release.fail(target.path.rpartition("/")[2], error.message)
            return
        if not location.startswith(("http://", "https://")):
            return
        for release, target in copies[1:]:
            _request_last_byte(session, release, target)

    largest_first = sorted(jobs.values(), key=lambda copies: -copies[0][1].size)
    with ThreadPoolExecutor(os.cpu_count() or 1) as pool:
        for _ in pool.map(read, largest_first):
            pass


def _request_last_byte(session: Session, release: _Release, target: Target) -> None:
    try:
        with suppress(RangeNotSupportedError):
            list(session.part(target, target.size - 1, 1) if target.size else ())
    except StrakeError as error:
        release.fail(target.path.rpartition("/")[2], error.message)


def _dedup_key(directory: Path | None, target: Target) -> object:
    """Return a key that is equal for two targets if reading one also verifies the other."""
    if directory is None:
        return (target.sha256, target.size)
    try:
        status = (directory / "targets" / target.location).stat()
    except OSError:
        return target.path
    return (status.st_dev, status.st_ino, target.sha256, target.size)


def _read_one(session: Session, directory: Path | None, target: Target, on_bytes: OnBytes) -> None:
    if directory is None:
        for chunk in session.stream(target):
            on_bytes(len(chunk))
        return
    path = directory / "targets" / target.location
    hashers = target.hashers()
    buffer = bytearray(_CHUNK)
    view = memoryview(buffer)
    size = 0
    try:
        with open_file(path) as file:
            while size <= target.size and (count := file.readinto(buffer)):
                size += count
                for hasher in hashers.values():
                    hasher.update(view[:count])
                on_bytes(count)
    except OSError as error:
        raise TrustError(f"cannot be read: {error.strerror}") from error
    if size > target.size:
        raise TrustError(f"is larger than the expected {target.size} bytes")
    if size < target.size:
        raise TrustError(f"has {size} bytes instead of {target.size}")
    if any(hasher.hexdigest() != target.digests[name] for name, hasher in hashers.items()):
        raise TrustError("does not match the signed metadata: wrong digest")


def _report(release: _Release) -> ReleaseReport:
    pruned = release.pruned - release.targets.keys()
    files = tuple(
        FileReport(
            artifact.name,
            artifact.kind,
            artifact.size,
            artifact.sha256,
            artifact.name in release.signed,
            tuple(sorted(release.predicate_types.get(artifact.name, ()))),
        )
        for artifact in release.manifest.artifacts
        if artifact.name not in pruned | release.left_out
    )
    return ReleaseReport(
        release.channel,
        release.version,
        release.manifest.digest,
        files,
        release.tally,
        tuple((delta.version, delta.size) for delta in release.deltas),
        tuple(sorted(release.problems, key=lambda problem: problem.path)),
        release.audit.record,
        release.audit.notes,
        tuple(sorted(pruned)),
        tuple(sorted(release.left_out - pruned)),
        release.notes,
    )
