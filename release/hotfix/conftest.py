"""Provides a vendor whose stable channel has 324.0.0."""

from __future__ import annotations

from pathlib import Path

import pytest

from release.hotfix.testkit import Vendor


@pytest.fixture
def vendor(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Vendor:
    made = Vendor.new(tmp_path, monkeypatch)
    made.run("cut alpha")
    made.run("promote 324.0.0 alpha stable")
    return made
