"""The user's git repository: where it has a release's commit, and its tags and hotfix branches.

Usually, the user works in the tree from which releases are built. A *product* is a brand in a git
repository of its own, which is merged with Strake's sources for a build. Its releases name commits
of that *merged tree*, while tags and branches are in the product's repository.
"""

import re
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from release.branding.product import MergedTree
from release.branding.product.history import VERSION
from release.contents.artifacts import BRANDS, DEFAULT_BRAND
from release.repository.last_seen import LastSeen
from release.source_tree import versions
from release.source_tree.git import GitError, WorkTree
from release.workflows.hotfix.errors import HotfixError
from services.lib.release.version import Version, parse_version
from tools.brand import Brand
from tools.image.boot.signatures import SIGNATURES_FILE

_MAIN_BRANCHES = ("origin/HEAD", "origin/main", "origin/master", "main", "master")


@dataclass(slots=True)
class Checkout:
    """The sources of a brand.

    Attributes:
        built: the tree that commands run in. Releases name its commits.
        brand: the name of the brand's directory.
        product: the product that `built` was merged from, or None if the user works in `built`.
    """

    built: WorkTree
    brand: str
    product: MergedTree | None = None
    _has_fetched: bool = field(default=False, init=False)

    @property
    def own(self) -> WorkTree:
        """The repository that the user works in."""
        return self.product.product if self.product else self.built

    @property
    def brand_path(self) -> Path:
        """The brand's directory in `own`."""
        return Path() if self.product else BRANDS / self.brand

    @property
    def version_path(self) -> Path:
        """The version file in `own`."""
        return Path(VERSION) if self.product else versions.FILE

    def tag_name(self, version: Version) -> str:
        """Return the tag of a release."""
        return f"{self._prefix}v{version}"

    def branch_name(self, channel: str, version: Version) -> str:
        """Return the branch for a hotfix of `version` that goes to `channel`."""
        return f"hotfix/{self._prefix}{channel}-{version}"

    def hotfix_channel(self) -> str:
        """Return the channel that the current branch is a hotfix for, or else "".

        hotfix/stable-400.2.0 gives stable. So does hotfix/stable-400.2.0-2, a second such branch.
        """
        pattern = rf"hotfix/{re.escape(self._prefix)}([a-z0-9]+)-\d+\.\d+\.\d+(-\d+)?"
        match = re.fullmatch(pattern, self.own.branch())
        return match[1] if match else ""

    def why_not_current(self) -> str:
        """Return why this checkout may lack the team's latest settings, or "" if it is current.

        The result continues a sentence about the checkout, as in "is behind origin/main".

        This fetches from `origin`. HEAD must then contain the main branch, and whatever has been
        pushed to the current branch. A branch that lacks the brand is ignored. For example, a
        vendor's `origin` may be Strake's own repository, which has none of the vendor's settings.
        """
        tree = self.own
        if tree.branch().startswith("hotfix/"):
            return "is on a hotfix branch"
        if not tree.resolve("HEAD"):  # There are no commits yet.
            return ""
        has_fetch_failed = tree.origin() and not tree.try_fetch_origin()
        if has_fetch_failed and self.origin_has_brand():
            return "cannot reach its origin"
        main = next(filter(self._has_brand, _MAIN_BRANCHES), "HEAD")
        for branch in (main, f"origin/{tree.branch()}", "@{upstream}"):
            if self._has_brand(branch) and not tree.is_ancestor(branch, "HEAD"):
                return f"is behind {branch}"
        is_detached = not tree.branch()
        if is_detached and not tree.is_ancestor("HEAD", main):
            return f"is at a commit that {main} does not have"
        return ""

    def side_branch(self) -> str:
        """Describe where HEAD is, if that is neither the main branch nor a hotfix branch.

        Otherwise return "". A detached HEAD is on the main branch if that branch contains the
        commit. The result is also "" if no main branch has the brand.
        """
        tree = self.own
        branch = tree.branch()
        mains = list(filter(self._has_brand, _MAIN_BRANCHES))
        names = {name.removeprefix("origin/") for name in mains} | {tree.default_branch()}
        if not mains or branch.startswith("hotfix/") or (branch and branch in names):
            return ""
        if branch:
            return f"the branch {branch}, which is neither the main one nor a hotfix branch"
        if any(tree.is_ancestor("HEAD", main) for main in mains):
            return ""
        return f"commit {tree.head()[:12]}, which is not on the main branch"

    def origin_has_brand(self) -> bool:
        """Return whether a main branch of `origin` has the brand.

        A vendor may have cloned Strake and added a brand locally. Its `origin` is then Strake's
        repository, which lacks the brand and has none of the team's settings.
        """
        return any(self._has_brand(name) for name in _MAIN_BRANCHES if name.startswith("origin/"))

    def release_tags(self) -> dict[str, str]:
        """Return the messages of the tags that cuts of this brand have made, by name."""
        with suppress(GitError):
            # A version's middle number is 0, 1 or 2, for alpha, beta or stable.
            return self.own.annotated_tags(f"{self._prefix}v[0-9]*.[0-2].[0-9]*")
        return {}

    def seen_states(self) -> list[LastSeen]:
        """Return the states of release repositories that the release tags have recorded.

        A cut writes the repository's ID and timestamp version into its tag's message. A repository
        with a lower timestamp version has gone back in time, as after a restore from a backup.
        """
        states = (LastSeen.in_tag(name, message) for name, message in self.release_tags().items())
        return [state for state in states if state]

    def tagged_versions(self, repository: LastSeen) -> set[Version]:
        """Return the versions that the tags say were published in a repository."""
        return {
            parse_version(name.rpartition("v")[2])
            for name, message in self.release_tags().items()
            if (seen := LastSeen.in_tag(name, message)) and seen.identity == repository.identity
        }

    def earlier_release(self, brand: Brand) -> str:
        """Return a tag or commit which shows that the brand was released with its present keys.

        Return "" if there is none. The candidates are the release tags, and the commits "Sign the
        UKI …" that cuts have pushed to the main branch of `origin`.

        A candidate must have the same first TUF root as HEAD. For example, a release that was made
        with test keys does not count once the brand has generated real keys, and so a new root.
        """
        tree = self.own
        if tree.origin():
            tree.try_fetch_origin()
        candidates = list(self.release_tags())
        main = next(filter(self._has_brand, _MAIN_BRANCHES), "")
        if main.startswith("origin/"):
            signed = tree.log(main, self.brand_path / SIGNATURES_FILE)
            candidates += [
                commit.id[:12] for commit in signed if commit.subject.startswith("Sign the UKI")
            ]
        root = self.brand_path / "trust/1.root.json"
        if not tree.has_path("HEAD", root):  # Compare the root that brand.toml names instead.
            root = self.brand_path / brand.root.relative_to(brand.directory)
        for name in reversed(candidates):
            if tree.has_path(name, root) and tree.read(name, root) == tree.read("HEAD", root):
                return name
        return ""

    def _has_brand(self, commit: str) -> bool:
        return self.own.has_path(commit, self.brand_path / "brand.toml")

    def find(self, commit: str, *, fetch: bool = False) -> str:
        """Return the commit in `own` for a release's commit, or "" if this clone lacks it.

        Without a product, the result is `commit` itself. With a product, `commit` is one of the
        merged tree, and the result is the product's commit from which it was merged.

        If the result is not "", `built` has `commit`. With `fetch`, a missing commit is looked for
        again after a fetch from `origin`.
        """
        if own := self._find(commit):
            return own
        return self._find(commit) if fetch and self.fetch() else ""

    def fetch(self) -> bool:
        """Fetch the branches and tags of `origin`, once. Return whether that was tried now."""
        if self._has_fetched or not self.own.origin():
            return False
        self._has_fetched = True
        with suppress(GitError):  # git has said why, and callers report what is still missing.
            self.own.fetch_origin()
        return True

    def tag(self, version: Version, commit: str, title: str) -> bool:
        """Tag the commit of a published release. Return False if the tag was there already.

        Raises:
            HotfixError: the tag names another commit, or git failed.
        """
        name = self.tag_name(version)
        own = self.find(commit)
        if not own:
            raise HotfixError(f"{version} is not tagged: this clone lacks commit {commit[:12]}")
        tagged = self.own.resolve(f"refs/tags/{name}")
        if tagged == own:
            return False
        command = f"git tag --annotate --message {version} {name} {own[:12]}"
        if tagged:
            raise HotfixError(
                f"the tag {name} names commit {tagged[:12]}, but {version} was cut from {own[:12]}",
                "unless that tag belongs to another release repository, move it",
                command=f"{command} --force",
            )
        try:
            self.own.annotate(name, own, title)
        except GitError as error:
            raise HotfixError(
                f"{version} is not tagged: {error.message}", "tag it yourself", command=command
            ) from error
        return True

    def _find(self, commit: str) -> str:
        if self.product:
            return self.product.product_commit(commit)
        return commit if self.built.has_commit(commit) else ""

    @property
    def _prefix(self) -> str:
        """The brand's prefix in tags and branches, as in acme/v400.0.0.

        Two brands of one source tree can each have a release 400.0.0. The default brand and a
        product need no prefix.
        """
        return "" if self.product or self.brand == DEFAULT_BRAND else f"{self.brand}/"
