"""Push a cut's commits before it publishes, so that no release depends on one runner's disk."""

from collections.abc import Callable

from release.errors import RefusedError
from release.source_tree.git import GitError, WorkTree

_ATTEMPTS = 3
_HINT = (
    "nothing was published; the branch's protection must let this login push, as "
    "docs/release/ci.md describes"
)


def require_pushable(tree: WorkTree) -> None:
    """Raise RefusedError unless the branch is current, and the login may write to `origin`."""
    if not (tree.branch() and tree.origin()):
        raise RefusedError("--push needs a branch, and a remote named origin")
    try:
        tree.push(f"HEAD:refs/heads/{tree.branch()}", dry_run=True)
    except GitError as error:
        raise RefusedError(
            f"cannot push {tree.branch()} to origin",
            "nothing was built; pull if the branch is behind, and check that the login may write",
        ) from error


def _merged(tree: WorkTree, theirs: str, commit: str, branch: str) -> str:
    try:
        return tree.merged(theirs, commit, f"Merge a cut into {branch}")
    except GitError as error:
        raise RefusedError(
            f"{branch} has moved during the cut, and cannot be merged with it",
            "nothing was published; cut again from the branch's newest commit",
        ) from error


def push_commit(
    tree: WorkTree, commit: str, check_merge: Callable[[str], None] = lambda _: None
) -> None:
    """Add a commit to the current branch in `origin`. The work tree stays as it is.

    If the branch has moved, the commit is merged and not rebased, because the release names it.
    `check_merge` receives that merge, and raises an error to prevent the push.

    Raises:
        RefusedError: the push was refused, or the merge has a conflict.
    """
    branch = tree.branch()
    theirs = f"refs/remotes/origin/{branch}"
    for attempt in range(1, _ATTEMPTS + 1):
        tree.try_fetch_origin()
        tip = commit
        if tree.resolve(theirs) and not tree.is_ancestor(theirs, commit):
            tip = _merged(tree, theirs, commit, branch)
            check_merge(tip)
        try:
            tree.push(f"{tip}:refs/heads/{branch}")
            return
        except GitError as error:
            if attempt == _ATTEMPTS:
                raise RefusedError(
                    f"origin refuses the cut's commits on {branch}", _HINT
                ) from error
