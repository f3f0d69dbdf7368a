"""Set up a qualification run for each kind of *subject*, which is what the checks test.

`./strake qualify` tests a published release or the work tree. A cut tests a *staged* release, whose
files are built but not yet published. Each `of_*` function returns the `Run`, and a function
`prepare` that lays out the subject's files. The run calls that only if a check is left to run,
because it may download or build a whole release.
"""

import datetime
import hashlib
import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from release.assurance.advisories.baseline import AuditBaseline
from release.assurance.qualification.evidence import RESULTS, qualifiers
from release.contents.artifacts import DEFAULT_BRAND
from release.manifest import Manifest
from release.publishing import theme
from release.repository.statements import INDEX
from release.signing.keys import KeyDirectory
from release.source_tree import versions
from release.source_tree.git import GitError, WorkTree
from release.workflows.qualify import progress, subjects
from release.workflows.qualify.definitions import AUDIT
from release.workflows.qualify.execute import Setting
from release.workflows.qualify.plan import Job
from release.workflows.qualify.result_log import ResultLog, SignedResultLog
from release.workflows.qualify.runner import Prepare, Run
from release.workflows.qualify.signer import hidden_variables
from release.workflows.qualify.subjects import Published
from services.lib.release.version import Version
from services.lib.trust import Session
from tools.brand import Brand
from tools.vm.accel import Host, kvm_host_problem
from tools.workspace import cache_dir

OUTPUT = Path("dist/qualification")


@dataclass(frozen=True, slots=True)
class Request:
    """What every run needs.

    Attributes:
        root: the source tree that has the checks.
        jobs: the checks that the reports cover.
        output: the run's directory, or None for one below `dist/qualification`.
        key: the URI of a signing key that is not in the keyring.
    """

    root: Path
    brand: Brand
    keys: KeyDirectory
    channel: str
    jobs: Sequence[Job]
    clock: Callable[[], datetime.datetime]
    output: Path | None = None
    key: str = ""

    def directory(self, subject: object) -> Path:
        """Return the run's directory."""
        return self.output or self.root / OUTPUT / f"{self.brand.id}_{subject}"

    def run(self, what: str, result_log: ResultLog, previous: str = "") -> Run:
        """Return the run that adds to a result log."""
        title = f"{what} for {self.channel}"
        directory = result_log.folder.parent
        look = theme.load(self.brand.directory)
        facts = _environment(self.root)
        return Run(title, look, directory, result_log, self.jobs, self.clock, previous, facts)

    def setting(
        self, source: Callable[[], Path], subject: Path | None, fields: dict[str, str]
    ) -> Setting:
        """Return the setting of the checks."""
        uris = (entry.uri for entry in self.keys.keyring.keys)
        secrets = hidden_variables((*uris, self.key, self.brand.keys.key_uri))
        return Setting(self.root, self.brand.directory, source, subject, fields, secrets)


def of_published(
    request: Request, release: Published, location: str
) -> tuple[Run, SignedResultLog, Prepare]:
    """Set up the run for a release in the repository at `location`. Raises TrustError."""

    def fetch(subject: Path) -> Path:
        return release.fetch(subject / "release", progress.log)

    return _of_release(request, release.manifest, release.session, fetch, release.commit, location)


def of_staged(
    request: Request, directory: Path, manifest: Manifest, session: Session | None
) -> tuple[Run, SignedResultLog, Prepare]:
    """Set up the run for the staged files of a cut. `session` is None before the first release."""
    head = WorkTree(request.root).head
    return _of_release(request, manifest, session, lambda _: directory, head, location="")


