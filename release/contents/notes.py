"""What has changed in the sources between two commits, as release notes tell it.

The engineers' own text comes first, and then the fixes. A fix is a commit whose subject starts with
"Fix", or a package update from a Debian security suite.

`notes` writes the file that is part of a release. It covers the changes since the previous cut, and
depends only on the git history, so that every clone generates the same text. Each channel also gets
notes of its own, from `release.workflows.comparison.changes`.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from release.contents import written_notes
from release.contents.artifacts import BRANDS
from release.markdown import escape, sections_as_markdown
from release.source_tree.git import Change, WorkTree, reverts
from release.source_tree.versions import FILE
from services.lib.release.debian_version import compare
from services.lib.release.version import Version, VersionError, parse_version_file
from services.lib.text.controls import blank_controls
from tools.brand import Brand
from tools.debian import lock

LOCK = Path("os/packages/packages.lock")
CARRY_SUBJECT = "Take the current keys and channels"
"""The subject of the commit with which a hotfix branch starts."""

_BRAND_LOCKS = {"packages.lock": "brand", "modules/packages.lock": "modules"}
"""The locks in a brand's directory. Each maps to the name of its package set that is shipped."""
_TOOL_SUBJECT = re.compile(
    rf"(Cut|Sign the UKI of) \d+\.\d\.\d+|Cut the first release of \S+|{CARRY_SUBJECT}"
)
"""The subjects of the commits that the release tools make, such as "Cut 402.0.0"."""
_BUMPED = re.compile(
    r".+/(packages\.lock|sources\.lock|notices\.json|maintainer-scripts\.toml|inventory\.json)"
    r"|os/inventory/.+"
)
"""The files that `bump` commits."""
_FIX = "Fix "
_SECURITY = "-security"


@dataclass(frozen=True, slots=True)
class SourceChanges:
    """The changes between two commits.

    Attributes:
        text: what engineers have written for the notes, in Markdown.
        subjects: the subjects of the commits, newest first.
        packages: the changed packages, except for the `security_updates`.
        is_known: False if the history could not be read.
    """

    text: str = ""
    subjects: tuple[str, ...] = ()
    packages: tuple[lock.Change, ...] = ()
    security_updates: tuple[lock.Change, ...] = ()
    is_known: bool = True

    def with_packages(self, more: Iterable[lock.Change]) -> SourceChanges:
        """Return a copy whose `packages` also has each change in `more` that is not yet listed."""
        known = {_versions(change) for change in (*self.packages, *self.security_updates)}
        new = {_versions(change): change for change in more if _versions(change) not in known}
        packages = sorted((*self.packages, *new.values()), key=_versions)
        return replace(self, packages=tuple(packages))

    def sections(self) -> Iterator[tuple[str, tuple[str, ...]]]:
        """Yield the title and the plain-text lines of each section."""
        fixes = [f"{change}, a security update" for change in self.security_updates]
        fixes += [subject for subject in self.subjects if subject.startswith(_FIX)]
        if fixes:
            yield "Fixes", tuple(fixes)
        others = tuple(subject for subject in self.subjects if not subject.startswith(_FIX))
        if self.is_known:
            yield "Changes", others or ("No others." if fixes else "None.",)
        if self.packages:
            yield "Packages", tuple(map(str, self.packages))
        elif self.is_known:
            yield "Packages", ("No others changed." if self.security_updates else "None changed.",)


def notes(tree: WorkTree, brand: Brand, version: Version) -> str:
    """Return the release notes for the checked-out version. Raises GitError, LockError."""
    tree.require_full_history()
    start, since = previous_cut(tree, brand, version)
    changes = source_changes(tree, brand, start, "HEAD", (since, version))
    parts = [f"# {escape(brand.pretty_name(version))}", changes.text]
    if since:
        parts += [f"Changes from {since} to {version}.", sections_as_markdown(changes.sections())]
    else:
        parts.append("The first release.")
    return "\n\n".join(filter(None, parts)) + "\n"


