"""The fallback to Debian's snapshot archive, against a mock on the loopback interface."""

import json
import threading
from dataclasses import replace

import pytest

from services.lib.runtime.retry import Backoff
from tools.debian import fetch, mirrors, prefetch, settings, snapshot, source_order, testkit
from tools.debian.errors import MirrorError, PackageError
from tools.debian.origins import Source
from tools.debian.sources import SourceFile
from tools.debian.store import blob_path

KEPT = testkit.locked("bash", b"bash")
LARGE = b"compiler" * 1000
DELETED = replace(testkit.locked("g++", LARGE), version="4:14+b1")


@pytest.fixture
def archive():
    return testkit.snapshot_archive({KEPT: b"bash", DELETED: LARGE})


@pytest.fixture
def mirror():
    return testkit.FakeMirror({f"/{KEPT.pool}": b"bash"})


@pytest.fixture
def env(archive, mirror, tmp_path, monkeypatch):
    monkeypatch.setattr(fetch, "BACKOFF_S", 0)
    monkeypatch.setattr(fetch.Sources, "_look_up_public_mirrors", lambda _: [])
    monkeypatch.setattr(settings, "ETC_APT", tmp_path / "apt")
    monkeypatch.setattr(fetch, "SNAPSHOT_BACKOFF", Backoff(0, longest=5))
    monkeypatch.setattr(snapshot, "_announced", threading.Lock())
    with testkit.http_server(archive) as archive_url, testkit.http_server(mirror) as mirror_url:
        monkeypatch.setattr(source_order, "SNAPSHOT_URL", archive_url)
        yield {
            "HOME": str(tmp_path),
            source_order.SNAPSHOT: archive_url,
            source_order.DEBIAN: mirror_url,
        }


@pytest.fixture
def unconfigured(env, tmp_path, monkeypatch):
    monkeypatch.delenv(source_order.SNAPSHOT)
    monkeypatch.setattr(settings, "config_path", lambda _: tmp_path / "config.toml")
    return {"HOME": str(tmp_path)}


def test_a_host_without_a_mirror_uses_the_archive_and_says_so_once(unconfigured, tmp_path, capsys):
    choice = mirrors.choose(tmp_path, unconfigured, tmp_path / "apt")
    seen = []
    found = fetch.ensure([KEPT, DELETED], tmp_path, seen.append, choice=choice)
    assert found["g++"].read_bytes() == LARGE
    assert seen[0].uses_snapshot
    note, hint = capsys.readouterr().err.splitlines()
    assert "snapshot archive" in note and "STRAKE_DEBIAN_MIRROR" in hint


def test_only_what_the_mirror_has_deleted_comes_from_the_archive(env, archive, tmp_path):
    fetch.ensure([KEPT, DELETED], tmp_path, env=env)
    listing, _ = archive.requests
    assert listing == "GET /mr/binary/g%2B%2B/4%3A14%2Bb1/binfiles?fileinfo=1"


@pytest.mark.parametrize("case", ["off", "in a test", "offline"])
def test_the_archive_gets_no_request(case, env, archive, tmp_path):
    if case == "off":
        env[source_order.SNAPSHOT] = "off"
    elif case == "in a test":
        del env[source_order.SNAPSHOT]
    else:
        env[source_order.CONTENT] = env.pop(source_order.DEBIAN)
    with pytest.raises((PackageError, MirrorError)):
        fetch.ensure([DELETED], tmp_path, env=env)
    assert archive.requests == []


def test_the_setting_reaches_steps_and_is_validated(unconfigured, tmp_path):
    (tmp_path / settings.RECORD).write_text(json.dumps({source_order.SNAPSHOT: "off"}))
    assert settings.snapshot_archive(tmp_path, {}) == "off"
    assert settings.snapshot_archive(tmp_path, unconfigured) == ""
    (tmp_path / "debian-snapshot").write_text("off\n")
    with pytest.raises(MirrorError, match="debian-snapshot is no longer read"):
        settings.snapshot_archive(tmp_path, unconfigured)
    assert (
        settings.snapshot_archive(tmp_path, unconfigured | {source_order.SNAPSHOT: "off"}) == "off"
    )
    with pytest.raises(MirrorError, match="STRAKE_DEBIAN_SNAPSHOT is 'false'"):
        settings.snapshot_archive(tmp_path, {source_order.SNAPSHOT: "false"})


def test_a_busy_archive_is_waited_for(env, archive, tmp_path):
    archive.refusals = [429, 503, 504, 509]
    assert fetch.ensure([DELETED], tmp_path, env=env)["g++"].read_bytes() == LARGE


def test_a_broken_download_is_resumed(env, archive, tmp_path):
    archive.cut, archive.cuts_left = 3000, 2
    assert fetch.ensure([DELETED], tmp_path, env=env)["g++"].read_bytes() == LARGE
    assert archive.requests[-1].endswith("bytes=3000-")


@pytest.mark.parametrize(("retry_after", "requests"), [("0", 8), ("3600", 1)])
def test_the_wait_is_bounded(retry_after, requests, env, archive, tmp_path):
    archive.refusals = [429] * 20
    archive.retry_after = retry_after
    with pytest.raises(MirrorError, match=r"snapshot archive failed: .* 429"):
        fetch.ensure([DELETED], tmp_path, env=env)
    assert len(archive.requests) == requests


@pytest.mark.parametrize(("prefix", "message"), [("/file", "expected sha256"), ("/mr", "no list")])
def test_a_wrong_response_is_refused(prefix, message, env, archive, tmp_path):
    archive.files |= {path: LARGE.upper() for path in archive.files if path.startswith(prefix)}
    with pytest.raises(MirrorError, match=message):
        fetch.ensure([DELETED], tmp_path, env=env)
    assert not blob_path(tmp_path, DELETED.sha256).exists()


def test_a_source_file_is_looked_up_by_its_package():
    file = SourceFile("debian/pool/main/a/acl/acl_2.orig.tar.xz", "0" * 64, 1)
    url = snapshot.listing_url("", file.download(Source("acl", "2-1")))
    assert url == "/mr/package/acl/2-1/srcfiles?fileinfo=1"


def test_tests_find_deleted_packages_in_the_store(env, tmp_path):
    prefetch.from_snapshot([KEPT, DELETED], tmp_path, env=env)
    assert not blob_path(tmp_path, KEPT.sha256).exists()
    assert (
        len(fetch.ensure([KEPT, DELETED], tmp_path, env=env | {source_order.SNAPSHOT: "off"})) == 2
    )
