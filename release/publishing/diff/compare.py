"""Pure functions that compute the changes between two releases."""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Any, TypeVar

from release.publishing.diff.load import ReleaseContents
from release.publishing.diff.model import Change, DownloadSize, ReleaseDiff, Section
from services.lib.release.debian_changelog import fixed_cves

_UNIT_LINK = re.compile(
    r"(?:etc|usr/lib)/systemd/(system|user)/([^/]+)\.(?:wants|requires)/([^/]+)"
)
_SHOWN_SYMBOLS = 6
_HARDENING = ("kind", "relro", "stack", "textrel")

T = TypeVar("T")


def compare(
    before: ReleaseContents, after: ReleaseContents, update: DownloadSize | None = None
) -> ReleaseDiff:
    """Return the diff of two releases. `update` is the download size of the update, if known.

    The sections that matter most to a reviewer come first.
    """
    sections = (
        ("security", "Security fixes", _fixes(before, after)),
        ("packages", "Packages", _packages(before, after)),
        ("modules", "Kernel modules", _diff_mappings(before.drivers, after.drivers, str)),
        ("kernel", "Kernel options", _diff_mappings(before.kernel, after.kernel, str)),
        ("elf", "Hardening and required libraries", _elf(before, after)),
        ("units", "Enabled units", _diff_mappings(_units(before), _units(after), str)),
        ("symbols", "Library symbols", _symbols(before, after)),
        ("files", "Files", _files(before.files, after.files)),
        ("sizes", "Artifact sizes", _sizes(before, after)),
    )
    return ReleaseDiff(
        before.name,
        after.name,
        tuple(Section(key, title, tuple(sorted(found))) for key, title, found in sections),
        update,
    )


def _diff_mappings(
    before: Mapping[str, T], after: Mapping[str, T], show: Callable[[T], str]
) -> Iterator[Change]:
    """Yield a change for each key whose formatted value differs between the two mappings."""
    for name in before.keys() | after.keys():
        was = show(before[name]) if name in before else ""
        now = show(after[name]) if name in after else ""
        if was != now:
            yield Change(name, was, now)


def _packages(before: ReleaseContents, after: ReleaseContents) -> Iterator[Change]:
    def version(package: Mapping[str, Any]) -> str:
        return str(package["version"])

    return _diff_mappings(before.packages, after.packages, version)


def _fixes(before: ReleaseContents, after: ReleaseContents) -> Iterator[Change]:
    """Yield the vulnerabilities that package changelogs mention between the two versions.

    If a package was downgraded, its fixes are reported as removed.
    """
    added = _new_fixes(before, after)
    lost = _new_fixes(after, before)
    for fix in added.keys() | lost.keys():
        yield Change(fix, _fixed_in(lost.get(fix)), _fixed_in(added.get(fix)))


def _new_fixes(old: ReleaseContents, new: ReleaseContents) -> dict[str, set[str]]:
    """Map each vulnerability that is fixed in `new` but not in `old` to its source packages."""
    found: dict[str, set[str]] = {}
    for name, package in new.packages.items():
        # A package that `old` lacks is compared with itself, and so has no fixes.
        for fix in fixed_cves(old.packages.get(name, package), package):
            found.setdefault(fix, set()).add(str(package["source"]))
    return found


def _fixed_in(sources: set[str] | None) -> str:
    return "fixed in " + ", ".join(sorted(sources)) if sources else ""


def _units(contents: ReleaseContents) -> dict[str, str]:
    """Map each enabled unit to a description of the units that want or require it."""
    wanted_by: dict[str, set[str]] = {}
    for path in contents.files:
        if match := _UNIT_LINK.fullmatch(path):
            manager, wanting_unit, unit = match.groups()
            scope = "" if manager == "system" else " (user)"
            wanted_by.setdefault(f"{unit}{scope}", set()).add(wanting_unit)
    return {unit: "by " + ", ".join(sorted(by)) for unit, by in wanted_by.items()}


def _elf(before: ReleaseContents, after: ReleaseContents) -> Iterator[Change]:
    """Yield changes in the hardening and required libraries of ELF files in both releases.

    Added and removed ELF files appear in the "files" section instead.
    """
    for path in before.elf.keys() & after.elf.keys():
        was = before.elf[path]
        now = after.elf[path]
        old_hardening = _hardening(was)
        new_hardening = _hardening(now)
        if old_hardening != new_hardening:
            yield Change(path, old_hardening, new_hardening)
        removed = sorted(set(was.get("needed", ())) - set(now.get("needed", ())))
        added = sorted(set(now.get("needed", ())) - set(was.get("needed", ())))
        if removed or added:  # An empty side is "-", or the file would count as added or removed.
            yield Change(f"{path} needs", ", ".join(removed) or "-", ", ".join(added) or "-")


def _hardening(facts: Mapping[str, Any]) -> str:
    return ", ".join(f"{key} {facts[key]}" for key in _HARDENING if key in facts)


def _symbols(before: ReleaseContents, after: ReleaseContents) -> Iterator[Change]:
    """Yield the libraries that gained or lost symbols. A lost symbol may break user programs."""
    for path in before.symbols.keys() & after.symbols.keys():
        was = set(before.symbols[path])
        now = set(after.symbols[path])
        if was != now:
            yield Change(path, _abbreviate("without", was - now), _abbreviate("with", now - was))


def _abbreviate(word: str, names: Iterable[str]) -> str:
    ordered = sorted(names)
    if not ordered:
        return "-"
    shown = ", ".join(ordered[:_SHOWN_SYMBOLS])
    more = f" and {len(ordered) - _SHOWN_SYMBOLS} more" if len(ordered) > _SHOWN_SYMBOLS else ""
    return f"{word} {shown}{more}"


def _files(
    before: Mapping[str, Mapping[str, Any]], after: Mapping[str, Mapping[str, Any]]
) -> Iterator[Change]:
    """Yield the files whose type, content, owner, mode or link target changed."""
    for path in before.keys() | after.keys():
        was = before.get(path, {})
        now = after.get(path, {})
        if _compared_fields(was) != _compared_fields(now):
            old_text = _file(was)
            new_text = _file(now)
            if old_text == new_text and was.get("sha256") != now.get("sha256"):
                new_text += ", content changed"
            yield Change(path, old_text, new_text)


def _compared_fields(entry: Mapping[str, Any]) -> tuple[object, ...]:
    if "target" in entry:
        return entry["kind"], entry["target"]
    return tuple(entry.get(key) for key in ("kind", "sha256", "uid", "gid", "mode"))


def _file(entry: Mapping[str, Any]) -> str:
    if not entry:
        return ""
    if "target" in entry:
        return f"{entry['kind']} to {entry['target']}"
    size = f"{entry['size']:,} bytes" if "size" in entry else entry["kind"]
    owner = (
        "" if (entry["uid"], entry["gid"]) == (0, 0) else f", owner {entry['uid']}:{entry['gid']}"
    )
    return f"{size}, {entry['mode']}{owner}"


def _sizes(before: ReleaseContents, after: ReleaseContents) -> Iterator[Change]:
    """Yield the change in size for each kind of artifact."""
    for change in _diff_mappings(before.sizes, after.sizes, _size):
        if change.kind == "changed":
            growth = after.sizes[change.name] - before.sizes[change.name]
            change = replace(change, after=f"{change.after} ({growth:+,})")
        yield change


def _size(size: int) -> str:
    return f"{size:,} bytes"
