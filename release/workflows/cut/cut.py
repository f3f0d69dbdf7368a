"""The sequence of steps that cuts a release, and the preconditions that are checked first.

`cut` checks the tree and the keys, chooses and commits the version, and signs for Secure Boot.
`_build_and_publish` then builds, stages, checks, qualifies, signs and publishes.

The channel's rules decide whether the release may enter. They are previewed before the build, after
staging and after the gate's tests, so that a refusal comes as early as possible. Somebody else may
publish meanwhile, so the binding decision is made inside the transaction that publishes.

A channel's *gate* is the set of checks that a release must pass to enter it. To *qualify* a release
is to run those checks and to store their signed results. A *loss* is something that machines would
lose by the update, such as a package.
"""

import datetime
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from release.assurance.qualification.gate import gather_facts
from release.branding.brand.consistency import find_inconsistencies
from release.branding.brand.hold_check import HoldCheck
from release.canonical import Json
from release.contents import notes as release_notes
from release.contents import provenance, written_notes
from release.contents.artifacts import BRANDS, ArtifactSet, artifact_set
from release.contents.drivers import signatures as modules
from release.errors import NotQualifiedError, ReleaseError
from release.manifest import CHOOSES_CHANNEL, LINE, Artifact, Kind, Manifest, Policy, Release
from release.repository import DeltaGenerator, GenerateDelta, Repository, State, add
from release.repository.last_seen import LastSeen
from release.repository.release_files import offer_of
from release.repository.releases import Describe
from release.rules.checks import NO_WAIVER, Waiver
from release.rules.decide import ApprovedChange
from release.rules.record import Record
from release.rules.requests import AddRelease, Loss, ReleaseFacts
from release.signing.keys import RsaSigner, is_test_key
from release.signing.sigstore import ArtifactSigner, sign_release
from release.source_tree import versions
from release.source_tree.git import WorkTree
from release.workflows.comparison import downgrades
from release.workflows.comparison.changes import channel_notes
from release.workflows.comparison.guard import Guard
from release.workflows.cut import architectures, secureboot, slot_size
from release.workflows.cut.checks import BOOT, CHECKS, Candidate, CheckResult, run_checks
from release.workflows.cut.signatures import require_trusted_signer, verify_release
from release.workflows.cut.stage import (
    Stage,
    check_free_space,
    collect,
    finish,
    report_full_disk,
    staging,
)
from release.workflows.hotfix import contents
from release.workflows.hotfix.carry import require_current_keys
from services.lib.release.version import Version
from services.lib.runtime import locks
from services.lib.trust.layout import TEST_KEY_CHANNEL
from tools.brand import Brand
from tools.image.boot import signatures

PROVENANCE = "provenance"
_LOCK = ".cut.lock"

Log = Callable[[str], None]
OpenArtifactSigner = Callable[[], AbstractContextManager[ArtifactSigner]]
"""Opens the artifact signer just before use, since keyless certificates expire in minutes."""
OpenSecureBootSigner = Callable[[], RsaSigner]
"""Opens the brand's Secure Boot key. It is called only if that key is not committed."""


class CutError(ReleaseError):
    """The cut was refused or aborted. Nothing was published."""


@dataclass(frozen=True, slots=True)
class Request:
    """The parameters of a cut. If `version` is None, the next version as of `now` is used.

    `guard` compares the release with the channel's earlier releases, to find its losses and to
    write the channel's notes. If `guard` is None, neither is done.
    """

    root: Path
    brand: Brand
    channel: str
    repository: Repository
    signing: OpenArtifactSigner
    boot_signing: OpenSecureBootSigner
    now: datetime.datetime
    version: Version | None = None
    policy: Policy = field(default_factory=Policy)
    guard: Guard | None = None
    waiver: Waiver = NO_WAIVER


@dataclass(frozen=True, slots=True)
class Result:
    """The published release and the results of its checks."""

    version: Version
    manifest: Manifest
    check_results: tuple[CheckResult, ...]
    commit: str
    change: ApprovedChange

    @property
    def qualification(self) -> Record | None:
        """What has admitted the release, if its channel has a gate."""
        return self.change.record


