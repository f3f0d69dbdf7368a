"""Check the package locks against a brand's holds.

A *hold*, in holds.toml, keeps a Debian package at one version. A *product* is a brand in its own
git repository, and its *base* is the commit of Strake that it is built from. The command
`cut` builds and publishes a release, and `bump` updates the locked packages.

Every command that writes or releases a lock checks it here, by these rules:

1. A hold that has expired has no effect.
2. A held package must be locked at exactly the hold's version.
3. The hold must name a locked package or source package. Otherwise a typo would go unnoticed.
4. A hotfix branch starts from an earlier release, which may be older than the hold. So on such a
   branch, the locked version may be older than the hold's. The held package may even be missing
   from the branch's locks. If the main branch has the package, that gives a warning and no error.
5. A hotfix branch must have every hold of the main branch, unless a commit of its own removed it.
   Otherwise a hotfix could ship the very version that the main branch avoids.
6. A product must not move to a base that changes or removes a held package. The one exception is a
   move from a base that breaks the hold to a base that has the held version.

For example, the main branch holds podman at 5.4.2-2, and the mirror now has 5.4.3-1:

    lock, on main                       keeps 5.4.2-2; `relocking` undoes a lock that has 5.4.3-1
    cut, on a hotfix with 5.4.1-1       passes `require_met`, by rule 4
    cut, on a hotfix with 5.4.3-1       fails: "the lock has podman 5.4.3-1, but podman is held…"
    bump, on a hotfix without the hold  fails `require_current`, by rule 5
    base update, to a base with 5.4.3-1 fails `require_base`, by rule 6

Each check raises HoldError, and changes nothing.
"""

import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from difflib import get_close_matches
from pathlib import Path

from release.branding.brand import holds
from release.branding.brand.holds import HoldError, PackageHold
from release.contents.artifacts import BRANDS
from release.contents.drivers import lock as module_lock
from release.source_tree.git import WorkTree
from services.lib import files
from services.lib.errors import StrakeError
from services.lib.release.debian_version import Version
from tools import install_lock
from tools.debian import commands, lock, source_lock, sources

_BASE_LOCK = commands.lock_path(Path())

_Versions = dict[str, set[str]]
"""The locked versions for each name that a hold can have."""