def of_work_tree(
    request: Request, build: Callable[[tuple[str, ...]], object]
) -> tuple[Run, Prepare]:
    """Set up the run for the work tree. Its results are unsigned, and last until a file changes.

    Raises:
        GitError: the tree is not a git repository.
    """
    root = request.root
    result_log = ResultLog(
        request.directory("work-tree"), subjects.work_tree_digest(WorkTree(root))
    )

    @contextmanager
    def prepare(subject: Path, pending: Sequence[Job]) -> Iterator[Setting]:
        # A check of tests/checks.toml builds the image that it needs, but only the default brand's.
        # To test another brand's image, or for a brand's own check, the files are built here first.
        is_default = request.brand.directory.name == DEFAULT_BRAND
        has_own_check = any(job.own for job in pending)
        tests_other_brands_image = not is_default and any(not job.tests_source for job in pending)
        if has_own_check or tests_other_brands_image:
            manifest = subjects.stage_work_tree(root, request.brand, subject / "release", build)
            fields = subjects.describe(subject, subject / "release", manifest, request.channel)
            yield request.setting(lambda: root, subject, fields)
        else:
            fields = {"version": str(versions.load(root).version), "brand": request.brand.id}
            yield request.setting(lambda: root, None, {**fields, "channel": request.channel})

    return request.run("the work tree", result_log), prepare


def _of_release(
    request: Request,
    manifest: Manifest,
    session: Session | None,
    fetch: Callable[[Path], Path],
    commit: Callable[[], str],
    location: str,
) -> tuple[Run, SignedResultLog, Prepare]:
    """Set up the run for a release.

    `fetch` provides its files, given the subject's directory, and `commit` names its source.
    Both are called only when a check needs them. `location` is its repository, if it has one.
    """
    version = manifest.version
    directory = request.directory(manifest.version)
    published = _listed_results(session, version) if session else ()
    result_log = SignedResultLog(directory, manifest, published, qualifiers(request.keys))
    before = subjects.previous(session, request.channel, version) if session else None

    @contextmanager
    def prepare(subject: Path, pending: Sequence[Job]) -> Iterator[Setting]:
        release = fetch(subject)
        wanted = before if any(map(_may_read_previous, pending)) else None
        fields = subjects.describe(
            subject,
            release,
            manifest,
            request.channel,
            before=wanted.fetch(subject / "previous", lambda _: None) if wanted else None,
            repository=location,
            root=request.keys.complete_roots()[-1].to_bytes(),
        )
        if session and any(job.name == AUDIT for job in pending):
            AuditBaseline.read(session, version).save(subject)
        # The clone is in the cache. Inside our source tree, Pants would find our build root.
        clone = cache_dir() / "qualify" / hashlib.sha256(bytes(directory)).hexdigest()[:12]
        tree = WorkTree(request.root)
        brand = request.brand.directory.name
        with subjects.checkout(tree, commit, brand, clone) as source:
            yield request.setting(source, subject, fields)

    previous = before.manifest.digest if before else ""
    return request.run(str(version), result_log, previous), result_log, prepare


def _listed_results(session: Session, version: Version) -> Iterator[tuple[str, bytes]]:
    """Yield the name and content of each result that the repository's index lists, unverified."""

    def fetch(path: str, limit: int) -> bytes | None:
        data = session.unsigned(path, limit)
        if data is None and path != RESULTS.path(version, INDEX):
            progress.log(f"warning: {path} is missing, and may have been a failure")
        return data

    return RESULTS.fetch(version, fetch)


def _may_read_previous(job: Job) -> bool:
    """Return whether the channel's previous release must be downloaded for a check.

    An upgrade check needs it. Any other check is assumed to, unless it tests the source, or is in
    the short list with which a new brand starts.
    """
    is_upgrade = job.requirement.upgrade or job.follows_channel
    return is_upgrade or not (job.row.short or job.tests_source)


def _environment(root: Path) -> dict[str, str]:
    is_emulated = os.environ.get("STRAKE_ACCEL") == "tcg" or kvm_host_problem(Host())
    facts = {"accelerator": "tcg" if is_emulated else "kvm"}
    with suppress(GitError):
        tree = WorkTree(root)
        facts["checks"] = tree.head() + ("-dirty" if tree.uncommitted() else "")
    return facts