@dataclass(frozen=True, slots=True)
class SideEffects:
    """Callbacks for the side effects of a cut, so that tests can replace them.

    Attributes:
        build: builds the given Pants targets.
        package: builds the Python packages.
        boot_test: boots the disk image in a directory and returns the problems found.
        log: prints a message that every user sees.
        detail: prints a message about a smaller step.
        clock: returns the current time.
        progress: receives the number of additional bytes that were published.
        on_total: receives the total number of bytes to publish.
        generate_delta: generates the delta between two releases. If None, no deltas are published.
        qualify: runs the gate's checks on the staged files, and stores the signed results.
        archive: saves the Debian packages that the build used.
        restore: gets the locked Debian packages from the archive, before the build.
        push: receives the release's commit just before it is published.
    """

    build: Callable[[Sequence[str]], None]
    package: Callable[[], object]
    boot_test: Callable[[Path], tuple[str, ...]]
    log: Log
    clock: Callable[[], datetime.datetime]
    detail: Log = lambda _: None
    progress: Callable[[int], None] = lambda _: None
    on_total: Callable[[int], None] = lambda _: None
    generate_delta: GenerateDelta | None = None
    qualify: Callable[[Path, Manifest], None] = lambda *_: None
    archive: Callable[[], None] = lambda: None
    restore: Callable[[], None] = lambda: None
    push: Callable[[str], None] = lambda _: None


def cut(request: Request, effects: SideEffects) -> Result:
    """Build, check, sign and publish a release. If this fails, nothing is published.

    Raises:
        CutError: the work tree has uncommitted changes, the brand's targets omit part of the brand,
            another cut is in progress, or a check failed.
        VersionTakenError: the version is already published.
        ReleaseError, BuildError: another step failed.
    """
    with _cut_lock(request.root):
        tree = WorkTree(request.root)
        tree.require_full_history()
        _require_clean_tree(tree)
        _require_complete_brand(request.root, request.brand)
        # The repository may have newer keys than this checkout. Loading its state notes that in
        # `repository.keys`, where `require_current_keys` looks for it.
        request.repository.state()
        require_current_keys(request.repository.keys)
        _check_keys(request, tree)
        version, planned = plan_cut(request)
        with request.signing() as signer:
            require_trusted_signer(request.repository.keys, signer)
        effects.restore()
        line = versions.line_of(request.channel)
        is_new_version = _commit_version(tree, version, line, effects.detail)
        # Release notes find earlier cuts by the commits that changed the version. A brand's first
        # cut may keep the version that the tree has, so an empty commit marks that cut.
        if not is_new_version and not any(release_notes.cuts(tree, request.brand)):
            tree.commit(release_notes.first_cut_subject(request.brand))
        try:
            if request.brand.keys.key_uri:
                _sign_for_secure_boot(request, effects, tree, version, is_new_version)
            return _build_and_publish(request, effects, tree, version, planned.record)
        except BaseException:
            if is_new_version:
                effects.log(f"keeping the commit for {version}: the next cut will reuse it")
            raise


def plan_cut(request: Request) -> tuple[Version, ApprovedChange]:
    """Choose the version, and preview the channel's decision as if every check passed.

    Raises:
        ReleaseError: the cut would be refused, whatever the build produces.
    """
    repository = request.repository
    needs_gate = repository.keys.keyring.gates(request.channel)
    if needs_gate and not repository.publisher.gates():  # These are the checkout's gate rules.
        raise CutError(f"{request.channel} takes only qualified releases", "supply its rules")
    state = repository.state()
    require_current_keys(repository.keys)
    written_notes.require_publishable(request.brand.directory)
    holds = hold_check(request)
    holds.require_current()
    holds.require_met()
    slot_size.require_fit(request.brand, repository.store, state)
    version = _choose_version(request, state)
    # Nothing is built yet, so the rules get placeholders for the files, and no test results.
    unbuilt = _placeholder_manifest(request.brand, version)
    commit_only = contents.Contents(version, WorkTree(request.root).head())
    losses = _losses(request, state, commit_only)
    if state and request.guard:
        losses += tuple(
            downgrades.in_locks(request.guard, state, request.channel, request.brand, version)
        )
    facts = ReleaseFacts(results=None, losses=losses)
    return version, _preview(request, state, unbuilt, facts, request.now)


