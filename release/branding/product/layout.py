"""Sync a product into its merged tree before a command runs there, and sync changes back after.

A *product* is a vendor's own git repository with one brand. The *base* is Strake's source.

The merged tree is a checkout of the base in the cache, with the product's files in os/brands/NAME.
Each product commit has a corresponding *merged commit* there.

The state of the last sync is stored in a JSON file next to the merged tree, because commands may
run concurrently or be killed.
"""

import hashlib
import json
import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass, field
from pathlib import Path

from release.branding.product import settings
from release.branding.product.bases import BaseCache
from release.branding.product.errors import ProductError
from release.branding.product.history import VERSION, History
from release.branding.product.settings import Settings
from release.contents.artifacts import BRANDS
from release.source_tree import versions
from release.source_tree.git import GitError, WorkTree
from services.lib import files
from services.lib.runtime import locks

_PRIVATE = Path("trust/private")
"""The directory of private keys. It is symlinked, so that the keys are never copied."""

_REPOSITORY = Path("dist/repository")
"""The release repository, which is stored in the product's directory.

Everything else in `dist` can be rebuilt. It stays in the merged tree, and the product has symlinks.
"""

_WRITE_BITS = 0o222

FileStat = list[int]
"""The mtime, size and mode of a file, used to detect changes."""


