"""Generate Markdown release notes that list the changes since the previous release.

Fixes come first. A fix is a commit whose subject starts with "Fix", or a package update from a
Debian security suite. The full diff of two releases, including CVE IDs, is on the repository's web
pages instead. The notes depend only on the git history, so every clone generates the same text.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from release.contents.artifacts import BRANDS
from release.markdown import escape, escape_prose
from release.source_tree.git import Commit, WorkTree
from release.source_tree.versions import FILE
from services.lib.release.version import Version, VersionError, parse_version_file
from tools.brand import Brand
from tools.debian import lock

LOCK = Path("os/packages/packages.lock")
_BRAND_LOCKS = {"packages.lock": "brand", "modules/packages.lock": "modules"}
"""The locks in a brand's directory, and the set of each that a release ships."""
_CUT, _FIX = "Cut ", "Fix "
_SECURITY = "-security"


def notes(tree: WorkTree, brand: Brand, version: Version) -> str:
    """Return the release notes for the checked-out version. Raises GitError, LockError."""
    tree.require_full_history()
    start = previous(tree, brand, version)
    commits = tree.log(f"{start}..HEAD" if start else "HEAD")
    fixes: list[str] = []
    packages: list[str] = []
    for change, is_fix in _package_changes(tree, brand, start) if start else ():
        (fixes if is_fix else packages).append(change)
    own = [each for each in commits if not _mentions_base_brand(each.subject, brand)]
    return render(brand.pretty_name(version), own, packages, bool(start), fixes)


def _package_changes(tree: WorkTree, brand: Brand, start: str) -> Iterator[tuple[str, bool]]:
    """Yield each change of a package since the commit `start`, and whether it is a security fix."""
    directory = BRANDS / brand.directory.name
    shipped = {LOCK: "image", **{directory / path: name for path, name in _BRAND_LOCKS.items()}}
    for path, set_name in shipped.items():
        before, now = (_locked_set(tree, commit, path, set_name) for commit in (start, "HEAD"))
        urgent = {package.name for package in now.packages if package.suite.endswith(_SECURITY)}
        for change in lock.changes(before, now):
            yield str(change), change.name in urgent and change.before not in ("", change.after)


def _locked_set(tree: WorkTree, commit: str, path: Path, set_name: str) -> lock.Lock:
    if not tree.has_path(commit, path):
        return lock.Lock(0, (), (), {})
    found = lock.parse(tree.read(commit, path), str(path))
    return replace(found, packages=tuple(p for p in found.packages if set_name in p.sets))


def _mentions_base_brand(subject: str, brand: Brand) -> bool:
    """Return whether a commit subject would leak the base brand's name into this brand's notes."""
    return any(word.lower() in subject.lower() for word in brand.clean.words)


def previous(tree: WorkTree, brand: Brand, version: Version) -> str:
    """Return the commit of the brand's previous release, or "" if none. Raises GitError."""
    return next((commit for commit, found in cuts(tree, brand) if found != version), "")


def cuts(tree: WorkTree, brand: Brand) -> Iterator[tuple[str, Version]]:
    """Yield the commit ID and version of each release of a brand, newest first.

    The version that the tree had when the brand was added does not count as a release, unless a
    commit with the subject from `first_cut_subject` marks it as released. Raises GitError.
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
    return f"{_CUT}the first release of {brand.directory.name}"


def render(
    title: str,
    commits: Sequence[Commit],
    packages: Sequence[str],
    has_previous: bool,
    security_updates: Sequence[str] = (),
) -> str:
    """Format the release notes. `security_updates` lists the packages with security fixes."""
    lines = [f"# {escape(title)}", ""]
    if not has_previous:
        return "\n".join([*lines, "The first release.", ""])
    subjects = [escape_prose(each.subject) for each in commits if not each.subject.startswith(_CUT)]
    fixes = [f"{line}, a security update" for line in security_updates]
    fixes += [subject for subject in subjects if subject.startswith(_FIX)]
    changes = [subject for subject in subjects if not subject.startswith(_FIX)]
    if fixes:
        lines += _section("Fixes", fixes)
    lines += _section("Changes", changes or ["None."])
    lines += _section(
        "Packages", packages or ["No others changed." if security_updates else "None changed."]
    )
    return "\n".join(lines)


def _section(title: str, rows: Sequence[str]) -> list[str]:
    return [f"## {title}", "", *(f"- {row}" for row in rows), ""]