def _placeholder_manifest(brand: Brand, version: Version) -> Manifest:
    kinds = (variant.kind(kind) for variant in brand.variants for kind in (Kind.SLOT, Kind.UKI))
    placeholders = (Artifact(name=kind, sha256="0" * 64, size=0, kind=kind) for kind in kinds)
    return Manifest(version, tuple(placeholders))


def hold_check(request: Request) -> HoldCheck:
    """Return the check of the release's locks against the holds."""
    log = request.guard.log if request.guard else lambda _: None
    merged = request.guard.checkout.product if request.guard else None
    product = merged.product.root if merged else None
    return HoldCheck(request.root, log, product, request.brand.directory.name)


def describer(request: Request, new: contents.Contents) -> Describe | None:
    """Return the function that writes the channel's notes about a staged release."""
    return partial(channel_notes, request.guard, request.brand, new) if request.guard else None


def _losses(request: Request, state: State | None, new: contents.Contents) -> tuple[Loss, ...]:
    return request.guard.losses(state, request.channel, new) if request.guard else ()


def _preview(
    request: Request,
    state: State | None,
    manifest: Manifest,
    facts: ReleaseFacts,
    now: datetime.datetime,
) -> ApprovedChange:
    """Return what adding the release would change, without publishing. Raises if it is refused."""
    offer = offer_of(manifest, now)
    addition = AddRelease(
        request.channel, offer, request.policy, facts=facts, waiver=request.waiver
    )
    return request.repository.preview(state, addition, now)


def _build_and_publish(
    request: Request, effects: SideEffects, tree: WorkTree, version: Version, gate: Record | None
) -> Result:
    """Run the steps from the build on.

    `gate` is the record from `plan_cut`, with a finding for each requirement of the channel's gate.
    It is None if the channel has no gate.
    """
    started = effects.clock()
    commit = tree.head()
    built = artifact_set(request.root, request.brand, version)
    effects.log(f"build {len(built.targets)} targets of {request.brand.pretty_name(version)}")
    effects.build(built.targets)
    if built.packages:
        effects.detail(f"build {len(built.packages)} Python packages")
        effects.package()
    # The build reads the work tree, but the release must match the commit.
    _require_clean_tree(tree)
    _require_same_head(tree, commit)
    finished = effects.clock()
    directory = request.repository.store.local_directory
    check_free_space(built.specs, request.root, directory)
    with staging(directory, version) as stage:
        with report_full_disk(stage.files):
            manifest = _stage(request, effects, tree, built, stage, version)
            staged = contents.of_staged(stage.files, manifest, commit)
            state = request.repository.state()
            untested = ReleaseFacts(results=None, losses=_losses(request, state, staged))
            _preview(request, state, manifest, untested, effects.clock())
            verdicts = _check(request, effects, built, stage, manifest, gate)
            record = _qualify(request, effects, stage, manifest) if gate else None
            effects.detail(f"sign {len(manifest.artifacts)} artifacts and their provenance")
            statement = _provenance(request, tree, built, manifest, started, finished)
            _require_same_head(tree, commit)  # The manifest and provenance were derived from HEAD.
            with request.signing() as signer:
                sign_release(manifest, {PROVENANCE: statement}, signer, stage.statements)
            verify_release(request.repository.keys, manifest, [PROVENANCE], stage.statements)
            effects.archive()
        hold_check(request).require_current()
        effects.push(commit)
        effects.detail(f"publish in {request.channel}")
        release = Release(
            version, stage.files, stage.statements, allow_hardlink=True, digest=manifest.digest
        )
        moment = effects.clock()
        effects.on_total(sum(artifact.size for artifact in manifest.artifacts))
        delta_generator = (
            DeltaGenerator(effects.generate_delta, effects.detail)
            if effects.generate_delta
            else None
        )

        def examine(current: State) -> ReleaseFacts:
            facts = gather_facts(request.repository, manifest)
            return replace(facts, losses=_losses(request, current, staged))

        change = add(
            request.repository,
            release,
            request.channel,
            request.policy,
            moment,
            effects.progress,
            delta_generator,
            examine=examine,
            describe=describer(request, staged),
            waiver=request.waiver,
        )
    return Result(version, manifest, _with_boot(verdicts, record), commit, change)


