"""The report of `./strake bump`: what an update of the locked Debian packages changes.

The report is used for the terminal, the commit message and the JSON output.
"""

import difflib
import textwrap
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

from release.branding.brand.holds import PackageHold
from release.sbom import debs
from release.workflows.bump.relock import Plan
from services.lib.release.debian_changelog import fixed_between
from services.lib.text.controls import printable
from services.lib.text.plural import counted
from tools.debian import closure, origins, sources
from tools.debian.catalogue import Catalogue
from tools.debian.deb import Deb
from tools.debian.errors import PackageError
from tools.debian.lock import NATIVE, LockedPackage
from tools.debian.store import blob_path

_KERNEL_SETS = frozenset({"kbuild", "source"})
"""The sets (named groups of locked packages) with the kernel's build tools and its source."""
_WIDTH = 72


@dataclass(frozen=True, slots=True)
class PackageChange:
    """A package that was updated, added or removed. The field names are JSON keys.

    Attributes:
        name: it ends in `:arm64` if x86-64 does not have the same change.
        before, after: its versions, or "" where it is absent.
        shipped: whether releases contain it. Other packages only build or test them.
        new_in: the sets that did not have it before.
        needed_by: the packages that depend on it, if it is new in a set.
        required: why it had to be updated, if it was not named.
        sources: the name, old and new version of each source that changed in a shipped package,
            including the code that is linked in.
        fixes: the CVEs that the update fixes.
        scripts: the unified diff of each changed maintainer script, if it is shipped. It is None
            if the old package is no longer available.
    """

    name: str
    source: str
    before: str
    after: str
    sets: tuple[str, ...]
    shipped: bool
    new_in: tuple[str, ...] = ()
    needed_by: tuple[str, ...] = ()
    required: str = ""
    sources: tuple[tuple[str, str, str], ...] = ()
    fixes: tuple[str, ...] = ()
    scripts: Mapping[str, str] | None = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Report:
    """The changes of all locks, warnings about them, and the updates that holds prevent."""

    changes: tuple[PackageChange, ...] = ()
    warnings: tuple[str, ...] = ()
    holds: tuple[PackageHold, ...] = ()
    kept_back: tuple[str, ...] = ()

    @property
    def compiles_kernel(self) -> bool:
        """Whether the kernel's source or the tools that compile it have changed.

        A package whose version stays the same counts only if it has newly joined one of the
        kernel's sets.
        """
        return any(
            _KERNEL_SETS.intersection(
                change.new_in if change.before == change.after else change.sets
            )
            for change in self.changes
        )

    def with_fixes(self, fixed: Callable[[str, str, str], Iterable[str]]) -> Report:
        """Add the CVEs that `fixed` returns for each entry of the changes' `sources`."""
        changed_sources = {source for change in self.changes for source in change.sources}
        fixes_by_source = {source: tuple(fixed(*source)) for source in changed_sources}

        def completed(change: PackageChange) -> PackageChange:
            fixes = set(change.fixes)
            for source in change.sources:
                fixes.update(fixes_by_source[source])
            return replace(change, fixes=tuple(sorted(fixes)))

        return replace(self, changes=tuple(completed(change) for change in self.changes))

    def subject(self) -> str:
        """Return the subject of the commit."""
        updated = [change for change in self.changes if _is_update(change)]
        names = sorted({change.source for change in updated})
        text = f"Update {', '.join(names)}"
        if names and len(text) <= _WIDTH:
            return text
        return f"Update {counted(len(self.changes), 'Debian package')}"

    def text(self, *, diffs: bool = False) -> str:
        """Return the report. With `diffs`, it ends with the changes of the maintainer scripts."""
        updated = [change for change in self.changes if _is_update(change)]
        sections = {
            "Updated": [_update_line(change) for change in updated if change.shipped],
            "Updated build and test tools": [
                _update_line(change) for change in updated if not change.shipped
            ],
            "New dependencies": [_new_line(change) for change in self.changes if change.new_in],
            "Removed": [
                f"{change.name} {change.before}" for change in self.changes if not change.after
            ],
            "Fixed vulnerabilities": list(_fix_lines(self.changes)),
            "Changed maintainer scripts, which the build runs only for a brand's packages": [
                f"{change.name}: {', '.join(change.scripts or ['the old package is gone'])}"
                for change in self.changes
                if change.scripts is None or change.scripts
            ],
            "Holds": list(map(str, self.holds)),
            "Kept back": list(self.kept_back),
            "Warnings": list(self.warnings),
        }
        parts = [
            "\n".join([f"{title}:", *map(_wrapped, lines)])
            for title, lines in sections.items()
            if lines
        ]
        if diffs:
            parts += _printable_diffs(self.changes)
        return "\n\n".join(parts)


