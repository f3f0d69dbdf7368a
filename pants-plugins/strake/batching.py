"""Choose the test files that share a pytest process. This module does not import Pants.

A process costs about a second to start, but a change to one file of a batch runs all of them again.
Neighbouring files mostly have the same dependencies. So a batch has whole directories of one
component.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterable
from itertools import groupby

FULL = 16
"""A batch with this many files takes no further directory."""


def _component_of(file: str) -> list[str]:
    """Return the path of a service, or else of a top directory."""
    directories = file.split("/")[:-1]
    return directories[:2] if directories[:1] == ["services"] else directories[:1]


def batches(files: Iterable[str]) -> list[list[str]]:
    """Group files that could all share a process."""
    ordered = sorted(files, key=lambda file: (posixpath.dirname(file).split("/"), file))
    found: list[list[str]] = []
    for _, component in groupby(ordered, _component_of):
        found.append([])
        for _, directory in groupby(component, posixpath.dirname):
            if len(found[-1]) >= FULL:
                found.append([])
            found[-1] += directory
    return found