def _stage(
    request: Request,
    effects: SideEffects,
    tree: WorkTree,
    built: ArtifactSet,
    stage: Stage,
    version: Version,
) -> Manifest:
    effects.detail(f"stage {len(built.specs)} artifacts")
    artifacts = collect(built.specs, request.root, stage)
    text = release_notes.notes(tree, request.brand, version)
    notes_file = (f"{request.brand.id}_{version}.md", text)
    return finish(stage, version, artifacts, notes_file, _fields(request, tree))


def _check(
    request: Request,
    effects: SideEffects,
    built: ArtifactSet,
    stage: Stage,
    manifest: Manifest,
    gate: Record | None,
) -> tuple[CheckResult, ...]:
    """Run the release checks on each variant, which is a flavor on an architecture.

    Return the results of the first variant. Raises CutError if a check fails on any of them.
    """
    candidate = Candidate(
        source_tree=request.root,
        directory=stage.files,
        manifest=manifest,
        brand=request.brand,
        version=manifest.version,
        channel=request.channel,
        rootfs_tar=built.output("tree", "root.tar", request.root),
        tuf_roots=request.repository.keys.complete_roots(),
        boot_test=effects.boot_test,
        log=effects.log,
        archives=built.extension_archives(request.root),
        variant=request.brand.variants[0],
    )
    # A gate that requires `boot` runs it itself, and signs the result.
    is_deferred = gate and any(finding.name == BOOT.name for finding in gate.findings)
    checks = [check for check in CHECKS if not (is_deferred and check is BOOT)]
    verdicts = run_checks(candidate, effects.detail, checks)
    _require_checks_passed(verdicts)
    for variant in request.brand.variants[1:]:
        rootfs_tar = built.output(variant.role("tree"), "root.tar", request.root)
        # The extensions' archives have been checked with the first variant.
        other = replace(candidate, rootfs_tar=rootfs_tar, archives={}, variant=variant)
        other_verdicts = run_checks(other, _prefixed(effects.detail, variant.name), checks)
        _require_checks_passed(other_verdicts, f" ({variant})")
    return verdicts


def _qualify(
    request: Request, effects: SideEffects, stage: Stage, manifest: Manifest
) -> Record | None:
    """Qualify the staged files. Return the record, or raise CutError."""
    effects.detail(f"qualify the staged files for {request.channel}")
    effects.qualify(stage.files, manifest)
    facts = gather_facts(request.repository, manifest)
    state = request.repository.state()
    try:
        return _preview(request, state, manifest, facts, effects.clock()).record
    except NotQualifiedError as error:
        raise CutError(
            error.message,
            "nothing was published; cut again to retry these checks, or pass --waive NAME --why "
            "REASON for an urgent fix",
        ) from error


def _with_boot(verdicts: tuple[CheckResult, ...], record: Record | None) -> tuple[CheckResult, ...]:
    """Add the result of `boot`, if the gate ran it. A waived boot counts as skipped."""
    findings = record.findings if record else ()
    boots = [finding for finding in findings if finding.name == BOOT.name]
    return (*verdicts, *(CheckResult(BOOT, (), skipped=bool(finding.waiver)) for finding in boots))


def _prefixed(log: Log, prefix: str) -> Log:
    return lambda text: log(f"{prefix}: {text}")


def _commit_version(tree: WorkTree, version: Version, line: str, log: Log) -> bool:
    """Commit the version file if the version changed, and return whether it did.

    On any failure, the file is restored, so that the work tree stays clean.
    """
    try:
        if changed := versions.record(tree.root, version, line):
            log(f"commit {versions.FILE} with version {version}")
            tree.commit(f"Cut {version}", versions.FILE)
            log(f"the tree is now at {version}, in commit {tree.head()[:12]} by {tree.author()}")
    except BaseException:
        tree.restore(versions.FILE)
        raise
    return changed