def source_changes(
    tree: WorkTree, brand: Brand, start: str, end: str, versions: tuple[Version | None, Version]
) -> SourceChanges:
    """Return the changes from the commit `start` to the commit `end`. Raises GitError, LockError.

    `versions` are those of the two commits. For a first release, `start` is "", and the result has
    only the engineers' text.
    """
    text = written_text(tree, brand, start, end, versions)
    if not start:
        return SourceChanges(text)
    commits = _with_merges(tree, brand, tree.changes(f"{start}..{end}", merges=True))
    # If `start` is a hotfix, it has cherry-picks of some of these commits, which are then not new.
    # A cherry-pick has the same author date and subject as its original.
    cherry_picked = {
        (commit.authored, commit.subject) for commit in tree.changes(f"{end}..{start}")
    }
    # A commit that was reverted within the range is left out. The revert is still listed, because
    # some machines may have run a release that had the commit.
    reverted = set[str]().union(*reverts(commits).values())
    subjects = tuple(
        _without_base_brand(commit.subject, brand)
        for commit in commits
        if commit.id not in reverted
        if (commit.authored, commit.subject) not in cherry_picked and _concerns_users(commit, brand)
    )
    packages = list(_package_changes(tree, brand, start, end))
    return SourceChanges(
        text,
        subjects,
        tuple(change for change, is_fix in packages if not is_fix),
        tuple(change for change, is_fix in packages if is_fix),
    )


def _concerns_users(commit: Change, brand: Brand) -> bool:
    """Return whether a commit's subject belongs in a brand's release notes.

    Left out are the commits that the release tools make, such as cuts and package updates, and the
    commits that change only other brands or the brand's notes. An empty commit is listed.
    """
    if _TOOL_SUBJECT.fullmatch(commit.subject):
        return False
    if not commit.paths:
        return True
    if commit.subject.startswith("Update ") and all(map(_BUMPED.fullmatch, commit.paths)):
        return False
    own = BRANDS / brand.directory.name
    note_paths = {(own / path).as_posix() for path in _notes_in(commit, brand)}
    paths = map(Path, set(commit.paths) - note_paths)
    return any(path.is_relative_to(own) or not path.is_relative_to(BRANDS) for path in paths)


def _with_merges(tree: WorkTree, brand: Brand, commits: Sequence[Change]) -> list[Change]:
    """Put each merge that has a title in the place of the commits that it brought in.

    A merge of the base, which does not have the brand, leaves its commits listed.
    """
    by_id = {commit.id: commit for commit in commits}
    merged: set[str] = set()
    listed = []
    for commit in commits:
        if commit.id in merged:
            continue
        if len(commit.parents) < 2:
            listed.append(commit)
            continue
        title = _title_of_merge(commit)
        if title and tree.has_path(commit.parents[1], BRANDS / brand.directory.name):
            brought_in = tree.changes(f"{commit.parents[0]}..{commit.id}", merges=True)
            ids = {change.id for change in brought_in}
            merged |= ids
            paths = {path for commit_id in ids & by_id.keys() for path in by_id[commit_id].paths}
            body = commit.message.partition("\n")[2]
            listed.append(replace(commit, message=f"{title}\n{body}", paths=tuple(paths)))
    return listed


def _title_of_merge(merge: Change) -> str:
    """Return what a merge is about, or "" if it has only the message that git proposes."""
    if not merge.subject.startswith("Merge "):
        return merge.subject
    # GitHub and GitLab put the title of the request into the first line of the body.
    is_request = (
        merge.subject.startswith("Merge pull request") or "See merge request" in merge.message
    )
    body = merge.message.partition("\n")[2].strip()
    return body.partition("\n")[0] if is_request else ""


def written_text(
    tree: WorkTree, brand: Brand, start: str, end: str, versions: tuple[Version | None, Version]
) -> str:
    """Return the engineers' notes of the releases after `start`, up to `end`. Raises GitError.

    The notes have the corrections that HEAD has made since `end`.
    """
    commits = tree.changes(f"{start}..{end}") if start else ()
    released = [written_files(tree, brand, commit) for commit in (*_cuts_among(commits), end)]
    afterwards = tree.changes(f"{end}..HEAD")
    later = list(_with_corrections(tree, brand, released[-1], afterwards))
    reverted = {
        path
        for commit in (*commits, *afterwards)
        if "This reverts commit" in commit.message
        for path in _notes_in(commit, brand)
    }
    known = written_files(tree, brand, start) if start else {}
    return written_notes.new_text(known, released, later, versions, reverted)


def _with_corrections(
    tree: WorkTree, brand: Brand, released: written_notes.Files, afterwards: Sequence[Change]
) -> Iterator[written_notes.Files]:
    """Yield a release's notes as corrected at each later cut and at HEAD, if any is corrected."""
    corrected = {path for commit in afterwards for path in _notes_in(commit, brand)}
    if not corrected:
        return
    # HEAD may be on another branch, where the other files are older than in the release.
    kept = {path: text for path, text in released.items() if path not in corrected}
    for commit in (*_cuts_among(afterwards), "HEAD"):
        files = written_files(tree, brand, commit)
        yield kept | {path: files[path] for path in corrected & files.keys()}


