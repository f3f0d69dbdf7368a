"""Render a release diff as plain text for a terminal."""

from release.publishing.diff.model import Change, ReleaseDiff

DEFAULT_LIMIT = 30
_MARKS = {"added": "+", "removed": "-", "changed": "~"}


def render(diff: ReleaseDiff, limit: int | None = DEFAULT_LIMIT) -> str:
    """Render the diff, showing at most `limit` changes per section. None shows all of them."""
    lines = [f"{diff.before} -> {diff.after}"]
    if diff.is_empty:
        return "\n".join([*lines, "no changes"])
    if diff.update:
        lines.append(f"update download: {diff.update}")
    for section in diff.sections:
        if not section.changes:
            continue
        lines += ["", f"{section.title} ({len(section.changes)})"]
        for change in section.changes[:limit]:
            lines += [f"  {_line(change)}", *(f"      {line}" for line in change.lines)]
        hidden = len(section.changes) - limit if limit is not None else 0
        if hidden > 0:
            lines.append(f"  … {hidden} more, shown with --all")
    if diff.version_only:
        names = ", ".join(change.name for change in diff.version_only)
        lines += ["", f"only the version string changed: {names}"]
    if diff.unchanged_titles:
        lines += ["", f"unchanged: {diff.unchanged_titles}"]
    return "\n".join(lines)


def _line(change: Change) -> str:
    if change.lines:
        return f"{_MARKS[change.kind]} {change.name}"
    what = " -> ".join(text for text in (change.before, change.after) if text)
    return f"{_MARKS[change.kind]} {change.name}: {what}"
