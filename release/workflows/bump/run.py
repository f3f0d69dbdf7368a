"""The sequence of steps that updates the packages.

All work happens in a scratch clone: resolve the locks, report the changes, build and check. Only
then are the changed files copied into the user's tree and committed.

`reviews.FILE` is os/rootfs/maintainer-scripts.toml, which records the review of each package's
maintainer scripts. It is the one file that may have uncommitted edits, and they become part of the
update.
"""

import os
import shutil
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from release.branding.brand import holds
from release.branding.brand.hold_check import HoldCheck
from release.contents.artifacts import BRANDS
from release.source_tree import settings
from release.source_tree.git import GitError, WorkTree
from release.workflows.bump import databases, relock, report, reviews
from release.workflows.bump.errors import BumpError
from release.workflows.bump.report import Report
from release.workflows.sources import archive
from services.lib import files
from services.lib.errors import StrakeError
from services.lib.proc import run
from services.lib.runtime import locks
from services.lib.text import textfile
from tools.brand import Brand, load_brand
from tools.debian import commands, fetch, lock
from tools.debian.catalogue import Catalogue
from tools.debian.deb import Deb
from tools.debian.lock import LockedPackage

_MESSAGE_BYTES = 100_000
"""The limit for the commit message, which is one argument of a command."""


@dataclass(frozen=True, slots=True)
class Request:
    """The parameters of an update.

    Attributes:
        brand: the name of the brand to build and check. The locks of all brands are updated.
        repository: the release repository. Its archive has packages that Debian has deleted.
        store: this host's cache of Debian packages.
        scratch: the directory for the clone. Whatever is there already is deleted.
        only: the source or binary packages to update. If there are none, all are updated.
        frozen_base: whether only the brand's own packages may change, as in a product.
        product: the repository that `root` was merged from, if any.
    """

    root: Path
    brand: str
    repository: Path
    store: Path
    scratch: Path
    only: Sequence[str] = ()
    frozen_base: bool = False
    dry_run: bool = False
    product: Path | None = None


@dataclass(frozen=True, slots=True)
class SideEffects:
    """Callbacks for the side effects of an update, so that tests can replace them.

    Attributes:
        catalogue: opens the mirror's indices for a source tree.
        check: builds and checks a brand in a source tree, and raises StrakeError if that fails. The
            files that it regenerates there are committed too.
        complete: receives the report of the package changes, and returns it with any additions.
        show: receives the report, before the build starts.
    """

    catalogue: Callable[[Path], Catalogue]
    check: Callable[[Path, Brand], None]
    log: Callable[[str], None]
    complete: Callable[[Report], Report] = lambda unchanged: unchanged
    show: Callable[[Report], None] = lambda _: None


@dataclass(frozen=True, slots=True)
class Result:
    """The report, and the new commit. `commit` is empty if nothing was committed."""

    report: Report
    commit: str = ""


def bump(request: Request, effects: SideEffects) -> Result:
    """Update the packages. If this fails or is interrupted, the work tree is unchanged.

    Raises:
        BumpError: the tree has uncommitted changes, or the update was refused.
        StrakeError: resolving, building, checking or committing failed.
    """
    tree = WorkTree(request.root)
    scratch = request.scratch
    scratch.parent.mkdir(parents=True, exist_ok=True)
    busy = BumpError("another update is in progress in this tree", "wait for it to finish")
    with locks.held(scratch.with_name(f"{scratch.name}.lock"), create=0o666, busy=busy):
        head = tree.head()
        if changed := [path for path in tree.uncommitted() if path != str(reviews.FILE)]:
            more = f" and {len(changed) - 1} more" if len(changed) > 1 else ""
            raise BumpError(
                f"the work tree has uncommitted changes: {changed[0]}{more}",
                "commit or remove them; the update is built and checked on top of a commit",
            )
        shutil.rmtree(scratch, ignore_errors=True)
        keep_scratch = False
        try:
            clone = _check_out(tree, head, scratch)
            if (reviews_at_start := _read(tree.root / reviews.FILE)) is not None:
                files.write(clone.root / reviews.FILE, reviews_at_start)
            update_report = _relock(request, effects, clone, head)
            if not update_report.changes or request.dry_run:
                return Result(update_report)
            try:
                effects.check(clone.root, load_brand(clone.root / BRANDS / request.brand))
            except StrakeError:
                keep_scratch = True
                effects.log(f"your tree is unchanged; the update that failed is in {scratch}")
                raise
            _commit(tree, clone, head, reviews_at_start, update_report)
            return Result(update_report, tree.head())
        finally:
            if not keep_scratch:
                shutil.rmtree(scratch, ignore_errors=True)


def _check_out(tree: WorkTree, commit: str, target: Path) -> WorkTree:
    """Create a clone that borrows the tree's git objects instead of copying its history."""
    argv = ("git", "-c", "safe.directory=*", "rev-parse", "--git-path", "objects")
    objects = tree.root / run(argv, cwd=tree.root).text.removesuffix("\n")
    clone = WorkTree(target)
    clone.init()
    (target / ".git/objects/info/alternates").write_bytes(os.fsencode(objects.resolve()) + b"\n")
    clone.check_out(commit)
    return clone


