"""The user's git repository: where it has a release's commit, and its tags and hotfix branches."""

from __future__ import annotations

import re
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from release.contents.artifacts import BRANDS, DEFAULT_BRAND
from release.source_tree import versions
from release.source_tree.git import GitError, WorkTree
from release.vendor.product import MergedTree
from release.vendor.product.history import VERSION
from release.workflows.hotfix.errors import HotfixError
from services.lib.release.version import Version


@dataclass(slots=True)
class Checkout:
    """The sources of a brand.

    Attributes:
        built: the tree that commands run in. Releases name its commits.
        brand: the name of the brand's directory.
        product: the product that `built` was merged from. It has commits of its own.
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
        """Return the channel that the current branch is a hotfix for, or else ""."""
        pattern = rf"hotfix/{re.escape(self._prefix)}([a-z0-9]+)-\d+\.\d+\.\d+(-\d+)?"
        match = re.fullmatch(pattern, self.own.branch())
        return match[1] if match else ""

    def find(self, commit: str, *, fetch: bool = False) -> str:
        """Return the commit in `own` for a release's commit, or "" if this clone lacks it.

        `built` then has the release's commit too. With `fetch`, `origin` is asked if necessary.
        """
        return self._find(commit) or (self._find(commit) if fetch and self.fetch() else "")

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
        name, own = self.tag_name(version), self.find(commit)
        if not own:
            raise HotfixError(f"{version} is not tagged: this clone lacks commit {commit[:12]}")
        if (tagged := self.own.resolve(f"refs/tags/{name}")) == own:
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
        """The brands of one source tree share the version numbers, but not the releases."""
        return "" if self.product or self.brand == DEFAULT_BRAND else f"{self.brand}/"
