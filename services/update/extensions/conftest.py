"""Fixtures: a machine whose repository has three releases."""

from pathlib import Path

import pytest

from services.update.extensions import mounting, testkit
from services.update.extensions.testkit import ONE, THREE, TWO, World


@pytest.fixture(autouse=True)
def _without_loop_devices(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(mounting, "read_image", testkit.read_image)


@pytest.fixture
def world(tmp_path: Path) -> World:
    """All releases publish docker. Only the first two publish the vendor's gpu-tools."""
    both = ("docker", "gpu-tools")
    return World(tmp_path, {ONE: both, TWO: both, THREE: ("docker",)})
