"""The work tree as the subject."""

import threading
from collections.abc import Callable
from pathlib import Path

from tests.harness.under_test.base import Subject
from tests.harness.under_test.errors import NotApplicable
from tools.buildsystem import pants
from tools.workspace import repo_root, store_dir

Builder = Callable[[str], pants.BuildResult]


def build_quietly(target: str) -> pants.BuildResult:
    """Build a target without showing progress."""
    return pants.package(target, repo_root(), store_dir(), lambda _line: None)


class WorkTreeSubject(Subject):
    """The work tree. Each target is built once, when it is first asked for."""

    def __init__(self, build: Builder) -> None:
        self._build = build
        self._built: dict[str, Path] = {}
        self._lock = threading.Lock()

    def __str__(self) -> str:
        return "the work tree"

    def outputs(self, target: str) -> Path:
        """Build the target, and return its directory below `dist`."""
        with self._lock:
            if target not in self._built:
                first = self._build(target).artifacts[0]
                self._built[target] = first if first.is_dir() else first.parent
            return self._built[target]

    def previous(self) -> Subject:
        """Raise NotApplicable: the work tree is in no channel."""
        raise NotApplicable(
            "the work tree has no previous release",
            "test a published release",
            command="./strake qualify VERSION --channel beta",
        )
