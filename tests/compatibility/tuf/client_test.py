"""The conformance client's command line, tested over HTTP."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from release.publishing.serve import Server
from release.publishing.serve.testkit import serving
from release.testkit import NOW, ONE, make_repository, pinned_root, publish
from services.lib.trust.layout import target_path
from tests.compatibility.tuf import client

_NAME = target_path("alpha", ONE, "strake.efi")


@pytest.fixture
def server(tmp_path: Path) -> Iterator[Server]:
    repository = make_repository(tmp_path)
    publish(repository, tmp_path, ONE)
    (tmp_path / "root.json").write_bytes(pinned_root(repository.keys))
    (tmp_path / "client").mkdir()
    with serving(repository) as server:
        yield server


def _client(tmp_path: Path, *arguments: str) -> int:
    return client.main(["--metadata-dir", str(tmp_path / "client"), *arguments], NOW)


def _download(server: Server, tmp_path: Path, *names: str) -> int:
    (tmp_path / "targets").mkdir(exist_ok=True)
    targets = [argument for name in names for argument in ("--target-name", name)]
    arguments = [
        "--metadata-url", f"{server.url}metadata/",
        *targets,
        "--target-base-url", f"{server.url}targets/",
        "--target-dir", str(tmp_path / "targets"),
        "download",
    ]  # fmt: skip
    return _client(tmp_path, *arguments)


def test_init_refresh_and_download(server: Server, tmp_path: Path) -> None:
    assert _client(tmp_path, "init", str(tmp_path / "root.json")) == 0
    assert _client(tmp_path, "--metadata-url", f"{server.url}metadata/", "refresh") == 0
    assert _download(server, tmp_path, _NAME) == 0
    (file,) = (tmp_path / "targets").iterdir()
    assert file.read_bytes().startswith(b"strake.efi 324.0.0")


def test_download_stops_at_the_first_failure(server: Server, tmp_path: Path) -> None:
    assert _client(tmp_path, "init", str(tmp_path / "root.json")) == 0
    other = target_path("alpha", ONE, "strake.raw.zst")
    assert _download(server, tmp_path, _NAME, "alpha/324.0.0/none", other) == 1
    assert len(list((tmp_path / "targets").iterdir())) == 1


def test_missing_root_unknown_target_and_modified_file_fail(
    server: Server, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert _download(server, tmp_path, _NAME) == 1
    assert "root.json" in capsys.readouterr().err
    assert _client(tmp_path, "init", str(tmp_path / "root.json")) == 0
    assert _download(server, tmp_path, "alpha/324.0.0/other") == 1
    assert "no trusted metadata lists alpha/324.0.0/other" in capsys.readouterr().err
    next(server.directory.glob("targets/alpha/324.0.0/*.strake.efi")).write_bytes(b"other")
    assert _download(server, tmp_path, _NAME) == 1
    assert list((tmp_path / "targets").iterdir()) == []
