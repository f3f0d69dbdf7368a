from __future__ import annotations

from pathlib import Path

import pytest

from release.manifest import Policy
from release.repository import add
from release.testkit import NOW, make_release, make_repository, pinned_root
from services.lib import trust
from services.lib.release.version import parse_version
from services.update import settings
from services.update.errors import NotOfferedError
from services.update.machine import status
from services.update.repository import published
from services.update.repository.published import fetch, main

ONE = parse_version("324.0.0")


def test_download_an_artifact(tmp_path: Path) -> None:
    made = make_repository(tmp_path)
    files = {"strake.root.erofs": b"r", "strake.efi": b"k", "strake_324.0.0-toolbox.tar": b"tools"}
    add(made, make_release(tmp_path, ONE, made.keys, files), "alpha", Policy(), NOW)
    source = trust.Source.at(str(made.store.directory))
    with trust.session(tmp_path / "cache", pinned_root(made.keys), source, NOW) as session:
        fetch(session, "alpha", ONE, "-toolbox.tar", tmp_path / "file")
        assert (tmp_path / "file").read_bytes() == b"tools"
        with pytest.raises(NotOfferedError, match=r"324\.0\.0 was published without a file"):
            fetch(session, "alpha", ONE, "-gone", tmp_path / "other")
    assert not (tmp_path / "other").exists()


def test_invalid_version_prints_an_error(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["new", "-toolbox.tar", "/nowhere"]) == 1
    assert capsys.readouterr().err.startswith("error: ")


def test_the_followed_channel_is_used(monkeypatch: pytest.MonkeyPatch) -> None:
    """A promoted image still names the channel that it was built for."""
    image = settings.Settings(channel="alpha", servers={"alpha": "http://127.0.0.1:1"})
    monkeypatch.setattr(settings, "load", lambda: image)
    monkeypatch.setattr(status, "load", lambda: status.State(followed="stable"))
    with pytest.raises(settings.SettingsError, match="channel stable"), published.connect():
        pass
