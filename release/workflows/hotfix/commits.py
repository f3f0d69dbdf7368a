"""Find the commits of one release that another release lacks, although both have their own branch.

A release has a commit if any of these holds:

- The commit is among its ancestors.
- One of its ancestors makes the same change, or has the same author date and subject, as a
  cherry-pick has even after a conflict.
- The message of either commit says "cherry picked from commit" and names the other, or both name
  the same third one.
- Every file that the commit changed is the same in both releases, as after a squash.

A commit that was reverted counts on neither side. Nor do the commits that the release commands
make: package updates are compared by their versions instead.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence

from release.contents.notes import CARRY_SUBJECT
from release.source_tree.git import Change, WorkTree, reverts

_PICKED = re.compile(r"cherry picked from commit ([0-9a-f]{7,64})")
_BOOKKEEPING = re.compile(
    r"release/version\.toml|os/rootfs/maintainer-scripts\.toml|os/inventory/[^/]+\.json"
    r"|os/(packages|brands/[^/]+)/([a-z0-9]+/)?(packages\.lock|sources\.lock|notices\.json)"
    r"|os/brands/[^/]+/((audit|holds)\.toml|release-notes\.md|inventory\.json)"
    r"|os/brands/[^/]+/(keys/secure-boot\.json|trust/.+)"
    r"|\.github/.+|\.gitlab-ci\.yml"
)
_BRAND = re.compile(r"os/brands/([^/]+)/.+")


def missing(tree: WorkTree, old: str, new: str, brand: str) -> list[Change]:
    """Return the commits of `old` that `new` lacks, oldest first. Raises GitError."""
    only_in_old = [
        each
        for each in _in_effect(tree.changes(f"{new}..{old}"))
        if each.subject != CARRY_SUBJECT and _relevant(each.paths, brand)
    ]
    if not only_in_old:
        return []
    only_in_new = _in_effect(tree.changes(f"{old}..{new}"))
    touched = {path for each in only_in_old for path in each.paths}
    overlapping = [each for each in only_in_new if touched.intersection(each.paths)]
    patches = tree.patch_ids([each.id for each in (*only_in_old, *overlapping)])
    new_patch_ids = {patches[each.id] for each in overlapping if each.id in patches}
    new_dates_and_subjects = {(each.authored, each.subject) for each in only_in_new}
    new_names = {name for each in only_in_new for name in _names(each)}
    differing_paths = tree.differing_paths(old, new)
    return [
        each
        for each in reversed(only_in_old)
        if patches.get(each.id) not in new_patch_ids
        and (each.authored, each.subject) not in new_dates_and_subjects
        and not any(a.startswith(b) or b.startswith(a) for a in _names(each) for b in new_names)
        and differing_paths.intersection(_relevant(each.paths, brand))
    ]


def _names(change: Change) -> list[str]:
    """Return a commit's ID, and the IDs that its message says it was cherry-picked from."""
    return [change.id, *_PICKED.findall(change.message)]


def _in_effect(newest_first: Sequence[Change]) -> list[Change]:
    """Leave out each commit that another one in the list reverts, together with that one."""
    undone = reverts(newest_first)
    void = set(undone).union(*undone.values())
    return [each for each in newest_first if each.id not in void]


def _relevant(paths: Iterable[str], brand: str) -> list[str]:
    """Return the paths that are neither bookkeeping nor another brand's."""
    return [
        path
        for path in paths
        if not _BOOKKEEPING.fullmatch(path)
        and not ((match := _BRAND.fullmatch(path)) and match[1] != brand)
    ]
