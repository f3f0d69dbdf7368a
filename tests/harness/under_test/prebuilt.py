"""A subject with outputs that were built earlier."""

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from tests.harness.under_test.base import Subject


@dataclass(frozen=True)
class PrebuiltSubject(Subject):
    """A subject with a given directory for some targets. The others come from `rest`."""

    directories: Mapping[str, Path]
    rest: Subject

    def __str__(self) -> str:
        return ", ".join(map(str, self.directories.values()))

    def outputs(self, target: str) -> Path:
        """Return the target's given directory, if it has one."""
        return self.directories.get(target) or self.rest.outputs(target)

    def previous(self) -> Subject:
        """Return the previous release of `rest`."""
        return self.rest.previous()
