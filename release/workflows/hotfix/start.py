"""Switch to a branch at a published release's commit, ready for a fix and a cut.

For example, stable offers 400.0.0, and the user runs `./strake hotfix stable`. `start` then:

1. Finds the release's commit in its signed provenance, or else by its tag.
2. Restores the release's Debian packages from the repository's archive.
3. Creates or resumes the branch `hotfix/stable-400.0.0`.
4. Commits the current keys and channels there (`carry`), since they may have changed.
"""

import fnmatch
import itertools
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from release.branding.pipelines import github, gitlab
from release.errors import FIRST_CUT
from release.repository import DamagedError, Repository, State
from release.source_tree import versions
from release.source_tree.git import GitError, WorkTree
from release.workflows.hotfix import carry, contents
from release.workflows.hotfix.checkout import Checkout
from release.workflows.hotfix.errors import HotfixError
from release.workflows.sources import archive
from services.lib.release.version import Version, VersionFile, parse_version_file
from services.lib.text.plural import counted
from services.lib.trust.layout import CHANNELS, Offer, recommended_first
from tools.brand import Brand
from tools.debian import store as stores


@dataclass(frozen=True, slots=True)
class Request:
    """The parameters of a hotfix.

    Attributes:
        release: the version to fix, or the channel whose current release is meant.
        channel: the channel that the hotfix is for. If it is empty, that of the release is used.
        store: the cache of Debian packages.
    """

    checkout: Checkout
    brand: Brand
    repository: Repository
    release: Version | str
    store: Path
    channel: str = ""


@dataclass(frozen=True, slots=True)
class Started:
    """The branch that is checked out now.

    Attributes:
        commit: the release's commit in the user's repository.
        previous: the branch that was checked out before, or its commit.
        resumed: whether the branch existed, here or in `origin`.
        restored: the number of packages that came from the archive.
    """

    version: Version
    channel: str
    branch: str
    commit: str
    previous: str
    resumed: bool
    restored: int


def start(request: Request, log: Callable[[str], None]) -> Started:
    """Check out the hotfix branch. If this fails, the checkout is as it was.

    Raises:
        HotfixError: the release or its commit cannot be found, or the tree is not clean.
        StrakeError: another step failed.
    """
    checkout = request.checkout
    tree = request.checkout.own
    tree.require_full_history()
    if changed := tree.uncommitted():
        raise HotfixError(
            f"the work tree has uncommitted changes: {_first_of(changed)}",
            "commit or remove them; a hotfix checks out another commit",
        )
    request.repository.store.refuse_moved()
    state = request.repository.state()
    if state is None:
        raise HotfixError(
            "nothing is published yet", f"start with {FIRST_CUT}", command="./strake cut alpha"
        )
    carry.require_current_keys(request.repository.keys)
    version, release_channels = _locate(state, request.release)
    built_commit, commit = _commit(request, state, version, release_channels)
    version_file = _version_file(checkout, commit)
    channel = _target_channel(request, version_file, release_channels)
    versions.require_channel(version_file, channel)
    require_supported_base(checkout.built, built_commit)
    _warn_about_newer(state, channel, version, log)
    release_channel = state.channel(release_channels[0])
    offer = release_channel.offer(version) if release_channel else None
    restored = _restore_packages(request, built_commit, offer, log)
    previous = tree.branch() or tree.head()
    branch, existing_tip = _branch(checkout, state, channel, version, commit)
    _switch(request, branch, existing_tip or commit, log)
    try:
        if checkout.tag(version, built_commit, request.brand.pretty_name(version)):
            log(f"added the missing tag {checkout.tag_name(version)}")
    except HotfixError as error:
        log(f"warning: {error.message}; {error.hint}")
    return Started(version, channel, branch, commit, previous, bool(existing_tip), restored)


def require_supported_base(tree: WorkTree, commit: str) -> None:
    """Raise HotfixError if a commit's release commands would ignore the published rules."""
    # Such a commit has the directory release/cut, which has since moved, and no release/rules.
    has_old_layout = tree.has_path(commit, Path("release/cut"))
    if has_old_layout and not tree.has_path(commit, Path("release/rules")):
        raise HotfixError(
            "a release on the base of 2027-01-02 or an earlier one cannot get a hotfix",
            "update the base on your main branch, and cut the fix there",
        )


