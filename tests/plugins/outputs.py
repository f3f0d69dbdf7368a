"""Find the files that an end-to-end test runs: built by Pants, or published in a release."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

NOT_APPLICABLE = 78
"""The exit status that tells `./strake qualify` that the release lacks what a check tests."""


def built(target: str, file: str, variable: str = "") -> Path:
    """Return the output directory of `target`, which must contain `file`.

    The environment variable named by `variable` overrides the directory.
    """
    directory = target.replace("/", ".").replace(":", "/")
    candidates = [Path(directory), Path("dist", directory)]
    if os.environ.get("STRAKE_SUBJECT"):
        candidates = [_published(target)]
    elif override := os.environ.get(variable):
        candidates = [Path(override)]
    for path in candidates:
        if (path / file).is_file():
            return path.absolute()
    pytest.fail(f"no {file} in {path}: ./strake build {target}")


def is_available(target: str) -> bool:
    """Return False if a published release is tested, and it has no files of `target`."""
    if not os.environ.get("STRAKE_SUBJECT"):
        return True
    from tests.harness import under_test  # pants: no-infer-dep

    try:
        under_test.current().outputs(target)
    except under_test.NotApplicable:
        return False
    return True


def _published(target: str) -> Path:
    # Only `./strake qualify` gets here, so the tests under Pants need not depend on release/.
    from tests.harness import under_test  # pants: no-infer-dep

    try:
        return under_test.current().outputs(target)
    except under_test.NotApplicable as error:
        pytest.exit(error.message, NOT_APPLICABLE)