def changes(plan: Plan, catalogue: Catalogue) -> tuple[PackageChange, ...]:
    """Download the changed packages and compare them with the old ones. Raises DebianError."""
    by_key: dict[tuple[str, str, str], PackageChange] = {}
    for relocked in (lock for lock in plan.locks if lock.is_used):
        arch_catalogue = catalogue.for_architecture(relocked.architecture)
        new = {package.name: package for package in relocked.after.packages}
        pairs = _changed_pairs(relocked.before.packages, new)
        paths = _download(pairs, arch_catalogue)
        controls = arch_catalogue.controls(new.values())
        for was, now in pairs:
            if now is None:
                assert was is not None
                change = _removal(was)
            else:
                change = _compare(was, now, paths, controls, plan.required.get(now.name, ""))
            key = change.name, change.before, change.after
            # The locks of x86-64 come first. A change that they have too is listed only once.
            if relocked.architecture != NATIVE and key not in by_key:
                change = replace(change, name=f"{change.name}:{relocked.architecture}")
                key = change.name, change.before, change.after
            by_key.setdefault(key, change)
    return tuple(by_key[key] for key in sorted(by_key))


def _removal(was: LockedPackage) -> PackageChange:
    shipped = bool(sources.shipped_sets(was))
    return PackageChange(
        was.name,
        source="",
        before=was.version,
        after="",
        sets=was.sets,
        shipped=shipped,
    )


def _changed_pairs(
    before: Iterable[LockedPackage], new: Mapping[str, LockedPackage]
) -> list[tuple[LockedPackage | None, LockedPackage | None]]:
    old = {package.name: package for package in before}
    pairs = [(old.get(name), new.get(name)) for name in sorted(old.keys() | new.keys())]
    return [(was, now) for was, now in pairs if _differ(was, now)]


def _differ(was: LockedPackage | None, now: LockedPackage | None) -> bool:
    """Return whether a package is added, removed, replaced, or in a set that it was not in.

    `was` is the package in the old lock, and `now` in the new one. Either is None where it is
    absent.
    """
    if was is None or now is None:
        return True
    return was.sha256 != now.sha256 or not set(now.sets) <= set(was.sets)


def _download(
    pairs: Iterable[tuple[LockedPackage | None, LockedPackage | None]], catalogue: Catalogue
) -> dict[str, Path]:
    """Return the files of the new packages, and of the old shipped ones that exist, by hash."""
    new = [now for _, now in pairs if now]
    old = [was for was, now in pairs if was and now and sources.shipped_sets(now)]
    catalogue.note(f"getting {counted(len(new), 'changed package')}")
    absent = catalogue.fetch_available([*new, *old])
    for package in new:
        if package.sha256 in absent:
            raise PackageError(
                f"the index lists {package.name} {package.version}, but {absent[package.sha256]}",
                "the mirror is being updated or broken; try again, or use another mirror",
            )
    present = (package.sha256 for package in (*new, *old) if package.sha256 not in absent)
    return {sha256: blob_path(catalogue.store, sha256) for sha256 in present}


def _compare(
    was: LockedPackage | None,
    now: LockedPackage,
    paths: Mapping[str, Path],
    controls: Mapping[LockedPackage, Mapping[str, str]],
    required: str,
) -> PackageChange:
    """Describe an added or updated package.

    Args:
        was: the package in the old lock, or None if it is new. `now` is the one in the new lock.
        paths: the available .deb files, by SHA-256.
        controls: the control fields of every package in the new lock.
        required: why the package had to be updated although it was not named, or "".
    """
    source = origins.source(controls[now])
    new_in = tuple(name for name in now.sets if was is None or name not in was.sets)
    change = PackageChange(
        name=now.name,
        source=source.name,
        before=was.version if was else "",
        after=now.version,
        sets=now.sets,
        shipped=bool(sources.shipped_sets(now)),
        new_in=new_in,
        needed_by=tuple(_dependents(now, new_in, controls)),
        required=required,
    )
    if not change.shipped:
        return change
    change = replace(change, scripts=_script_diffs(was, now, paths))
    if was is None or was.version == now.version:
        return change
    # If the old .deb is gone, assume that its source had the same name, and the package's version.
    old_control: Mapping[str, str] = {"package": source.name, "version": was.version}
    if was.sha256 in paths:
        old_control = Deb(paths[was.sha256]).control()
    changelog = debs.describe({now.name: paths[now.sha256]}, jobs=1)[now.name].changes
    return replace(
        change,
        sources=tuple(_changed_sources(old_control, controls[now])),
        fixes=fixed_between(changelog, origins.source(old_control).version, source.version),
    )


