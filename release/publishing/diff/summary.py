"""Summarize a release diff in a few lines, with the changes that reviewers look for first."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from release.publishing.diff.model import Change, ReleaseDiff

UNCHANGED = "unchanged"
_MAX_NAMES = 4
"""The number of changes that a row lists by name. The rest are only counted."""


@dataclass(frozen=True, slots=True)
class SummaryRow:
    """A row of the summary. `key` names the section with the details, or is empty if unchanged."""

    title: str
    text: str
    key: str = ""


def summary(diff: ReleaseDiff) -> tuple[SummaryRow, ...]:
    """Return one row each for security fixes, packages, kernel options, hardening and units.

    Few brands have kernel modules, so those get a row only if they changed.
    """
    categories: tuple[tuple[str, str, Callable[[Sequence[Change]], str]], ...] = (
        ("security", "Security fixes", _fixes),
        ("packages", "Packages", _versions),
        ("modules", "Kernel modules", _names),
        ("kernel", "Kernel options", _names),
        ("elf", "Hardening", _names),
        ("units", "Units", _names),
    )
    rows = []
    for key, title, describe in categories:
        changes = diff.section(key).changes
        if key == "modules" and not changes:
            continue
        if key == "elf":  # That section also has "PATH needs" entries for required libraries.
            changes = tuple(change for change in changes if not change.name.endswith(" needs"))
        if changes:
            rows.append(SummaryRow(title, describe(changes), key))
        else:
            rows.append(SummaryRow(title, "none" if key == "security" else UNCHANGED))
    return tuple(rows)


def _fixes(changes: Sequence[Change]) -> str:
    added = [change.name for change in changes if change.after]
    lost = [change.name for change in changes if not change.after]
    parts = [f"{len(added)}: {_abbreviate(added)}"] if added else []
    if lost:
        parts.append(f"{len(lost)} LOST: {_abbreviate(lost)}")
    return "; ".join(parts)


def _versions(changes: Sequence[Change]) -> str:
    return _abbreviate([_version(change) for change in changes])


def _version(change: Change) -> str:
    if change.kind == "changed":
        return f"{change.name} {change.before} → {change.after}"
    return f"{change.name} {change.after or change.before} {_kind_label(change)}"


def _names(changes: Sequence[Change]) -> str:
    return _abbreviate([f"{change.name} {_kind_label(change)}" for change in changes])


def _kind_label(change: Change) -> str:
    return {"added": "(new)", "removed": "(removed)", "changed": "(changed)"}[change.kind]


def _abbreviate(names: Sequence[str]) -> str:
    shown = ", ".join(names[:_MAX_NAMES])
    return f"{shown} and {len(names) - _MAX_NAMES} more" if len(names) > _MAX_NAMES else shown
