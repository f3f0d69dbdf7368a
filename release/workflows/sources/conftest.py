from pathlib import Path

import pytest

from release.repository.bucket.testkit_memory import Connection


@pytest.fixture(params=["directory", "bucket"])
def place(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """An empty place for a repository."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    return Connection().path() if request.param == "bucket" else tmp_path / "published"
