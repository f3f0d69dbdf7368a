"""Tests of build-support/cpython.py, which installs CPython on hosts that lack it."""

from __future__ import annotations

import importlib.util
import json
import os
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest

from tools.debian import mirrors, settings, testkit
from tools.debian import store as stores
from tools.debian.errors import MirrorError
from tools.debian.transport import local_path

ROOT = Path(__file__).resolve().parents[2]


def load() -> Any:
    """Load the script by path, because it is standalone and not part of a package."""
    spec = importlib.util.spec_from_file_location("cpython", ROOT / "build-support/cpython.py")
    assert spec is not None and spec.loader is not None
    module: ModuleType = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


cpython = load()
PACKAGES = (
    testkit.locked("zlib1g", b"zlib", ("cpython39",)),
    testkit.locked("openssl", b"openssl", ("cpython39",)),
)
MAIN = "deb http://m/debian old main\n"
CLOUD = "Types: deb\nURIs: mirror+file:ROOT/list\nSuites: old\n\n"


def raw(package: Any) -> dict[str, Any]:
    """Return a package in the format of the lock file."""
    return {name: getattr(package, name) for name in ("name", "version", "pool", "sha256", "size")}


def write(root: Path, files: Mapping[str, str]) -> None:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text.replace("ROOT", str(root)))


@pytest.mark.parametrize(
    ("env", "files"),
    [
        ({"STRAKE_MIRROR": "/m"}, {}),
        ({"STRAKE_MIRROR": "http://m/", "STRAKE_DEBIAN_MIRROR": "http://n"}, {}),
        ({"STRAKE_DEBIAN_MIRROR": "http://m/debian"}, {}),
        ({"STRAKE_DEBIAN_MIRROR": "http://m/a http://m/b/"}, {}),
        ({"STRAKE_DEBIAN_MIRROR": "file:///srv/my%20mirror"}, {}),
        ({}, {"home/.config/strake/config.toml": '[mirror]\ndebian = "http://user"\n'}),
        ({}, {"home/.config/strake/config.toml": "[mirror]\ncontent = '/c'  # mine\n"}),
        ({}, {"store/mirror.json": json.dumps({"STRAKE_DEBIAN_MIRROR": "http://recorded"})}),
        ({}, {"apt/sources.list": MAIN}),
        ({}, {"apt/sources.list": f"# {MAIN}deb [a=b c=d] http://n/debian/ old main\n"}),
        ({}, {"apt/sources.list": f"{MAIN}deb http://s/debian-security old main\n"}),
        ({}, {"apt/sources.list.d/debian.sources": CLOUD, "list": "http://c/debian\n"}),
        (
            {},
            {
                "apt/sources.list.d/a.sources": "Types: deb\nEnabled: no\nURIs: http://a/debian\n"
                "Suites: old\n\nTypes: deb\nURIs: http://b/debian\nSuites: old\n"
            },
        ),
        ({}, {"apt/sources.list": "deb http://m/ubuntu old main\n"}),
    ],
)
def test_mirror_selection_matches_tools_debian(
    env: dict[str, str], files: dict[str, str], tmp_path: Path
) -> None:
    write(tmp_path, files)
    env = {"HOME": f"{tmp_path}/home", **env}
    try:
        chosen = mirrors.choose(tmp_path / "store", env, tmp_path / "apt").mirrors
        expected = [[one.package_url(package) for package in PACKAGES] for one in chosen]
    except MirrorError as error:
        with pytest.raises(cpython.BootstrapError, match=error.message):
            cpython.sources(str(tmp_path / "store"), env, str(tmp_path / "apt"))
        return
    found = cpython.sources(str(tmp_path / "store"), env, str(tmp_path / "apt"))
    places = [[place(raw(package)) for package in PACKAGES] for place in found]
    assert [[local_path(url) or url for url in urls] for urls in places] == [
        [local_path(url) or url for url in urls] for urls in expected
    ]


@pytest.mark.parametrize(
    ("env", "recorded"),
    [
        ({}, {}),
        ({"http_proxy": "http://p:1"}, {"http_proxy": "http://q:1"}),
        ({"HTTPS_PROXY": "http://p:1", "no_proxy": "m"}, {}),
        ({}, {"http_proxy": "http://q:1", "no_proxy": "m"}),
        ({"no_proxy": "m"}, {"http_proxy": "http://q:1"}),
    ],
)
def test_proxy_selection_matches_tools_debian(
    env: dict[str, str], recorded: dict[str, str], tmp_path: Path
) -> None:
    write(tmp_path, {"mirror.json": json.dumps(recorded)})
    expected = settings.network(tmp_path, env, tmp_path).proxies
    assert cpython.proxies(str(tmp_path), env) == expected