@dataclass(slots=True)
class SyncRecord:
    """The persisted state of the last sync. The field names are JSON keys.

    Attributes:
        head: the product's commit.
        whole: the corresponding merged commit.
        commits: the merged commit for each product commit.
        files: for each file, its stat in the product and its stat in the merged tree.
    """

    head: str = ""
    whole: str = ""
    commits: dict[str, str] = field(default_factory=dict)
    files: dict[str, tuple[FileStat, FileStat]] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class MergedTree:
    """A product's repository together with its merged tree in the cache."""

    settings: Settings
    product: WorkTree
    merged: WorkTree

    @classmethod
    def of(cls, root: Path, cache: Path) -> MergedTree:
        """Open the product in `root`. Raises ProductError if strake.toml is invalid."""
        found = settings.load(root)
        key = hashlib.sha256(os.fsencode(root.resolve() / found.name)).hexdigest()[:16]
        return cls(found, WorkTree(root), WorkTree(cache / "products" / key))

    def sync(self, local_source: Path) -> None:
        """Update the merged tree to match the product, including uncommitted changes.

        `local_source` is a clone or unpacked package. If it has the base, nothing is downloaded.

        Raises:
            ProductError: a change of the base in strake.toml is not committed, or syncing back the
                changes of an earlier command failed.
            GitError: the base cannot be fetched.
        """
        with self._locked_record() as record:
            self._sync_back(record)
            self.merged.init()
            record.head = self.merged.fetch(self.product.root, self.product.head())
            history = self._history(record)
            for base in sorted(history.bases(record.head) | {self.settings.base.commit}):
                self._ensure_base(base, local_source)
            if history.base(record.head) != self.settings.base.commit:
                raise ProductError(
                    f"{settings.FILE} has an uncommitted change of the base",
                    "commit it",
                    command=f"git commit -m 'Change the base' {settings.FILE}",
                )
            record.whole = history.to_merged(record.head)
            if _head(self.merged) != record.whole or not self._is_populated():
                self.merged.check_out(record.whole)
                self._protect_base()
            (self.product.root / "dist").mkdir(exist_ok=True)
            link = self.merged.root / "dist" / f"repository-{self.settings.name}"
            _link(link, self.product.root.resolve() / _REPOSITORY)
            record.files = dict(self._copy_product_files())

    def sync_back(self) -> None:
        """Copy a command's commits and file changes from the merged tree to the product.

        Raises:
            ProductError: the command changed the base, or conflicts with a concurrent change to the
                product.
            GitError: the commits cannot be copied.
        """
        with self._locked_record() as record:
            self._sync_back(record)

    def product_commit(self, merged: str) -> str:
        """Return the product's commit for a merged one, or "" if no branch or tag has it.

        The record has only the commits that were translated before. If `merged` is not among them,
        for example because it was cut from another branch, the product's branches and tags are
        translated one by one, until one of them leads to `merged`.

        Raises:
            ProductError, GitError: see `sync_back`.
        """
        with self._locked_record() as record:
            self._sync_back(record)
            if self.merged.has_commit(merged) and (commit := self._recorded(record, merged)):
                return commit
            for tip in self.product.tips():
                if tip not in record.commits and self.product.has_path(tip, Path(settings.FILE)):
                    with suppress(ProductError, GitError):  # Another branch's base may be gone.
                        self._translate(record, tip)
                    if self._recorded(record, merged):
                        break
            return self._recorded(record, merged)

    def _recorded(self, record: SyncRecord, merged: str) -> str:
        """Return the product commit that the record has for `merged`, or ""."""
        candidates = (own for own, translation in record.commits.items() if translation == merged)
        return next(filter(self.product.has_commit, candidates), "")

    def merged_commit(self, own: str) -> str:
        """Return the merged commit for the product commit `own`. Raises ProductError, GitError."""
        with self._locked_record() as record:
            return self._translate(record, own)

    def _translate(self, record: SyncRecord, commit: str) -> str:
        """Return the merged commit for a product commit. It is created and recorded if needed."""
        history = self._history(record)
        self.merged.fetch(self.product.root, commit)
        for base in sorted(history.bases(commit)):
            self._ensure_base(base, self.merged.root)
        return history.to_merged(commit)

    def _sync_back(self, record: SyncRecord) -> None:
        """Bring a command's commits and changed files to the product, and link its build outputs.

        There is nothing to bring before the first sync, or after the cache was cleared.
        """
        if not record.whole or not self._is_populated():
            return
        self._sync_commits_back(record)
        for built in (self.merged.root / "dist").glob("[!.]*"):
            if not built.is_symlink():
                _link(self.product.root / "dist" / built.name, built)
        merged_files = dict(self._merged_files())
        for name in sorted(record.files.keys() | merged_files.keys()):
            self._sync_file_back(record, name, merged_files.get(name))

    def _sync_commits_back(self, record: SyncRecord) -> None:
        """Translate the commits that a command has made in the merged tree, and add them to HEAD.

        If the user has committed in the product meanwhile, HEAD cannot be fast-forwarded.
        ProductError then asks for a merge, and is raised again at each sync until HEAD contains the
        command's commits.
        """
        end = self.merged.head()
        history = self._history(record)
        known = set(record.commits.values())
        new = [
            commit
            for commit in self.merged.ancestry(f"{record.whole}..{end}")
            if commit not in known
        ]
        translated = [history.to_product(commit) for commit in new]
        if not translated:
            return
        if self.product.head() == record.head:
            self.product.fast_forward(self.product.fetch(self.merged.root, translated[-1]))
        elif translated[-1] not in self.product.ancestry("HEAD"):
            raise ProductError(
                f"HEAD of {self.product.root} moved while the command was running",
                "merge the command's commits",
                command=f"git pull --no-rebase {self.merged.root} {translated[-1]}",
            )
        record.head = translated[-1]
        record.whole = end

    def _sync_file_back(self, record: SyncRecord, name: str, in_merged: Path | None) -> None:
        """Copy a file to the product, or remove it there, if a command has changed it.

        `in_merged` is the file in the merged tree, or None if the command has removed it. A file
        has changed if its stat differs from the one in `record`.

        The user may have edited the same file while the command ran. ProductError is then raised,
        so that the edit is not lost, unless both files now have the same content.
        """
        in_product = self.product.root / name
        product_stat, merged_stat = record.files.get(name, (None, None))
        if _stat(in_merged) == merged_stat:
            return
        product_has_changed = _stat(in_product) != product_stat
        if product_has_changed and (in_merged is None or not _same(in_product, in_merged)):
            raise ProductError(
                f"{name} was changed both in the product and by a running command",
                f"compare with the command's version: {in_merged or 'it removed the file'}",
            )
        if in_merged is None:
            in_product.unlink(missing_ok=True)
            record.files.pop(name)
        else:
            new_merged_stat, new_product_stat = _copy(in_merged, in_product)
            record.files[name] = new_product_stat, new_merged_stat

    def _copy_product_files(self) -> Iterator[tuple[str, tuple[FileStat, FileStat]]]:
        """Copy the product's files into the merged tree, and remove files that were deleted.

        Yield each file's name with its stats, for `SyncRecord.files`. A copy keeps the mtime, so a
        file with the same stat on both sides is not copied again.
        """
        private = self._merged_path(str(_PRIVATE))
        (self.product.root / _PRIVATE).mkdir(mode=0o700, parents=True, exist_ok=True)
        _link(private, (self.product.root / _PRIVATE).resolve())
        names = [name for name in self.product.files() if not (self.product.root / name).is_dir()]
        for name, path in self._merged_files():
            # The base has a version file too, so that file stays even if the product has none.
            if name not in names and name != VERSION:
                path.unlink()
                with suppress(OSError):  # The first directory that is not empty ends this.
                    os.removedirs(path.parent)
        for name in names:
            in_product = self.product.root / name
            in_merged = self._merged_path(name)
            product_stat = _stat(in_product)
            merged_stat = _stat(in_merged)
            if product_stat and product_stat == merged_stat:
                yield name, (product_stat, product_stat)
            else:
                yield name, _copy(in_product, in_merged)

    def _merged_files(self) -> Iterator[tuple[str, Path]]:
        """Yield the product-relative name and the path of each product file in the merged tree."""
        top = self._merged_path("")
        for folder, folders, names in os.walk(top):
            links = [name for name in folders if (Path(folder) / name).is_symlink()]
            for name in (*names, *links):
                path = Path(folder) / name
                if path != top / _PRIVATE:
                    yield str(path.relative_to(top)), path
        yield VERSION, self._merged_path(VERSION)

    def _merged_path(self, file: str) -> Path:
        """Return the path in the merged tree of a product's file, or of its directory for "".

        All files are below os/brands/NAME, except version.toml, which replaces
        release/version.toml.
        """
        own = BRANDS / self.settings.name / file
        return self.merged.root / (versions.FILE if file == VERSION else own)

    def _history(self, record: SyncRecord) -> History:
        return History(self.merged, self.settings.name, record.commits)

    def _is_populated(self) -> bool:
        """Return False if the cache was cleared, so that missing files do not count as deleted."""
        return self._merged_path(settings.FILE).exists()

    def _protect_base(self) -> None:
        """Make the files of the base read-only, because edits to them would be lost."""
        brand_dir = self._merged_path("")
        version_file = self._merged_path(VERSION)
        for path in (self.merged.root / name for name in self.merged.files()):
            if path.is_relative_to(brand_dir) or path == version_file:
                continue
            # Even a chmod that changes nothing is an event that Pants' daemon must work through.
            mode = path.stat().st_mode
            if mode & _WRITE_BITS:
                path.chmod(mode & ~_WRITE_BITS)

    def _ensure_base(self, base: str, local_source: Path) -> None:
        """Fetch a base commit into the merged tree, from the nearest place that has it.

        The product's repository and `local_source` are tried first, and then the URL `sources` of
        strake.toml. Without that URL, the base came from a Python package, and importing
        `local_source` must give the same commit.
        """
        if self.merged.has_commit(base):
            return
        for clone in (self.product, WorkTree(local_source)):
            if (clone.root / ".git").exists() and clone.has_commit(base):
                self.merged.fetch(clone.root, base)
                return
        bases = BaseCache(self.merged)
        if self.settings.sources:
            bases.from_git(self.settings.sources, base)
        elif bases.from_package(local_source).commit != base:
            raise ProductError(
                f"base {base[:12]} is not in this clone, and differs from the installed package",
                "run git push --tags in the clone that added it, then git fetch --tags here",
            )

    @contextmanager
    def _locked_record(self) -> Iterator[SyncRecord]:
        """Lock the merged tree and yield its sync record, which is saved if the block succeeds."""
        self.merged.root.mkdir(parents=True, exist_ok=True)
        path = self.merged.root.with_suffix(".json")
        with locks.held(self.merged.root.with_suffix(".lock"), create=0o666):
            exists = path.exists() and (self.merged.root / ".git").exists()
            record = SyncRecord(**json.loads(path.read_text())) if exists else SyncRecord()
            yield record
            files.write(path, json.dumps(asdict(record)).encode())


def _link(path: Path, target: Path) -> None:
    if path.is_symlink() and path.readlink() != target:
        path.unlink()
    if not os.path.lexists(path):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.symlink_to(target)


def _stat(path: Path | None) -> FileStat | None:
    try:
        found = path.lstat() if path else None
    except FileNotFoundError, NotADirectoryError:
        return None
    return [found.st_mtime_ns, found.st_size, found.st_mode] if found else None


def _same(one: Path, other: Path) -> bool:
    return one.is_file() and other.is_file() and files.sha256(one) == files.sha256(other)


def _copy(source: Path, target: Path) -> tuple[FileStat, FileStat]:
    """Atomically copy a file or symlink, and return the stats of the source and the target."""
    target.parent.mkdir(parents=True, exist_ok=True)
    temporary = target.with_name(f".{target.name}.{os.getpid()}")
    shutil.copy2(source, temporary, follow_symlinks=False)
    temporary.replace(target)
    source_stat = _stat(source)
    target_stat = _stat(target)
    assert source_stat and target_stat
    return source_stat, target_stat


def _head(tree: WorkTree) -> str:
    """Return the commit that is checked out, or "" if the tree has none yet."""
    with suppress(GitError):
        return tree.head()
    return ""
