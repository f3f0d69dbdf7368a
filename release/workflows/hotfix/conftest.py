"""Provides a vendor whose stable channel has 324.0.0."""

import shutil
from pathlib import Path

import pytest

from release.workflows.hotfix.testkit import Vendor


@pytest.fixture(scope="session")
def published(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("vendor")
    with pytest.MonkeyPatch.context() as monkeypatch:
        made = Vendor.new(directory, monkeypatch)
        made.run("cut alpha")
        made.run("promote 324.0.0 alpha stable")
    return directory


@pytest.fixture
def vendor(published: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Vendor:
    made = Vendor.in_directory(tmp_path, monkeypatch)
    for path in tmp_path.iterdir():
        shutil.rmtree(path)
    shutil.copytree(published, tmp_path, symlinks=True, dirs_exist_ok=True)
    return made