def _sign_for_secure_boot(
    request: Request, effects: SideEffects, tree: WorkTree, version: Version, is_new_version: bool
) -> None:
    """Sign the kernel modules, the TPM policy and the UKI, and commit the signatures.

    This is for a brand whose Secure Boot key is not committed, so that the build cannot sign. The
    build lists the data that lacks a signature instead. This function signs that data, writes the
    signatures into the source tree, and builds again. Each signature changes what is signed next,
    so there are up to three rounds:

    1. The brand's kernel modules, which are in the root slot, whose hash is in the UKI.
    2. The TPM policy, which is a part of the UKI.
    3. The UKI (unified kernel image) itself.

    If an earlier attempt at this version has committed all signatures, nothing is signed.
    """
    brand = request.brand
    # A new version always needs a signature, so open the key before building to fail early.
    signer = request.boot_signing() if is_new_version else None
    built = artifact_set(request.root, brand, version)
    effects.detail(f"build the UKI of {brand.pretty_name(version)} to find what needs signing")
    # A *role* names a build target. `live` is the UKI of the ISO image.
    has_iso = brand.formats is None or "iso" in brand.formats
    signed_roles = ("uki", "live") if has_iso else ("uki",)
    roles = [variant.role(role) for variant in brand.variants for role in signed_roles]

    def build_unsigned() -> tuple[bytes, ...]:
        """Build the UKIs, and return the data that still lacks a signature."""
        effects.build(tuple(built.addresses[role] for role in roles))
        facts = (built.output(role, "uki.json", request.root) for role in roles)
        unsigned = (payload for path in facts for payload in secureboot.unsigned_payloads(path))
        return tuple(dict.fromkeys(unsigned))

    module_digests = tuple(modules.unsigned(request.root, brand, effects.build).values())
    # Signing a module changes the UKI, so the UKI is built only once all modules are signed.
    payloads = () if module_digests else build_unsigned()
    _require_clean_tree(tree)
    if not payloads and not module_digests:
        return
    file = BRANDS / brand.directory.name / signatures.SIGNATURES_FILE
    try:
        signer = signer or request.boot_signing()
        if module_digests:
            effects.detail(f"sign the kernel modules with {brand.keys.key_uri}")
            secureboot.sign_digests(brand, module_digests, signer)
            modules.require_signed(request.root, brand, effects.build)
            payloads = build_unsigned()
        effects.detail(f"sign the UKI and its TPM policy with {brand.keys.key_uri}")
        secureboot.sign(brand, payloads, signer)  # round 2
        secureboot.sign(brand, build_unsigned(), signer)  # round 3
        tree.commit(f"Sign the UKI of {version}", file)
    except BaseException:
        tree.restore(file)
        raise


def published_versions(repository: Repository) -> frozenset[Version]:
    """Return all versions that are published in, or were withdrawn from, any channel."""
    return contents.published_versions(repository.state())


def _choose_version(request: Request, state: State | None) -> Version:
    taken = contents.published_versions(state)
    # A repository that was restored from a backup may lack releases that machines already run.
    # Their git tags still exist, so those versions are not used again.
    if state and request.guard:
        taken |= request.guard.checkout.tagged_versions(
            LastSeen.of(request.repository.store, state)
        )
    tree = versions.load(request.root)
    if request.version is not None:
        versions.check_requested(request.version, tree, request.channel, request.now.date(), taken)
        version = request.version
    else:
        version = versions.next_version(tree, request.channel, request.now.date(), taken)
    return version


def _fields(request: Request, tree: WorkTree) -> dict[str, Json]:
    """Return the additional manifest fields. They are identical in every clone."""
    # A *line* is a brand's own channel, such as lts2027. For alpha, beta and stable, this is "".
    line = versions.line_of(request.channel)
    own: dict[str, Json] = {LINE: line} if line else {}
    return {
        **own,
        # A new machine follows the most stable channel that has this release.
        CHOOSES_CHANNEL: True,
        "architecture": "x86-64",
        **architectures.manifest_fields(request.brand),
        "brand": request.brand.id,
        "name": request.brand.name,
        "tree": tree.tree_id(),
    }


