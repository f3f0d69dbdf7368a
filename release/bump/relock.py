"""Resolve the base's and the brands' packages again, either all of them or only the named ones."""

from __future__ import annotations

import functools
import tempfile
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from difflib import get_close_matches
from pathlib import Path

from release.brand import packages as brand_packages
from release.bump.errors import BumpError
from release.sources import archive
from services.lib import files, textfile
from services.lib.debian_version import Version
from tools.brand import Brand
from tools.debian import commands, hold, origins, source_lock, sources, wanted
from tools.debian import lock as locks
from tools.debian.catalogue import Catalogue
from tools.debian.deb822 import Stanza
from tools.debian.lock import Lock, LockedPackage

_BASE_HINT = "these packages belong to the base, so update the base"


@dataclass(frozen=True, slots=True)
class Relocked:
    """A lock before and after the update. `path` is its file."""

    path: Path
    before: Lock
    after: Lock

    @property
    def is_changed(self) -> bool:
        """Whether packages changed. A newer date of the indices alone does not count."""
        old, new = (
            ({(each.sha256, each.sets) for each in lock.packages}, lock.wanted)
            for lock in (self.before, self.after)
        )
        return old != new


@dataclass(frozen=True, slots=True)
class Plan:
    """The locks that change, and why packages that were not named had to be updated too."""

    locks: tuple[Relocked, ...]
    required: Mapping[str, str]


def plan(
    root: Path,
    brands: Sequence[Brand],
    only: Collection[str],
    catalogue: Catalogue,
    *,
    frozen_base: bool = False,
) -> Plan:
    """Resolve the new locks, without writing them.

    Args:
        brands: the brands that have packages of their own.
        only: the source or binary names to update. If there are none, everything is updated.
        frozen_base: whether only the brands' packages may change, as in a product.

    Raises:
        BumpError: a name is unknown, or the mirror is older than the lock.
        DebianError: the packages cannot be resolved, or one that is to be kept is unavailable.
    """
    path = commands.lock_path(root)
    base, own = locks.load(path), [brand_packages.load_brand_lock(brand) for brand in brands]
    groups = [base.packages, *((*base.subset("image"), *each.packages) for each in own)]
    if frozen_base:
        groups = groups[1:]
    named, required = _select(only, groups, catalogue, base, frozen_base=frozen_base)

    def held(packages: Iterable[LockedPackage]) -> list[LockedPackage]:
        return [p for p in packages if only and p.name not in named and p.name not in required]

    new = base
    if not frozen_base:
        listed = wanted.load(commands.package_list_path(root))
        new = commands.resolve_lock(listed, catalogue, held(base.packages)).with_set_dates(base)
    found = [Relocked(path, base, new)]
    new = new if found[0].is_changed else base
    for brand, before in zip(brands, own, strict=True):
        kept = {each.name: each for each in (*held(before.packages), *new.subset("image"))}
        resolved = commands.resolve_lock(_package_list(root, brand), catalogue, kept.values())
        after = brand_packages.brand_lock(new, resolved)
        found.append(Relocked(brand.directory / brand_packages.FILE, before, after))
    changed = tuple(each for each in found if each.is_changed)
    for each in changed:
        _refuse_downgrades(each)
    return Plan(changed, required)


def write(relocked: Relocked, catalogue: Catalogue) -> source_lock.Gaps:
    """Write a lock, with its source lock and notices. Raises DebianError and OSError."""
    files.write(relocked.path, locks.dump(relocked.after).encode())
    return source_lock.update(relocked.path.parent, relocked.after.packages, catalogue)


def _select(
    only: Collection[str],
    groups: Sequence[Sequence[LockedPackage]],
    catalogue: Catalogue,
    base: Lock,
    *,
    frozen_base: bool,
) -> tuple[set[str], dict[str, str]]:
    """Return the binary packages that the names mean, and the others that must move with them."""
    if not only:
        return set(), {}
    newest = functools.cache(catalogue.newest)
    states = [_controls(group, catalogue) for group in groups]
    everything = [_controls(base.packages, catalogue), *states] if frozen_base else states
    named: set[str] = set()
    for name in only:
        matches = [hold.selected(name, state, newest) for state in everything]
        if all(each is None for each in matches):
            raise _unknown(name, everything)
        named = named.union(*filter(None, matches))
    required = {} if frozen_base else _lost_test_tools(base, named, catalogue)
    while more := {
        name: reason
        for state in states
        for name, reason in hold.with_required({*named, *required}, state, newest).items()
    }:
        required |= more
    if frozen_base:
        image = {each.name for each in base.subset("image")}
        added = {name for state in states for name in state} - image
        if fixed := sorted(image & {*named, *required} if named & added else named):
            raise BumpError(
                f"a product cannot update {', '.join(fixed)}",
                _BASE_HINT,
                command="./strake base update",
            )
    return named, required


def _lost_test_tools(base: Lock, named: Collection[str], catalogue: Catalogue) -> dict[str, str]:
    """Return the tools for tests that cannot be kept. They should not stand in the way of a fix."""
    tools = [each for each in base.packages if archive.TEST_SETS.issuperset(each.sets)]
    lost = set(tools) - catalogue.available_controls(tools).keys()
    return {each.name: "the locked version is gone" for each in lost if each.name not in named}


def _controls(packages: Sequence[LockedPackage], catalogue: Catalogue) -> dict[str, Stanza]:
    """Return the fields of locked packages. One that is gone is assumed to have kept its source."""
    found = catalogue.available_controls(packages)

    def assumed(package: LockedPackage) -> Stanza:
        newest = catalogue.newest(package.name)
        source = origins.source(newest).name if newest else package.name
        return {"package": package.name, "version": package.version, "source": source}

    return {each.name: found.get(each) or assumed(each) for each in packages}


def _unknown(name: str, states: Iterable[Mapping[str, Stanza]]) -> BumpError:
    known = {"kernel"}
    for state in states:
        known |= {*state, *(origins.source(fields).name for fields in state.values())}
    close = get_close_matches(name, known, 3)
    return BumpError(
        f"no locked package or source package is named {name!r}",
        f"did you mean {' or '.join(close)}?"
        if close
        else f"the names are in os/packages/packages.lock and {sources.FILE}",
    )


def _package_list(root: Path, brand: Brand) -> wanted.PackageList:
    """Return the brand's set, and the image that it extends."""
    with tempfile.TemporaryDirectory(prefix="strake-brand-") as name:
        path = Path(name, "packages.toml")
        text = textfile.read(commands.package_list_path(root))
        path.write_text(text + brand_packages.package_set_toml(brand), "utf-8")
        listed = wanted.load(path)
    names = ("image", brand_packages.SET)
    return replace(listed, sets=tuple(each for each in listed.sets if each.name in names))


def _refuse_downgrades(relocked: Relocked) -> None:
    older = [
        f"{change.name} {change.before} -> {change.after}"
        for change in locks.changes(relocked.before, relocked.after)
        if change.before and change.after and Version(change.after) < Version(change.before)
    ]
    if older:
        raise BumpError(
            f"the mirror has older versions than the lock: {', '.join(older)}",
            "use a mirror that is up to date; to go back on purpose, lock its versions",
            command="./strake lock",
        )
