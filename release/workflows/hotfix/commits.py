"""Find the commits of one release that another release lacks.

The releases may be on different branches, where the same fix has different commit IDs. So a release
is taken to have a commit in each of these cases:

- The commit is among its ancestors.
- One of its ancestors has the same diff as the commit, according to `git patch-id`.
- One of its ancestors has the same author date and subject as the commit. A cherry-pick keeps both,
  even if a conflict has changed the diff.
- One of its ancestors says "cherry picked from commit" and names the commit, or the other way
  round, or both say that they were picked from the same third commit.
- Every file that the commit changed is the same in both releases, as after a squash.

A commit and its revert are both ignored, in either release. So is a commit that changes only other
brands or `_BOOKKEEPING` files, such as the version file and the package locks. Package updates are
compared by their versions elsewhere. The commit with which every hotfix branch starts, whose
subject is `CARRY_SUBJECT`, is ignored too.
"""

import re
from collections.abc import Iterable, Sequence

from release.contents.notes import CARRY_SUBJECT
from release.source_tree.git import Change, WorkTree, reverts

_PICKED = re.compile(r"cherry picked from commit ([0-9a-f]{7,64})")
_BOOKKEEPING = re.compile(
    r"release/version\.toml|os/rootfs/maintainer-scripts\.toml|os/inventory/[^/]+\.json"
    r"|os/(packages|brands/[^/]+)/([a-z0-9]+/)?(packages\.lock|sources\.lock|notices\.json)"
    r"|os/brands/[^/]+/((audit|holds)\.toml|release-notes(\.md|/.+)|inventory\.json)"
    r"|os/brands/[^/]+/(keys/secure-boot\.json|trust/.+)"
    r"|\.github/.+|\.gitlab-ci\.yml"
)
_BRAND = re.compile(r"os/brands/([^/]+)/.+")


def missing(tree: WorkTree, old: str, new: str, brand: str) -> list[Change]:
    """Return the commits of `old` that `new` lacks, oldest first. Raises GitError."""
    only_in_old = [
        change
        for change in _in_effect(tree.changes(f"{new}..{old}"))
        if change.subject != CARRY_SUBJECT and _relevant(change.paths, brand)
    ]
    if not only_in_old:
        return []
    only_in_new = _in_effect(tree.changes(f"{old}..{new}"))
    touched = {path for change in only_in_old for path in change.paths}
    overlapping = [change for change in only_in_new if touched.intersection(change.paths)]
    patches = tree.patch_ids([change.id for change in (*only_in_old, *overlapping)])
    new_patch_ids = {patches[change.id] for change in overlapping if change.id in patches}
    new_dates_and_subjects = {(change.authored, change.subject) for change in only_in_new}
    new_names = {name for change in only_in_new for name in _names(change)}
    differing_paths = tree.differing_paths(old, new)

    def is_in_new(change: Change) -> bool:
        has_same_diff = patches.get(change.id) in new_patch_ids
        has_same_date_and_subject = (change.authored, change.subject) in new_dates_and_subjects
        is_cherry_picked = _is_named(change, new_names)
        has_same_files = not differing_paths.intersection(_relevant(change.paths, brand))
        return has_same_diff or has_same_date_and_subject or is_cherry_picked or has_same_files

    return [change for change in reversed(only_in_old) if not is_in_new(change)]


def _names(change: Change) -> list[str]:
    """Return a commit's ID, and the IDs that its message says it was cherry-picked from."""
    return [change.id, *_PICKED.findall(change.message)]


def _is_named(change: Change, ids: set[str]) -> bool:
    # A message may abbreviate a commit ID, so IDs are compared as prefixes.
    return any(
        own.startswith(other) or other.startswith(own) for own in _names(change) for other in ids
    )


def _in_effect(newest_first: Sequence[Change]) -> list[Change]:
    """Return the commits, but leave out those that are reverted, and the reverts that undo them."""
    undone = reverts(newest_first)  # For each revert, the commits of the list that it undoes.
    void = set(undone).union(*undone.values())
    return [change for change in newest_first if change.id not in void]


def _relevant(paths: Iterable[str], brand: str) -> list[str]:
    """Return the paths that are neither bookkeeping nor another brand's."""
    return [
        path
        for path in paths
        if not _BOOKKEEPING.fullmatch(path) and not _is_of_other_brand(path, brand)
    ]


def _is_of_other_brand(path: str, brand: str) -> bool:
    match = _BRAND.fullmatch(path)
    return match is not None and match[1] != brand
