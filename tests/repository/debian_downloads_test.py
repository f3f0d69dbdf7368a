"""Tests of build-support/debian_downloads.py, which downloads the interpreters' packages."""

import ast
import importlib.util
import json
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from tools.debian import aptsources, debootstrap, source_order, testkit
from tools.debian import store as stores

ROOT = Path(__file__).resolve().parents[2]


def load() -> Any:
    """Load the module by path, because it is standalone and not part of a package."""
    path = ROOT / "build-support/debian_downloads.py"
    spec = importlib.util.spec_from_file_location("debian_downloads", path)
    assert spec is not None and spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


downloads = load()
PACKAGES = (
    testkit.locked("zlib1g", b"zlib", ("cpython39",)),
    testkit.locked("openssl", b"openssl", ("cpython39",)),
)
MAIN = "deb http://m/debian old main\n"


@pytest.fixture(autouse=True)
def _host(tmp_path, monkeypatch):
    """Give the test its own apt sources and environment, and no pauses."""
    monkeypatch.setattr(downloads, "ETC_APT", tmp_path / "apt")
    monkeypatch.setattr(downloads.time, "sleep", lambda _: None)
    monkeypatch.setattr(os, "environ", {"HOME": str(tmp_path), source_order.SNAPSHOT: "off"})


def raw(package: Any) -> dict[str, Any]:
    """Return a package in the format of the lock file."""
    return {name: getattr(package, name) for name in ("name", "version", "pool", "sha256", "size")}


def write(root: Path, files: Mapping[str, str]) -> None:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text.replace("ROOT", str(root)))


@pytest.mark.parametrize(
    "files",
    [
        {".config/strake/config.toml": '[mirror]\ndebian = "http://m"\n'},
        {".config/strake/config.toml": "[mirror]\ndebian = 'http://m/debian'  # mine\n"},
        {"mirror.json": json.dumps({"STRAKE_DEBIAN_MIRROR": "http://m"})},
        {"apt/sources.list": MAIN},
    ],
)
def test_each_place_of_settings_is_read(files, tmp_path):
    write(tmp_path, files)
    (mirror,) = downloads.choose_sources(str(tmp_path), os.environ).mirrors
    assert mirror == ("http://m/debian", "http://m/debian-security")


@pytest.mark.parametrize("prefix", ["", "copy:"])
def test_a_mirror_may_be_a_directory(prefix, tmp_path, monkeypatch):
    write(tmp_path, {f"mirror/{PACKAGES[0].pool}": "zlib"})
    monkeypatch.setenv(source_order.DEBIAN, f"{prefix}{tmp_path}/mirror")
    found = downloads.fetch([raw(PACKAGES[0])], str(tmp_path), "CPython")
    assert Path(found["zlib1g"]).read_bytes() == b"zlib"


@pytest.mark.parametrize("module", [downloads, aptsources, source_order])
def test_it_has_the_syntax_of_python_3_6(module):
    tree = ast.parse(Path(module.__file__).read_text(), feature_version=(3, 6))
    assert "__future__" not in {getattr(node, "module", "") for node in tree.body}