def _provenance(
    request: Request,
    tree: WorkTree,
    built: ArtifactSet,
    manifest: Manifest,
    started: datetime.datetime,
    finished: datetime.datetime,
) -> bytes:
    parameters: dict[str, Json] = {
        "brand": request.brand.directory.name,
        "version": str(manifest.version),
    }
    info = provenance.gather(tree, request.brand, parameters, built.targets, started, finished)
    return provenance.statement(manifest.artifacts, info)


def _require_clean_tree(tree: WorkTree) -> None:
    changed = tree.uncommitted()
    if not changed:
        return
    more = f" and {len(changed) - 1} more" if len(changed) > 1 else ""
    path = changed[0]
    hint = "commit or remove the changes; a release is built from a commit"
    if hidden := tree.hints_for_hidden(changed):
        # Report these first, because `git status` does not show them.
        path, hint = next(iter(hidden.items()))
    raise CutError(f"the work tree has uncommitted changes: {path}{more}", hint)


def _require_same_head(tree: WorkTree, commit: str) -> None:
    if tree.head() != commit:
        raise CutError(
            f"another commit was checked out during the cut of {commit[:12]}",
            "do not commit or check out until the cut has finished",
        )


def _require_complete_brand(root: Path, brand: Brand) -> None:
    if wrong := find_inconsistencies(root, brand):
        problems = "\n  ".join(wrong)
        raise CutError(
            f"the build of {brand.name} would omit part of the brand:\n  {problems}",
            "correct this, commit, and cut again",
        )


def _check_keys(request: Request, tree: WorkTree) -> None:
    """Check the signing keys now, so that a key problem does not surface after a long build."""
    keys = request.repository.keys
    # These two calls are made only for their errors: they raise if the key directory is unusable.
    keys.complete_targets()
    keys.key_files()
    for role in (request.channel, "snapshot", "timestamp"):
        keys.require_threshold(role)
    signers = keys.signers(request.channel)
    if request.channel == TEST_KEY_CHANNEL:  # That is alpha, which public test keys may sign.
        return
    brand = request.brand
    name = brand.directory.name
    if any(is_test_key(signer.public_key) for signer in signers):
        raise CutError(
            f"the keys in {keys.path} are publicly known test keys and must not sign "
            f"{request.channel}",
            "generate new keys, which need a new repository and reinstalled machines",
            command="./strake keys init --generate",
        )
    if brand.keys.test:
        raise CutError(
            f"{brand.keys.secure_boot_certificate} belongs to a publicly known test key, which "
            f"must not sign kernels for {request.channel}",
            "generate your own key",
            command=f"./strake brand secure-boot {name}",
        )
    refuse_committed_key(brand, tree)


def refuse_committed_key(brand: Brand, tree: WorkTree) -> None:
    """Raise CutError if the brand's private Secure Boot key is committed."""
    uri = brand.keys.key_uri
    if uri and not uri.startswith("file:"):
        return  # The key is not in a file.
    private = brand.keys.secure_boot_key or brand.directory / uri.removeprefix("file:")
    if tree.is_tracked(private):
        raise CutError(
            f"{private} is committed: anyone with the sources could sign as {brand.name}",
            "generate a key that is not committed",
            command=f"./strake brand secure-boot {brand.directory.name}",
        )


def _require_checks_passed(verdicts: tuple[CheckResult, ...], where: str = "") -> None:
    errors = [
        f"{verdict.check.name}: {error}{where}" for verdict in verdicts for error in verdict.errors
    ]
    if errors:
        lines = "".join(f"\n  {error}" for error in errors)
        raise CutError(f"release checks failed, nothing was published:{lines}")


def _cut_lock(root: Path) -> AbstractContextManager[int]:
    """Hold the source tree's cut lock, because two cuts would pick the same version."""
    path = root / "dist" / _LOCK
    path.parent.mkdir(exist_ok=True)
    busy = CutError("another cut is in progress in this tree", "wait for it to finish")
    return locks.held(path, create=0o666, busy=busy)