def test_downloads_are_verified_resumed_and_cached(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cpython.time, "sleep", lambda _: None)
    content = {f"/{one.pool}": one.name.encode()[:4] + b"x" for one in PACKAGES}
    served = {f"/{PACKAGES[0].pool}": b"zlib", f"/{PACKAGES[1].pool}": b"openssl"}
    packages = [raw(one) for one in PACKAGES]
    with testkit.http_server(testkit.FakeMirror(content)) as url:
        monkeypatch.setenv("STRAKE_DEBIAN_MIRROR", url)
        with pytest.raises(
            cpython.BootstrapError, match=r"package \w+ 1: expected sha256 \w+, found"
        ):
            cpython.fetch(packages, str(tmp_path), "CPython")
    behaviour = testkit.FakeMirror(served, cut=3, cuts_left=2)
    with testkit.http_server(behaviour) as url:
        monkeypatch.setenv("STRAKE_DEBIAN_MIRROR", url)
        found = cpython.fetch(packages, str(tmp_path), "CPython")
    assert found == {one.name: str(stores.blob_path(tmp_path, one.sha256)) for one in PACKAGES}
    assert cpython.fetch(packages, str(tmp_path), "CPython") == found  # the server is gone
    assert any("bytes=3-" in request for request in behaviour.requests)


def test_a_missing_package_prints_an_error_and_a_hint(tmp_path: Path) -> None:
    lock = tmp_path / "lock"
    lock.write_text(json.dumps({"packages": [{**raw(PACKAGES[0]), "sets": ["a"]}]}))
    text = lock.read_text().replace("zlib1g", "python3.9")
    lock.write_text(text)
    with testkit.http_server(testkit.FakeMirror({})) as url:
        done = subprocess.run(
            [sys.executable, "-I", ROOT / "build-support/cpython.py", tmp_path, lock, "a"],
            env={"STRAKE_DEBIAN_MIRROR": url, "STRAKE_DEBIAN_SNAPSHOT": "off"},
            capture_output=True,
            text=True,
        )
    assert done.returncode == 1
    output = done.stderr.splitlines()
    assert [line.split(":")[0] for line in output] == ["error", "hint"]
    assert "package python3.9 1: " in output[0]
    assert "STRAKE_DEBIAN_MIRROR" in output[1]


def test_a_relinked_program_searches_its_rpath(tmp_path: Path) -> None:
    program = tmp_path / "An'na $x" / "bin" / "env"
    program.parent.mkdir(parents=True)
    program.write_bytes(cpython.relinked(Path("/usr/bin/env").read_bytes(), "$ORIGIN/../own"))
    program.chmod(0o755)
    done = subprocess.run([program], env={"LD_DEBUG": "libs"}, capture_output=True, text=True)
    assert done.returncode == 0
    assert f"{program.parent}/../own" in done.stderr
    assert os.fspath(program) in done.stderr


@pytest.mark.parametrize("setting", ["", "off", "http://archive/"])
@pytest.mark.parametrize("content", ["", "http://content"])
@pytest.mark.parametrize("debian", ["", "http://m", "/m"])
def test_the_choice_of_the_snapshot_archive_matches_tools_debian(
    setting, content, debian, tmp_path, monkeypatch
):
    monkeypatch.setenv(settings.SNAPSHOT, setting)
    monkeypatch.setattr(settings, "config_path", lambda _: tmp_path / "config.toml")
    write(tmp_path, {"sources.list": MAIN if setting == "off" else ""})
    env = {"HOME": str(tmp_path), settings.CONTENT: content, settings.DEBIAN: debian}
    package = raw(PACKAGES[0])
    urls = [mirror(package) for mirror in cpython.sources(str(tmp_path), env, str(tmp_path))]
    expected = mirrors.choose(tmp_path, env, tmp_path).snapshot
    assert cpython.snapshot_archive(urls, package, env) == expected


def test_deleted_packages_come_from_a_busy_snapshot_archive(tmp_path, monkeypatch, capsys):
    pauses = []
    monkeypatch.setattr(cpython.time, "sleep", pauses.append)
    archive = testkit.snapshot_archive({PACKAGES[0]: b"zlib", PACKAGES[1]: b"openssl"})
    archive.refusals = [429, 503]
    archive.retry_after = "3"
    with testkit.http_server(archive) as url, testkit.http_server(testkit.FakeMirror({})) as empty:
        monkeypatch.setenv(settings.DEBIAN, empty)
        monkeypatch.setenv(settings.SNAPSHOT, url)
        found = cpython.fetch(list(map(raw, PACKAGES)), str(tmp_path), "CPython")
        assert capsys.readouterr().err.count("snapshot archive") == 1
        with pytest.raises(cpython.BootstrapError, match="archive failed: HTTP Error 404"):
            cpython.fetch([raw(testkit.locked("never", b"x"))], str(tmp_path), "CPython")
    assert Path(found["zlib1g"]).read_bytes() == b"zlib"
    assert [pause for pause in pauses if pause] == [3, 4]