def _cuts_among(commits: Sequence[Change]) -> list[str]:
    """Return the IDs of the commits that change the version file, oldest first."""
    return [commit.id for commit in reversed(commits) if FILE.as_posix() in commit.paths]


def _notes_in(commit: Change, brand: Brand) -> list[str]:
    """Return the files of notes that a commit changes, by their paths in the brand's directory."""
    own = f"{(BRANDS / brand.directory.name).as_posix()}/"
    paths = (path.removeprefix(own) for path in commit.paths if path.startswith(own))
    return list(filter(written_notes.is_note, paths))


def written_files(tree: WorkTree, brand: Brand, commit: str) -> written_notes.Files:
    """Return the brand's files of notes at a commit. Raises GitError."""
    own = BRANDS / brand.directory.name
    found = tree.read_files(commit, own / written_notes.DIRECTORY, own / written_notes.SINGLE_FILE)
    texts = {}
    for path, data in found.items():
        name = path.relative_to(own).as_posix()
        if written_notes.is_note(name):
            text = data[: written_notes.MAX_BYTES].decode("utf-8", "replace")
            texts[name] = written_notes.publishable(text)
    return texts


def _package_changes(
    tree: WorkTree, brand: Brand, start: str, end: str
) -> Iterator[tuple[lock.Change, bool]]:
    """Yield each change of a locked package, and whether it is a security fix."""
    directory = BRANDS / brand.directory.name
    shipped = {LOCK: "image", **{directory / path: name for path, name in _BRAND_LOCKS.items()}}
    for path, set_name in shipped.items():
        before, after = (_locked_set(tree, commit, path, set_name) for commit in (start, end))
        from_security_suite = {
            package.name for package in after.packages if package.suite.endswith(_SECURITY)
        }
        for change in lock.changes(before, after):
            is_update = bool(change.before and change.after) and _is_newer(change)
            yield change, change.name in from_security_suite and is_update


def _is_newer(change: lock.Change) -> bool:
    return compare(change.after, change.before) > 0


def _versions(change: lock.Change) -> tuple[str, str, str]:
    return change.name, change.before, change.after


def _locked_set(tree: WorkTree, commit: str, path: Path, set_name: str) -> lock.Lock:
    if not tree.has_path(commit, path):
        return lock.Lock(0, (), (), {})
    locked = lock.parse(tree.read(commit, path), str(path))
    return replace(
        locked, packages=tuple(package for package in locked.packages if set_name in package.sets)
    )


def _without_base_brand(subject: str, brand: Brand) -> str:
    """Remove from a commit's subject the words that a brand's releases must not contain.

    For the brand Acme, which bans "strake", "Fix strake's boot" becomes "Fix Acme's boot". A longer
    word that contains a banned one cannot be translated, so "Fix strakectl" becomes "Fix …".
    """
    banned = [word.lower() for word in brand.clean.words]

    def shown(match: re.Match[str]) -> str:
        word = match[0].lower()
        if word in banned:
            return brand.name
        return "…" if any(part in word for part in banned) else match[0]

    text = re.sub(r"\w+", shown, blank_controls(written_notes.publishable(subject)))
    for phrase in banned:  # A banned phrase of several words was not matched above.
        text = re.sub(re.escape(phrase), "…", text, flags=re.IGNORECASE)
    return text


def previous_cut(tree: WorkTree, brand: Brand, version: Version) -> tuple[str, Version | None]:
    """Return the commit and the version of the brand's newest cut other than `version`.

    Return ("", None) if there is none. Raises GitError.
    """
    for commit, cut_version in cuts(tree, brand):
        if cut_version != version:
            return commit, cut_version
    return "", None


def cuts(tree: WorkTree, brand: Brand) -> Iterator[tuple[str, Version]]:
    """Yield the commit ID and version of each release of a brand, newest first.

    A cut is normally a commit that changes the version file. But a brand's first release may keep
    the version that the tree already has. That cut is an empty commit with a subject such as "Cut
    the first release of acme".

    Commits up to the one that adds the brand are skipped, and so are those whose version file is
    invalid. Raises GitError.
    """
    changed = set(tree.log("HEAD", FILE))
    for commit in tree.log("HEAD"):
        if commit not in changed and commit.subject != first_cut_subject(brand):
            continue
        if not tree.has_path(f"{commit.id}^", BRANDS / brand.directory.name):
            continue
        try:
            yield commit.id, parse_version_file(tree.read(commit.id, FILE), str(FILE)).version
        except VersionError:
            continue


def first_cut_subject(brand: Brand) -> str:
    """Return the subject of the empty commit that marks a first release without a version bump."""
    return f"Cut the first release of {brand.directory.name}"