@dataclass(frozen=True, slots=True)
class HoldCheck:
    """The check of a source tree.

    Attributes:
        product: the repository that the tree was merged from, if any.
        brand: that product's brand. Only its holds apply. Without a product, the holds of all
            brands apply.
    """

    root: Path
    log: Callable[[str], None]
    product: Path | None = None
    brand: str = ""

    def require_met(self, clone: Path | None = None) -> None:
        """Raise HoldError if the locks of the tree, or of a clone of it, break a hold."""
        root = clone or self.root
        brands = self._brands(root)
        for brand in brands:
            if current := _in_force(brand):
                # A brand's own locks come first, so that they win over those of other brands.
                versions = _versions(root, [brand, *brands])
                for hold in current:
                    self._require(hold, versions, "the lock")

    def require_allowed_by(self, commit: str) -> None:
        """Raise HoldError if the locks have a newer version than the holds in `commit` allow.

        A colleague may push a new hold while a cut is running. Before the cut pushes, it merges
        with that change, and passes the merge as `commit`. For a new hold of podman at 5.4.2-2, a
        release with 5.4.3-1 is refused. A release with 5.4.1-1, or without podman, is accepted.
        """
        brands = self._brands(self.root)
        for brand in brands:
            for hold in _holds_at(self._repository, commit, self._file(brand.name)):
                versions = _versions(self.root, [brand, *brands])
                if not hold.expired and hold.package in versions:
                    _require_version(hold, versions, "this release", may_be_older=True)

    def load(self) -> tuple[PackageHold, ...]:
        """Return the holds of the brands that are checked, expired ones too. Raises HoldError."""
        return holds.load(self._brands(self.root))

    def require_current(self) -> None:
        """Raise HoldError if this is a hotfix branch that lacks a hold of main (rule 5)."""
        if not self.is_hotfix:
            return
        tree = self._repository
        if tree.origin() and not tree.try_fetch_origin():
            self.log("warning: cannot reach origin, which may have newer holds")
        for brand in self._brands(self.root):
            if missed := _missed(tree, self._file(brand.name)):
                raise HoldError(
                    f"this branch lacks a hold of the main branch: {missed[0]}",
                    "start the hotfix again from the current main branch; that keeps your commits",
                )

    @contextmanager
    def relocking(self) -> Iterator[None]:
        """Wrap a block that writes locks, and check the new locks against the holds.

        If the block raises a StrakeError, or the new locks break a hold, the old locks are
        restored.
        """
        self.require_current()
        debian_locks = (
            path.with_name(name)
            for path in _lock_paths(self.root, self._brands(self.root))
            for name in (path.name, sources.FILE, source_lock.NOTICES)
        )
        brands = self._brands(self.root)
        install_locks = (brand / install_lock.FILE for brand in brands)
        paths = (*debian_locks, *install_locks)
        saved = {path: path.read_bytes() if path.exists() else None for path in paths}
        try:
            yield
            self.require_met()
        except StrakeError:
            _restore(saved)
            raise

    def require_base(self, bases: WorkTree, old: str, new: str) -> None:
        """Raise HoldError if the product's move from the base commit `old` to `new` breaks a hold.

        Suppose that podman is held at 5.4.2-2. A move is refused if it changes or removes podman,
        or changes another package from the same source. But if the old base already breaks the
        hold, with 5.4.3-1, then a move to a base with 5.4.2-2 is a repair, and is allowed.

        `bases` is the git repository that has both commits.
        """
        product = self._repository.root
        old_versions, old_packages = _base_at(bases, old, product)
        new_versions, new_packages = _base_at(bases, new, product)
        for hold in _in_force(product):
            # The held package's versions on the old and the new base. They are empty without it.
            was = old_versions.get(hold.package, set())
            now = new_versions.get(hold.package, set())
            was_broken = max(was, key=Version, default="") != hold.version
            is_repair = was_broken and hold.version in now
            if was and not is_repair:
                holds.refuse_moved([hold], old_packages, new_packages)
                if was != now:
                    raise HoldError(
                        f"this would {'change' if now else 'remove'} {hold.package}, but {hold}",
                        f"choose another version, or remove the hold from {holds.FILE}",
                    )
            self._require(hold, new_versions, "that base")

    @property
    def is_hotfix(self) -> bool:
        """Whether the user is on a hotfix branch."""
        return self._repository.branch().startswith("hotfix/")

    @property
    def _repository(self) -> WorkTree:
        """The user's git repository: the product's, or else the source tree's."""
        return WorkTree(self.product or self.root)

    def _require(self, hold: PackageHold, versions: _Versions, where: str) -> None:
        """Apply rules 2 to 4 to one hold. `where` names the locks in the error message."""
        if self.is_hotfix and hold.package not in versions and self._is_known_on_main(hold):
            self.log(f"warning: the hold on {hold.package} matches no package of this branch")
        else:
            _require_version(hold, versions, where, may_be_older=self.is_hotfix)

    def _is_known_on_main(self, hold: PackageHold) -> bool:
        """Return whether the held package exists on the main branch, so that its name is no typo.

        A product's repository does not have the locks of its base. For a product, it is therefore
        enough that the main branch has a hold on the same package.
        """
        tree = self._repository
        path = self._file(hold.brand)
        if not (main := _main_branch(tree, path.parent)):
            return False
        if self.product:
            return any(other.package == hold.package for other in _holds_at(tree, main, path))
        brands = [BRANDS / brand.name for brand in self._brands(self.root)]
        with _locks_at(tree, main, brands) as root:
            return hold.package in _versions(root, [root / brand for brand in brands])

    def _file(self, brand: str) -> Path:
        """Return the path of a brand's holds in the user's repository."""
        return Path(holds.FILE) if self.product else BRANDS / brand / holds.FILE

    def _brands(self, root: Path) -> list[Path]:
        if not self.product:
            return sorted(path.parent for path in (root / BRANDS).glob("*/brand.toml"))
        return [root / BRANDS / self.brand]


def _restore(saved: dict[Path, bytes | None]) -> None:
    """Give files their saved contents. None stands for a file that did not exist."""
    for path, content in saved.items():
        if content is None:
            path.unlink(missing_ok=True)
        elif not path.exists() or path.read_bytes() != content:
            files.write(path, content)


def _in_force(brand: Path) -> list[PackageHold]:
    return [hold for hold in holds.load([brand]) if not hold.expired]


def _require_version(
    hold: PackageHold, versions: _Versions, where: str, *, may_be_older: bool
) -> None:
    file = f"{hold.brand}/{holds.FILE}"
    if hold.package not in versions:
        close = " or ".join(get_close_matches(hold.package, versions, 3))
        raise HoldError(
            f"{file}: no locked package or source package is named {hold.package!r}",
            f"did you mean {close}?" if close else "correct the name, or remove the hold",
        )
    newest = max(versions[hold.package], key=Version)
    is_allowed_older = may_be_older and Version(newest) < Version(hold.version)
    if newest != hold.version and not is_allowed_older:
        raise HoldError(
            f"{where} has {hold.package} {newest}, but {hold}",
            f"git revert the update that brought it, or change the hold's version in {file}",
        )