def _relock(request: Request, effects: SideEffects, clone: WorkTree, head: str) -> Report:
    """Write the new locks in the clone, and return the report.

    The holds are checked twice: against the old locks before anything is resolved, and against the
    new locks once they are written. If no lock changes, the report has no changes, and is shown
    only if it has holds to list.
    """
    names = _brands_to_lock(request, clone)
    brands = [load_brand(clone.root / BRANDS / name) for name in names]
    all_holds = holds.load(brand.directory for brand in brands)
    hold_check = HoldCheck(request.root, effects.log, request.product, request.brand)
    hold_check.require_current()
    hold_check.require_met()
    locked = (package for name in names for package in archive.locked_at(clone, head, name))
    # The report compares with the old packages, which Debian may have deleted by now.
    archive.restore(locked, request.repository, request.store)
    catalogue = effects.catalogue(clone.root)
    plan = relock.plan(
        clone.root,
        brands,
        request.only,
        catalogue,
        built=load_brand(clone.root / BRANDS / request.brand),
        frozen_base=request.frozen_base,
        holds=all_holds,
    )
    if not plan.locks:
        unchanged = Report(holds=all_holds, kept_back=plan.kept_back)
        if all_holds:
            effects.show(unchanged)
        return unchanged
    changes = report.changes(plan, catalogue)
    # Writing a lock returns its gaps: the sources and copyright notices that were not found. The
    # report warns of the gaps only for a lock that some brand is built from (`is_used`).
    source_gaps = [(new_lock.is_used, relock.write(new_lock, catalogue)) for new_lock in plan.locks]
    hold_check.require_met(clone.root)
    warnings = dict.fromkeys(
        line for is_used, gaps in source_gaps if is_used for line in gaps.lines()
    )
    notes = relock.record_installations(clone.root, request.store, plan.locks)
    warnings |= dict.fromkeys((*databases.major_versions(changes), *notes))
    update_report = effects.complete(Report(changes, tuple(warnings), all_holds, plan.kept_back))
    effects.show(update_report)
    is_base_changed = any(
        new_lock.path == commands.lock_path(clone.root, new_lock.architecture)
        for new_lock in plan.locks
    )
    if is_base_changed and (clone.root / reviews.FILE).exists():
        _update_reviews(clone.root, update_report, catalogue)
    return update_report


def _brands_to_lock(request: Request, clone: WorkTree) -> list[str]:
    all_brands = sorted(path.parent.name for path in (clone.root / BRANDS).glob("*/brand.toml"))
    return [request.brand] if request.frozen_base else all_brands


def _update_reviews(root: Path, update_report: Report, catalogue: Catalogue) -> None:
    """Update `reviews.FILE` for the new locks of the base, which all brands share."""

    def has_scripts(package: LockedPackage) -> bool:
        paths = fetch.ensure([package], catalogue.store, choice=catalogue.downloads)
        return bool(Deb(paths[package.name]).scripts())

    path = root / reviews.FILE
    names = commands.architectures_of(commands.package_list_path(root))
    locked = [lock.load(commands.lock_path(root, name)) for name in names]
    before = textfile.read(path)
    # A change's name may have an architecture, as in `openssl:arm64`.
    changed = {change.name.partition(":")[0] for change in update_report.changes}
    if (after := reviews.updated(before, locked, changed, has_scripts)) != before:
        settings.rewrite(path, after)


def _commit(
    tree: WorkTree, clone: WorkTree, head: str, reviewed: bytes | None, update_report: Report
) -> None:
    """Copy the clone's changes into the tree and commit them. On failure, restore the files.

    `head` and `reviewed` are the tree's commit and the content of `reviews.FILE` from when the
    update began. The build takes long, so the user may have worked in the tree meanwhile. A new
    commit, or an edit of a file that the update also changes, raises BumpError. Edits of other
    files are left alone.
    """
    paths = [Path(name) for name in clone.uncommitted()]
    edited = {Path(name) for name in tree.uncommitted()} - {reviews.FILE}
    if _read(tree.root / reviews.FILE) != reviewed:
        edited.add(reviews.FILE)
    if tree.head() != head or edited.intersection(paths):
        raise BumpError(
            "the work tree changed during the update, so nothing was committed",
            "run the command again; it reuses the results of the build",
        )
    body = _message_body(update_report)
    try:
        for path in paths:
            (tree.root / path).parent.mkdir(parents=True, exist_ok=True)
            files.write(tree.root / path, (clone.root / path).read_bytes())
        tree.commit(f"{update_report.subject()}\n\n{body}", *paths)
    except BaseException:
        with suppress(GitError):
            # If HEAD has moved, the commit was made before the interruption, and stays.
            if tree.head() == head:
                _restore(tree, paths, reviewed)
        raise


def _message_body(update_report: Report) -> str:
    body = update_report.text()
    if len(body.encode()) > _MESSAGE_BYTES:
        # List at most 100 security fixes for each package, and then cut off what is still too long.
        short = tuple(replace(change, fixes=change.fixes[:100]) for change in update_report.changes)
        body = (
            replace(update_report, changes=short).text()[:_MESSAGE_BYTES]
            + "\n\nThis list is shortened."
        )
    return body


def _restore(tree: WorkTree, paths: Sequence[Path], reviewed: bytes | None) -> None:
    for path in paths:
        tree.restore(path)
    if reviewed is not None and reviews.FILE in paths:
        files.write(tree.root / reviews.FILE, reviewed)


def _read(path: Path) -> bytes | None:
    return path.read_bytes() if path.exists() else None
