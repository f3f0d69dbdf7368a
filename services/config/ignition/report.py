"""Collects what the author of a text should know, by the place of a value in it."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from services.config.desired import Finding, Level

Path = tuple[str | int, ...]
"""Keys and indices from the root: ("storage", "files", 0, "mode")."""

Lines = Callable[[Path], int]
"""Where a value is, or what it would be in."""


def through(lines: Lines, origins: Mapping[Path, Path]) -> Lines:
    """The lines of a tree that was made of another one: `origins` has what stands elsewhere."""

    def line(path: Path) -> int:
        for end in range(len(path), 0, -1):
            if path[:end] in origins:
                return lines((*origins[path[:end]], *path[end:]))
        return lines(path)

    return line


class Report:
    """Findings of one text; each counts once."""

    def __init__(self, lines: Lines) -> None:
        self.lines = lines
        self._findings: dict[Finding, None] = {}

    @property
    def findings(self) -> tuple[Finding, ...]:
        """All of them, in the order of the text."""
        return tuple(sorted(self._findings, key=lambda finding: finding.line))

    @property
    def failed(self) -> bool:
        """Whether the text means nothing."""
        return any(finding.level is Level.ERROR for finding in self._findings)

    def of(self, origins: Mapping[Path, Path]) -> Report:
        """A view of this report for a tree that was made of the text's."""
        other = Report(through(self.lines, origins))
        other._findings = self._findings
        return other

    def add(self, finding: Finding) -> None:
        """Take a finding that has its line."""
        self._findings[finding] = None

    def error(self, path: Path, text: str) -> None:
        """With this, nothing of the text is applied."""
        self.add(Finding(Level.ERROR, self.lines(path), text))

    def warn(self, path: Path, text: str) -> None:
        """This has another effect than its author thinks, or none."""
        self.add(Finding(Level.WARNING, self.lines(path), text))