def _dependents(
    package: LockedPackage,
    sets: tuple[str, ...],
    controls: Mapping[LockedPackage, Mapping[str, str]],
) -> Iterator[str]:
    """Yield the packages in `sets` that depend on a package, or on a name that it provides."""
    provided = {package.name, *closure.names(controls[package].get("provides", ""))}
    for other, control in controls.items():
        if set(sets).isdisjoint(other.sets):
            continue
        needed = closure.names(f"{control.get('pre-depends', '')}, {control.get('depends', '')}")
        if provided.intersection(needed):
            yield other.name


def _script_diffs(
    was: LockedPackage | None, now: LockedPackage, paths: Mapping[str, Path]
) -> dict[str, str] | None:
    """Return the diffs of the maintainer scripts, or None if they need an old .deb that is gone."""
    new_scripts = Deb(paths[now.sha256]).scripts()
    if was and was.sha256 not in paths:
        return None if new_scripts else {}
    # Nobody has reviewed the scripts of a package that was not shipped, so they count as new.
    old_scripts = Deb(paths[was.sha256]).scripts() if was and sources.shipped_sets(was) else {}
    return _diffs(now.name, old_scripts, new_scripts)


def _changed_sources(
    old_control: Mapping[str, str], new_control: Mapping[str, str]
) -> Iterator[tuple[str, str, str]]:
    """Yield the name, old and new version of each changed source: its own, and those linked in."""
    old = origins.source(old_control)
    new = origins.source(new_control)
    if old.version != new.version:
        yield new.name, old.version, new.version
    old_versions = {source.name: source.version for source in origins.embedded(old_control)}
    for source in origins.embedded(new_control):
        if source.name in old_versions and old_versions[source.name] != source.version:
            yield source.name, old_versions[source.name], source.version


def _diffs(package: str, old: Mapping[str, str], new: Mapping[str, str]) -> dict[str, str]:
    return {
        name: "\n".join(
            difflib.unified_diff(
                old.get(name, "").splitlines(),
                new.get(name, "").splitlines(),
                f"old/{package}/{name}",
                f"new/{package}/{name}",
                lineterm="",
            )
        )
        for name in sorted(old.keys() | new.keys())
        if old.get(name) != new.get(name)
    }


def _is_update(change: PackageChange) -> bool:
    """Return whether a package's file has changed, as opposed to only joining a set.

    A listed package with the same version and no new set can only have got another file.
    """
    if not change.before or not change.after:
        return False
    return change.before != change.after or not change.new_in


def _update_line(change: PackageChange) -> str:
    reason = f" ({change.required})" if change.required else ""
    return f"{change.name} {change.before} -> {change.after}{reason}"


def _new_line(change: PackageChange) -> str:
    users = f", for {', '.join(change.needed_by)}" if change.needed_by else ""
    return f"{change.name} {change.after} in {', '.join(change.new_in)}{users}"


def _fix_lines(package_changes: Iterable[PackageChange]) -> Iterator[str]:
    fixes: dict[str, dict[str, None]] = {}
    for change in package_changes:
        fixes.setdefault(change.source, {}).update(dict.fromkeys(change.fixes))
    for source in sorted(fixes):
        if fixes[source]:
            yield f"{source}: {', '.join(fixes[source])}"


def _printable_diffs(package_changes: Iterable[PackageChange]) -> Iterator[str]:
    for change in package_changes:
        for diff in (change.scripts or {}).values():
            yield "\n".join(map(printable, diff.expandtabs().split("\n")))


def _wrapped(line: str) -> str:
    return textwrap.fill(
        printable(line),
        _WIDTH,
        initial_indent="  ",
        subsequent_indent="    ",
        break_long_words=False,
        break_on_hyphens=False,
    )