def test_downloads_are_verified_resumed_and_cached(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    content = {f"/{package.pool}": package.name.encode()[:4] + b"x" for package in PACKAGES}
    served = {f"/{PACKAGES[0].pool}": b"zlib", f"/{PACKAGES[1].pool}": b"openssl"}
    packages = [raw(package) for package in PACKAGES]
    with testkit.http_server(testkit.FakeMirror(content)) as url:
        monkeypatch.setenv("STRAKE_DEBIAN_MIRROR", url)
        with pytest.raises(
            downloads.BootstrapError, match=r"package \w+ 1: expected sha256 \w+, found"
        ):
            downloads.fetch(packages, str(tmp_path), "CPython")
    behaviour = testkit.FakeMirror(served, cut=3, cuts_left=2)
    with testkit.http_server(behaviour) as url:
        monkeypatch.setenv("STRAKE_DEBIAN_MIRROR", url)
        found = downloads.fetch(packages, str(tmp_path), "CPython")
    assert found == {
        package.name: str(stores.blob_path(tmp_path, package.sha256)) for package in PACKAGES
    }
    assert downloads.fetch(packages, str(tmp_path), "CPython") == found  # the server is gone
    assert any("bytes=3-" in request for request in behaviour.requests)


def test_deleted_packages_come_from_a_busy_snapshot_archive(tmp_path, monkeypatch, capsys):
    pauses = []
    monkeypatch.setattr(downloads.time, "sleep", pauses.append)
    archive = testkit.snapshot_archive({PACKAGES[0]: b"zlib", PACKAGES[1]: b"openssl"})
    archive.refusals = [429, 503]
    archive.retry_after = "3"
    with testkit.http_server(archive) as url, testkit.http_server(testkit.FakeMirror({})) as empty:
        monkeypatch.setenv(source_order.DEBIAN, empty)
        monkeypatch.setenv(source_order.SNAPSHOT, url)
        found = downloads.fetch(list(map(raw, PACKAGES)), str(tmp_path), "CPython")
        assert capsys.readouterr().err.count("snapshot archive") == 1
        with pytest.raises(downloads.BootstrapError, match="archive failed: HTTP Error 404"):
            downloads.fetch([raw(testkit.locked("never", b"x"))], str(tmp_path), "CPython")
    assert Path(found["zlib1g"]).read_bytes() == b"zlib"
    assert [pause for pause in pauses if pause] == [3, 4]


@pytest.mark.parametrize("host_status", [403, 404, 503])
def test_the_public_mirrors_come_before_the_snapshot_archive(host_status, tmp_path, monkeypatch):
    default = testkit.FakeMirror({f"/{PACKAGES[0].pool}": b"zlib"})
    old = testkit.FakeMirror({f"/{PACKAGES[1].pool}": b"openssl"})
    refusing = testkit.FakeMirror({}, refusals=[host_status] * 100)
    with (
        testkit.http_server(default) as default_url,
        testkit.http_server(old) as old_url,
        testkit.http_server(refusing) as host_url,
    ):
        package, content = testkit.debootstrap(f"{default_url}/debian", f"{old_url}/debian")
        lock = {"packages": [{**raw(package), "sets": ["debootstrap"]}]}
        sources = f"deb {host_url}/debian old main"
        write(tmp_path, {"lock": json.dumps(lock), "apt/sources.list": sources})
        monkeypatch.setattr(downloads, "DEBOOTSTRAP_LOCK", tmp_path / "lock")
        archive = testkit.snapshot_archive({package: content})
        with testkit.http_server(archive) as archive_url:
            monkeypatch.setenv(source_order.SNAPSHOT, archive_url)
            found = downloads.fetch(list(map(raw, PACKAGES)), str(tmp_path), "CPython")
    assert [Path(path).read_bytes() for path in found.values()] == [b"zlib", b"openssl"]
    assert len(archive.requests) == 2
    assert stores.blob_path(tmp_path, package.sha256).exists()


def test_all_proxy_is_used(tmp_path, monkeypatch):
    proxy = testkit.FakeMirror({f"http://mirror.invalid/{PACKAGES[0].pool}": b"zlib"})
    with testkit.http_server(proxy) as url:
        monkeypatch.setenv("all_proxy", url)
        monkeypatch.setenv(source_order.DEBIAN, "http://mirror.invalid")
        found = downloads.fetch([raw(PACKAGES[0])], str(tmp_path), "CPython")
    assert Path(found["zlib1g"]).read_bytes() == b"zlib"


def test_both_programs_read_the_same_lock():
    assert Path(downloads.DEBOOTSTRAP_LOCK).resolve() == debootstrap.LOCK