def _locate(state: State, release: Version | str) -> tuple[Version, list[str]]:
    """Return the version to fix, and its channels, the recommended one first.

    For a channel's name, these are its current release and that channel. For a version, the
    channels are those that offer it. If none does, they are those that have withdrawn it.
    """
    names = recommended_first(state.channel_names())
    channels = {name: listing for name in names if (listing := state.channel(name))}
    if isinstance(release, str):
        if release in channels and (current := channels[release].current):
            return current.version, [release]
        raise _no_release_in(release)
    release_channels = [name for name, channel in channels.items() if channel.offer(release)]
    if not release_channels:
        release_channels = [
            name
            for name, channel in channels.items()
            if any(withdrawal.version == release for withdrawal in channel.withdrawn)
        ]
    if not release_channels:
        raise HotfixError(
            f"no channel contains {release}", "list the releases", command="./strake channels"
        )
    return release, release_channels


def _no_release_in(channel: str) -> HotfixError:
    if channel in CHANNELS:
        return HotfixError(f"{channel} has no release", "list them", command="./strake channels")
    return HotfixError(
        f"{channel} has no release",
        "start it from stable",
        command=f"./strake hotfix stable --channel {channel}",
    )


def _target_channel(
    request: Request, version_file: VersionFile, release_channels: list[str]
) -> str:
    """Return the channel that the hotfix is for."""
    if request.channel:  # `hotfix 400.0.0 --channel beta`
        return request.channel
    if isinstance(request.release, str):  # `hotfix stable`
        return request.release
    # `hotfix 400.0.0`. If that release was cut for a long-term channel, `line` names the channel.
    return version_file.line or release_channels[0]


def _commit(
    request: Request, state: State, version: Version, release_channels: list[str]
) -> tuple[str, str]:
    """Return the release's commit in `checkout.built`, and its counterpart in `checkout.own`.

    The two are the same, except in a product.
    """
    checkout = request.checkout
    tag = request.checkout.tag_name(version)
    channel = state.channel(release_channels[0])
    is_offered = bool(channel and channel.offer(version))
    try:
        built = contents.published_commit(
            request.repository.store, state, release_channels[0], version
        )
    except DamagedError:
        if is_offered:
            raise
        built = ""  # The files of a withdrawn release are removed after a while.
    if built and (own := checkout.find(built, fetch=True)):
        return built, own
    if built:
        raise HotfixError(
            f"{version} was cut from commit {built[:12]}, which is not in this clone"
            + (" or in origin" if checkout.own.origin() else ""),
            "push it from the clone that cut the release",
            command=f"git push origin {tag}",
        )
    # No provenance names the commit, so use the release's tag.
    if not checkout.own.resolve(f"refs/tags/{tag}"):
        checkout.fetch()
    own = checkout.own.resolve(f"refs/tags/{tag}")
    if not own or _version_file(checkout, own).version != version:
        raise HotfixError(
            f"the repository does not name the commit of {version}, and neither does a tag {tag}",
            f"find the commit in git log, and give it that tag: git tag {tag} COMMIT",
        )
    built = checkout.product.merged_commit(own) if checkout.product else own
    return built, own


def _version_file(checkout: Checkout, commit: str) -> VersionFile:
    path = checkout.version_path
    return parse_version_file(checkout.own.read(commit, path).lstrip("\ufeff"), str(path))


def _warn_about_newer(
    state: State, name: str, version: Version, log: Callable[[str], None]
) -> None:
    channel = state.channel(name)
    if channel is None:
        return
    if channel.current and channel.current.version > version:
        log(f"warning: {name} already has {channel.current.version}, which is newer than {version}")
    if (offer := channel.offer(version)) and offer.rollout < 100:
        log(
            f"note: {name} offers {version} to {offer.rollout} %, and its hotfix gets that share; "
            "to fix the other machines, start from the version that they run"
        )
    for gone in channel.withdrawn:
        if gone.version == version:
            log(f"note: {version} was withdrawn from {name}: {gone.why}")
        elif gone.version.build > version.build:
            log(
                f"warning: machines that run the withdrawn {gone.version} will not install this "
                f"hotfix, which has a lower version; to reach them, start from {gone.version}"
            )


