"""Fetch a base from a git repository, or import it from a Python package.

A package has no history, so its source tree is imported as a root commit whose ID depends only on
the files. No remote has that commit, so the product's repository stores it under a tag.
"""

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from release.branding.product.errors import ProductError
from release.branding.product.settings import Base
from release.contents.wheel.tree import Member, package_sources
from release.source_tree import versions
from release.source_tree.git import GitError, WorkTree
from services.lib.release.version import parse_version_file

VERSION = re.compile(r"\d+\.\d+\.\d+")


@dataclass(frozen=True, slots=True)
class BaseCache:
    """A local git repository that caches the commits of bases."""

    git: WorkTree

    @classmethod
    def in_cache(cls, cache: Path) -> BaseCache:
        """Open the cache that all products share, creating it if needed.

        Raises GitError, OSError.
        """
        git = WorkTree(cache / "products" / "bases.git")
        git.init()
        return cls(git)

    def from_git(self, sources: str, revision: str = "") -> Base:
        """Fetch the base at `revision` from the git remote `sources`.

        `revision` is a version, branch, tag or commit. The default is the latest release.

        Raises:
            ProductError: the revision does not exist, or the fetch failed.
        """
        if revision and not VERSION.fullmatch(revision):
            return self._base(self._fetch(sources, revision), sources)
        # Each commit that changes the version file is a release. The log has the newest first.
        for commit in self.git.log(self._fetch(sources, "HEAD"), versions.FILE):
            base = self._base(commit.id, sources)
            if not revision or revision == base.version:
                return base
        if revision:  # The version may be a hotfix, which has a tag but is not on the main branch.
            with suppress(GitError):
                return self._base(self.git.fetch(sources, f"refs/tags/v{revision}"), sources)
        raise ProductError(
            f"{sources} has no release {revision}".rstrip(),
            f"to list the releases, run git log {versions.FILE} there",
        )

    def from_package(self, package: Path) -> Base:
        """Import the base from a wheel, a source distribution or an unpacked source tree.

        Raises:
            ProductError, WheelError: it is not a Strake package.
        """
        commit = self.git.fast_import(b"".join(_import_stream(package_sources(package))))
        return self._base(commit, str(package))

    def store_in(self, base: Base, product: WorkTree) -> str:
        """Copy a base's commit into a product's repository and return its tag. Raises GitError."""
        name = f"base/{base.version}-{base.commit[:12]}"
        product.tag(name, product.fetch(self.git.root, base.commit))
        return name

    def _fetch(self, sources: str, name: str) -> str:
        try:
            return self.git.fetch(sources, name)
        except GitError as error:
            raise ProductError(
                f"cannot fetch {name} from {sources}", "see the output of git above"
            ) from error

    def _base(self, commit: str, origin: str) -> Base:
        if not self.git.has_path(commit, versions.FILE):
            raise ProductError(
                f"{origin} is not a valid base: it has no {versions.FILE}",
                "specify a repository or package with the strake sources",
            )
        text = self.git.read(commit, versions.FILE)
        return Base(str(parse_version_file(text, str(versions.FILE)).version), commit)


def _import_stream(files: Iterable[Member]) -> Iterator[bytes]:
    """Yield a git-fast-import(1) stream for one commit.

    Products pin the resulting commit ID, so no byte of this stream may ever change. That is
    why the committer, the date (1980-01-01) and the message are fixed. `get-mark` at the end makes
    git print the commit's ID.
    """
    yield b"commit refs/packaged\nmark :1\ncommitter Base <> 315532800 +0000\n"
    yield _data(b"Take another release of the base\n")
    for name, mode, data in files:
        yield b"M %b inline %b\n" % (b"755" if mode & 0o100 else b"644", name.encode())
        yield _data(data)
    yield b"\nget-mark :1\n"


def _data(data: bytes) -> bytes:
    return b"data %d\n%b\n" % (len(data), data)