def _lock_paths(root: Path, brands: Sequence[Path]) -> list[Path]:
    native = [root / _BASE_LOCK]
    native += (brand / name for brand in brands for name in (_BASE_LOCK.name, module_lock.FILE))
    return [lock.for_architecture(path, name) for name in lock.ARCHITECTURES for path in native]


def _versions(root: Path, brands: Sequence[Path]) -> _Versions:
    """Return the locked versions for each name of a binary or source package.

    If several locks have a name, the first one decides: x86-64 comes before other architectures,
    and the base's lock before those of `brands`, in their order. If a name is both a binary and a
    source package, the binary's version is used. `kernel` is another name for the source package
    `linux`.
    """
    binaries: _Versions = {}
    origins: _Versions = {}
    for path in filter(Path.exists, _lock_paths(root, brands)):
        listed: _Versions = {}
        for row in sources.load(path.with_name(sources.FILE)).sources:
            listed.setdefault(row.source.name, set()).add(row.source.version)
        # sources.lock leaves out the build tools. Their source's name is the last directory of
        # their path in Debian's pool, as in pool/main/g/glibc/libc6_….deb.
        by_pool: _Versions = {}
        for package in lock.load(path).packages:
            binaries.setdefault(package.name, {package.version})
            by_pool.setdefault(package.pool.split("/")[-2], set()).add(package.version)
        # The rightmost wins: an earlier lock, then this lock's sources.lock, then the pool paths.
        origins = by_pool | listed | origins
    if "linux" in origins:
        origins["kernel"] = origins["linux"]
    return origins | binaries


def _base_at(
    bases: WorkTree, commit: str, product: Path
) -> tuple[_Versions, list[lock.LockedPackage]]:
    """Return the versions that a product would have on a base commit, and that base's packages."""
    with _locks_at(bases, commit, ()) as root:
        shipped = filter(sources.shipped_sets, lock.load(root / _BASE_LOCK).packages)
        return _versions(root, [product]), list(shipped)


@contextmanager
def _locks_at(tree: WorkTree, commit: str, brands: Sequence[Path]) -> Iterator[Path]:
    """Yield a temporary source tree that has only the locks of a commit."""
    with tempfile.TemporaryDirectory(prefix="strake-holds-") as name:
        root = Path(name)
        for locked in _lock_paths(Path(), brands):
            for path in (locked, locked.with_name(sources.FILE)):
                if tree.has_path(commit, path):
                    (root / path).parent.mkdir(parents=True, exist_ok=True)
                    (root / path).write_text(tree.read(commit, path), "utf-8")
        yield root


def _holds_at(tree: WorkTree, commit: str, path: Path) -> tuple[PackageHold, ...]:
    text = tree.read(commit, path) if tree.has_path(commit, path) else ""
    return holds.parse(text.removeprefix("\ufeff"), (tree.root / path).parent.name)


def _main_branch(tree: WorkTree, brand: Path) -> str:
    """Return the name of the main branch, or "" if no main branch has the brand.

    The main branch may exist both in origin and in this clone. The local branch is chosen if it has
    all commits of origin's branch, or if origin has none. Otherwise origin's branch is chosen.
    """

    def first_with_brand(*branches: str) -> str:
        return next((name for name in branches if tree.has_path(name, brand / "brand.toml")), "")

    local = first_with_brand("main", "master")
    main = first_with_brand("origin/HEAD", "origin/main", "origin/master") or local
    return local if local and tree.is_ancestor(main, local) else main


def _missed(tree: WorkTree, path: Path) -> list[PackageHold]:
    """Return the main branch's holds that a hotfix branch has never had.

    A hold that one of the branch's own commits has removed or changed is not returned, because that
    was done on purpose. `path` is that of holds.toml.
    """
    if not (main := _main_branch(tree, path.parent)):
        return []
    # Collect the holds at HEAD, and those just before each of the branch's own edits of the file.
    seen: set[PackageHold] = set()
    for commit in ("HEAD", *(f"{edit.id}^" for edit in tree.log(f"{main}..HEAD", path))):
        with suppress(HoldError):
            seen.update(_holds_at(tree, commit, path))
    return [hold for hold in _holds_at(tree, main, path) if not hold.expired and hold not in seen]
