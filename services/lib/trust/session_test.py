from __future__ import annotations

import os
from pathlib import Path

import pytest

from release.manifest import Policy
from release.repository import add, refresh
from release.testkit import (
    DAY,
    HOUR,
    NOW,
    ONE,
    TWO,
    Mirror,
    make_release,
    make_repository,
    pinned_root,
)
from services.lib import trust
from services.lib.trust.errors import MetadataError
from services.lib.trust.layout import parse_offer, parse_time, parse_withdrawals, target_path
from tools.brand import image_files


@pytest.fixture
def mirror(tmp_path: Path) -> Mirror:
    repository = make_repository(tmp_path)
    add(repository, make_release(tmp_path, ONE, repository.keys), "alpha", Policy(), NOW)
    mirror = Mirror()
    mirror.copy(repository.store.directory)
    return mirror


def _root(mirror: Mirror) -> bytes:
    data = mirror.files["metadata/1.root.json"]
    assert isinstance(data, bytes)
    return data


def test_a_clock_that_lags(mirror: Mirror, tmp_path: Path) -> None:
    with (
        pytest.raises(trust.ClockError, match="signed at 2026-11-21 12:00 UTC"),
        trust.session(tmp_path / "c", _root(mirror), mirror.source, NOW - DAY),
    ):
        pass
    with trust.session(tmp_path / "c", _root(mirror), mirror.source, NOW - HOUR / 2) as session:
        assert session.channel("alpha").current is not None


def test_a_clock_that_runs_ahead(mirror: Mirror, tmp_path: Path) -> None:
    with (
        pytest.raises(trust.ExpiredError, match="the clock says 2026-12-21"),
        trust.session(tmp_path / "c", _root(mirror), mirror.source, NOW + 30 * DAY),
    ):
        pass


@pytest.mark.parametrize("content", [b"", b"{}", b"x" * 100_000])
def test_invalid_pinned_root(mirror: Mirror, tmp_path: Path, content: bytes) -> None:
    with (
        pytest.raises(trust.RootError),
        trust.session(tmp_path / "c", content, mirror.source, NOW),
    ):
        pass


def test_pinned_root_of_another_repository(mirror: Mirror, tmp_path: Path) -> None:
    other = make_repository(tmp_path / "other")
    with (
        pytest.raises(trust.SignatureError),
        trust.session(tmp_path / "c", pinned_root(other.keys), mirror.source, NOW),
    ):
        pass


def _pipe(path: Path) -> None:
    path.unlink()
    os.mkfifo(path)


_CORRUPTIONS = [
    pytest.param(lambda path: path.write_bytes(b""), id="empty file"),
    pytest.param(lambda path: path.write_bytes(b"\0" * 500), id="zeroes, as after a power cut"),
    pytest.param(lambda path: (path.unlink(), path.mkdir()), id="directory"),
    pytest.param(lambda path: (path.unlink(), path.symlink_to("/dev/zero")), id="link to a device"),
    pytest.param(_pipe, id="pipe"),
    pytest.param(lambda path: path.unlink(), id="missing"),
]


@pytest.mark.costly
@pytest.mark.parametrize("name", ["timestamp.json", "snapshot.json", "alpha.json", "root.json"])
@pytest.mark.parametrize("damage", _CORRUPTIONS)
def test_corrupt_cache_is_repaired(
    mirror: Mirror, tmp_path: Path, name: str, damage: object
) -> None:
    cache = tmp_path / "c"
    for _ in range(2):
        with trust.session(cache, _root(mirror), mirror.source, NOW) as session:
            assert session.channel("alpha").current is not None
        assert callable(damage)
        damage(cache / name)
        (cache / "tmpabcd").write_text("an interrupted write")
    with trust.session(cache, _root(mirror), mirror.source, NOW) as session:
        assert session.channel("alpha").current is not None
    assert (cache / name).is_file()
    assert not (cache / "tmpabcd").exists()


def test_nothing_but_the_timestamp_is_fetched_twice(mirror: Mirror, tmp_path: Path) -> None:
    for expected in (5, 1):
        mirror.fetched.clear()
        with trust.session(tmp_path / "c", _root(mirror), mirror.source, NOW) as session:
            session.channel("alpha")
        assert len(mirror.fetched) == expected - (expected == 5)


def test_files_of_a_release(mirror: Mirror, tmp_path: Path) -> None:
    with trust.session(tmp_path / "c", _root(mirror), mirror.source, NOW) as session:
        names = [file.path.rpartition("/")[2] for file in session.files("alpha", ONE)]
        assert "strake.efi" in names
        assert "strake.efi.sigstore.json" in names
        for channel, version in (("alpha", TWO), ("beta", ONE)):
            with pytest.raises(trust.NotFoundError):
                session.files(channel, version)
        assert session.find(target_path("alpha", ONE, "nothing")) is None


def test_a_fetched_file_is_not_fetched_again(mirror: Mirror, tmp_path: Path) -> None:
    path = tmp_path / "deep/down/disk"
    with trust.session(tmp_path / "c", _root(mirror), mirror.source, NOW) as session:
        target = session.find(target_path("alpha", ONE, "strake.raw.zst"))
        assert target is not None
        session.fetch(target, path)
        mirror.fetched.clear()
        session.fetch(target, path)
        assert mirror.fetched == []
        path.write_bytes(b"x")
        session.fetch(target, path)
        assert trust.matches_target(path, target)


def test_expired_repository_works_again_after_re_signing(tmp_path: Path) -> None:
    repository = make_repository(tmp_path)
    root = pinned_root(repository.keys)
    source = trust.Source.at(str(repository.store.directory))
    later = NOW + 5 * DAY
    with (
        pytest.raises(trust.ExpiredError, match="timestamp"),
        trust.session(tmp_path / "c", root, source, later),
    ):
        pass
    refresh(repository, later)
    with trust.session(tmp_path / "c", root, source, later) as session:
        assert session.channel_names() == ("alpha", "beta", "stable")


@pytest.mark.parametrize(
    ("path", "custom"),
    [
        pytest.param("alpha/324.0.0/manifest.json", None, id="nothing"),
        pytest.param("alpha/324.0.0/manifest.json", {"strake": 1}, id="no table"),
        pytest.param("alpha/324.0.0/manifest.json", {"strake": {"version": "x"}}, id="version"),
        pytest.param("alpha/325.0.0/manifest.json", {"strake": {"version": "324.0.0"}}, id="path"),
        pytest.param(
            "beta/324.0.0/manifest.json", {"strake": {"version": "324.0.0"}}, id="channel"
        ),
        pytest.param("alpha/324.0.0/disk", {"strake": {"version": "324.0.0"}}, id="file"),
    ],
)
def test_malformed_custom_metadata(path: str, custom: object) -> None:
    with pytest.raises(MetadataError):
        parse_offer("alpha", path, "ab" * 32, 1, custom)


def test_malformed_withdrawals_and_times() -> None:
    assert parse_withdrawals(None) == ()
    malformed: list[object] = [{}, [1], [{"version": "1.0.0"}]]
    for fields in malformed:
        with pytest.raises(MetadataError):
            parse_withdrawals(fields)
    with pytest.raises(MetadataError, match="is not a time"):
        parse_time("yesterday")


def test_image_and_client_agree_on_the_pinned_root_path() -> None:
    assert Path("/") / image_files.PINNED_ROOT == trust.PINNED_ROOT