def _restore_packages(
    request: Request, commit: str, offer: Offer | None, log: Callable[[str], None]
) -> int:
    """Copy the release's packages from the archive to the cache. Return how many were new.

    `offer` is the channel's entry for the release, and says which architectures it has. It is None
    for a withdrawn release, and the brand's present architectures are used then.
    """
    variants = [files.variant for files in offer.all_files] if offer else request.brand.variants
    used = {variant.architecture.debian for variant in variants}
    locked = archive.locked_at(request.checkout.built, commit, request.checkout.brand, used)
    restored = archive.restore(locked, request.repository.store.directory, request.store)
    image = {
        package.sha256: package for package in locked if package.sets and "image" in package.sets
    }
    absent = sorted(
        {
            package.name
            for package in image.values()
            if not stores.blob_path(request.store, package.sha256).exists()
        }
    )
    if absent:
        log(
            f"warning: neither the archive nor the cache has {counted(len(absent), 'package')} of "
            f"the image ({_first_of(absent)}); the build needs a mirror that still has them"
        )
    return restored


def _branch(
    checkout: Checkout, state: State, channel: str, version: Version, commit: str
) -> tuple[str, str]:
    """Return the branch's name, and its tip, which is "" if the branch has yet to be created.

    An existing branch is resumed if it contains the release's commit, and no hotfix has been
    published from it. Otherwise the next name is tried. For example, once 400.2.0 was published
    from hotfix/stable-400.0.0, another hotfix of 400.0.0 gets hotfix/stable-400.0.0-2, and so
    starts without the first fix.
    """
    tree = checkout.own
    published = contents.published_versions(state)
    for name in _names(checkout.branch_name(channel, version)):
        tip = tree.resolve(f"refs/heads/{name}") or tree.resolve(f"refs/remotes/origin/{name}")
        if not tip:
            return name, ""
        if tree.is_ancestor(commit, tip):
            # Each cut commits its version, so the version file's history shows the branch's cuts.
            cuts = tree.log(f"{commit}..{tip}", checkout.version_path)
            cut_versions = {_version_file(checkout, cut.id).version for cut in cuts} - {version}
            if cut_versions.isdisjoint(published):
                return name, tip
    raise AssertionError("the names do not end")


def _names(first: str) -> Iterator[str]:
    yield first
    yield from (f"{first}-{number}" for number in itertools.count(2))


def _switch(request: Request, branch: str, commit: str, log: Callable[[str], None]) -> None:
    """Check out the branch, and commit there the keys and channels of the previous HEAD.

    A new branch starts at `commit`. On a failure, the previous branch is checked out again, and a
    newly created branch is deleted.
    """
    tree = request.checkout.own
    before = tree.branch()
    head = tree.head()
    is_new = not tree.resolve(f"refs/heads/{branch}")
    policy = request.repository.keys.keyring.qualification
    # The keyring may define checks of the brand's own. Their programs are carried along with it.
    own_checks = policy.own if policy else ()
    checks = [name for check in own_checks for name in check.programs(request.brand.directory)]
    tree.switch(branch, commit if is_new else "")
    try:
        lines = request.brand.lines
        if before != branch and carry.carry(request.checkout, head, lines, log, checks):
            log("committed the current keys and channels, which have changed since the release")
    except BaseException:
        with suppress(GitError):
            tree.check_out(head)
            if before:
                tree.switch(before)
            if is_new:
                tree.delete_branch(branch)
        raise
    if is_new:
        _warn_of_old_pipelines(request.checkout, tree.differing_paths(head, commit), log)
    if left := tree.uncommitted():
        log(f"warning: this commit does not ignore {_first_of(left)}; a cut needs a clean tree")


def _warn_of_old_pipelines(
    checkout: Checkout, changed: frozenset[str], log: Callable[[str], None]
) -> None:
    """Warn if the CI pipelines have changed since the release.

    `carry` leaves the release's pipelines in place, because they must fit the release's commands.
    """
    for name, pattern in (("github", github.pattern), ("gitlab", gitlab.pattern)):
        if fnmatch.filter(changed, pattern(checkout.brand)):
            log(
                "warning: the pipelines have changed since the release, so this branch's jobs may "
                f"ask for old keys. To cut in CI, run `ci {name}` here, and commit the result."
            )


def _first_of(names: tuple[str, ...] | list[str]) -> str:
    return names[0] + (f" and {len(names) - 1} more" if len(names) > 1 else "")
