"""Collects findings by config path, and maps the paths to line numbers."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from services.config.desired import Finding, Level

Path = tuple[str | int, ...]
"""Keys and indices from the root: ("storage", "files", 0, "mode")."""

_ENTRY_DEPTH = 3
"""The length of the path of a list's entry, such as ("storage", "files", 0)."""

Lines = Callable[[Path], int]
"""Returns the line of the value at a path, or of its nearest existing ancestor."""


def _original_path(path: Path, origins: Mapping[Path, Path]) -> Path:
    """Return where a path of a translated tree comes from. `origins` maps new paths to old ones."""
    for end in range(len(path), 0, -1):
        if path[:end] in origins:
            return (*origins[path[:end]], *path[end:])
    return path


class Report:
    """The findings of one config, without duplicates."""

    def __init__(self, lines: Lines) -> None:
        self.lines = lines
        self._findings: dict[Finding, None] = {}
        self._origin: Callable[[Path], Path] = lambda path: path
        self._faulty_entries: set[Path] = set()

    @property
    def findings(self) -> tuple[Finding, ...]:
        """All findings, sorted by line."""
        return tuple(sorted(self._findings, key=lambda finding: finding.line))

    @property
    def failed(self) -> bool:
        """Whether any finding is an error."""
        return any(finding.level is Level.ERROR for finding in self._findings)

    def remapped(self, origins: Mapping[Path, Path]) -> Report:
        """Return a view of this report that accepts the paths of a translated tree."""
        other = Report(lambda path: self.lines(_original_path(path, origins)))
        other._origin = lambda path: self._origin(_original_path(path, origins))
        other._faulty_entries = self._faulty_entries
        other._findings = self._findings
        return other

    def is_faulty(self, entry: Path) -> bool:
        """Return whether an entry of a list, such as ("storage", "files", 0), has an error."""
        return self._origin(entry)[:_ENTRY_DEPTH] in self._faulty_entries

    def add(self, finding: Finding) -> None:
        """Add a finding that already has a line number."""
        self._findings[finding] = None

    def error(self, path: Path, text: str) -> None:
        """Add an error, which rejects the whole config."""
        self._faulty_entries.add(self._origin(path)[:_ENTRY_DEPTH])
        self.add(Finding(Level.ERROR, self.lines(path), text))

    def warn(self, path: Path, text: str) -> None:
        """Add a warning about a value that has no effect or an unexpected effect."""
        self.add(Finding(Level.WARNING, self.lines(path), text))
