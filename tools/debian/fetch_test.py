from __future__ import annotations

import errno
import os
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import IO

import pytest

from tools.debian import fetch, mirrors, source_order, testkit
from tools.debian import store as stores
from tools.debian.errors import MirrorError, PackageError, StoreError
from tools.debian.lock import LockedPackage

BASH = b"content of bash " * 70_000
CURL = b"content of curl"
PACKAGES = (testkit.locked("bash", BASH), testkit.locked("curl", CURL))


@pytest.fixture(autouse=True)
def _no_backoff(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fetch, "BACKOFF_S", 0)


def _content_mirror(root: Path, files: dict[str, bytes]) -> mirrors.MirrorSelection:
    for package in PACKAGES:
        path = root / stores.content_path(package.sha256)
        path.parent.mkdir(parents=True, exist_ok=True)
        if package.name in files:
            path.write_bytes(files[package.name])
    return mirrors.MirrorSelection((source_order.ContentMirror(str(root)),), "the test")


def _served(files: dict[str, bytes]) -> dict[str, bytes]:
    return {f"/{package.pool}": files[package.name] for package in PACKAGES}


def _debian(url: str) -> mirrors.MirrorSelection:
    return mirrors.MirrorSelection((source_order.parse_debian(url),), "the test")


def test_fetches_from_a_directory(tmp_path: Path) -> None:
    choice = _content_mirror(tmp_path / "mirror", {"bash": BASH, "curl": CURL})
    store = tmp_path / "store"
    found = fetch.ensure(PACKAGES, store, choice=choice)
    assert found["bash"] == stores.blob_path(store, PACKAGES[0].sha256)
    assert found["bash"].read_bytes() == BASH
    assert found["curl"].stat().st_mode & 0o777 == 0o444
    assert not list(store.rglob(".unverified-*"))


def test_cached_packages_need_no_mirror(tmp_path: Path) -> None:
    choice = _content_mirror(tmp_path / "mirror", {"bash": BASH, "curl": CURL})
    fetch.ensure(PACKAGES, tmp_path / "store", choice=choice)
    nobody = mirrors.MirrorSelection((), "nobody")
    assert fetch.ensure(PACKAGES, tmp_path / "store", choice=nobody).keys() == {"bash", "curl"}


def test_reports_progress(tmp_path: Path) -> None:
    choice = _content_mirror(tmp_path / "mirror", {"bash": BASH, "curl": CURL})
    seen: list[fetch.Progress] = []
    fetch.ensure(PACKAGES, tmp_path / "store", seen.append, choice=choice)
    last = seen[-1]
    assert (last.files_done, last.bytes_done) == (last.files, last.bytes)
    assert (last.files, last.bytes) == (2, len(BASH) + len(CURL))
    assert [item.bytes_done for item in seen] == sorted(item.bytes_done for item in seen)


@pytest.mark.parametrize(
    ("bad", "message"),
    [
        (b"\0" + BASH[1:], r"expected sha256 [0-9a-f]{64}, found [0-9a-f]{64}"),
        (BASH[:-1], rf"expected {len(BASH)} bytes .*, found {len(BASH) - 1} with"),
        (BASH + b"x", rf"expected {len(BASH)} bytes .*, found more than {len(BASH) + 1} with"),
        (b"", rf"expected {len(BASH)} bytes .*, found 0 with"),
        (None, r"the mirror no longer has it, expected sha256 [0-9a-f]{64}, found nothing at"),
    ],
    ids=["flipped bit", "truncated", "longer", "empty", "missing"],
)
def test_a_bad_package_gives_a_one_line_error(
    bad: bytes | None, message: str, tmp_path: Path
) -> None:
    files = {"curl": CURL} if bad is None else {"curl": CURL, "bash": bad}
    choice = _content_mirror(tmp_path / "mirror", files)
    with pytest.raises(PackageError, match=rf"package bash 1: {message}") as caught:
        fetch.ensure(PACKAGES, tmp_path / "store", choice=choice)
    assert "\n" not in caught.value.message
    assert "./strake lock" in caught.value.hint
    assert not stores.blob_path(tmp_path / "store", PACKAGES[0].sha256).exists()


def test_a_bad_package_can_be_fetched_once_the_mirror_is_repaired(tmp_path: Path) -> None:
    choice = _content_mirror(tmp_path / "mirror", {"curl": CURL, "bash": b"junk" + BASH[:-4]})
    with pytest.raises(PackageError):
        fetch.ensure(PACKAGES, tmp_path / "store", choice=choice)
    _content_mirror(tmp_path / "mirror", {"bash": BASH})
    assert fetch.ensure(PACKAGES, tmp_path / "store", choice=choice)["bash"].read_bytes() == BASH


def test_falls_back_to_the_next_mirror(tmp_path: Path) -> None:
    first = _content_mirror(tmp_path / "first", {"bash": b"x" * len(BASH), "curl": CURL})
    second = _content_mirror(tmp_path / "second", {"bash": BASH})
    both = replace(first, mirrors=first.mirrors + second.mirrors)
    assert fetch.ensure(PACKAGES, tmp_path / "store", choice=both)["bash"].read_bytes() == BASH


def test_fetches_over_http(tmp_path: Path) -> None:
    behaviour = testkit.FakeMirror(_served({"bash": BASH, "curl": CURL}))
    with testkit.http_server(behaviour) as url:
        found = fetch.ensure(PACKAGES, tmp_path, choice=_debian(url))
    assert found["bash"].read_bytes() == BASH


@pytest.mark.parametrize("ranges", [True, False], ids=["resumes", "starts over"])
def test_retries_after_a_broken_connection(ranges: bool, tmp_path: Path) -> None:
    behaviour = testkit.FakeMirror(
        _served({"bash": BASH, "curl": CURL}), cut=600_000, cuts_left=1, ranges=ranges
    )
    with testkit.http_server(behaviour) as url:
        found = fetch.ensure(PACKAGES[:1], tmp_path, choice=_debian(url))
    assert found["bash"].read_bytes() == BASH
    assert behaviour.requests[1].endswith("bytes=600000-")


def test_resumes_a_partial_download(tmp_path: Path) -> None:
    target = stores.blob_path(tmp_path, PACKAGES[0].sha256)
    target.parent.mkdir(parents=True)
    (target.parent / f".unverified-{PACKAGES[0].sha256}").write_bytes(BASH[:1000])
    behaviour = testkit.FakeMirror(_served({"bash": BASH, "curl": CURL}))
    with testkit.http_server(behaviour) as url:
        fetch.ensure(PACKAGES[:1], tmp_path, choice=_debian(url))
    assert behaviour.requests == [f"GET /{PACKAGES[0].pool} bytes=1000-"]
    assert target.read_bytes() == BASH


@pytest.mark.parametrize("left", [b"junk" * 100, BASH + b"more", b"x" * len(BASH)])
def test_recovers_from_a_corrupt_partial_download(left: bytes, tmp_path: Path) -> None:
    target = stores.blob_path(tmp_path, PACKAGES[0].sha256)
    target.parent.mkdir(parents=True)
    (target.parent / f".unverified-{PACKAGES[0].sha256}").write_bytes(left)
    behaviour = testkit.FakeMirror(_served({"bash": BASH, "curl": CURL}))
    with testkit.http_server(behaviour) as url:
        found = fetch.ensure(PACKAGES[:1], tmp_path, choice=_debian(url))
    assert found["bash"].read_bytes() == BASH


@pytest.mark.parametrize(
    ("status", "error", "message"),
    [
        (404, PackageError, "the mirror no longer has it"),
        (503, MirrorError, "package bash 1: .* returned HTTP 503"),
    ],
)
def test_http_errors(status: int, error: type[Exception], message: str, tmp_path: Path) -> None:
    files = {} if status == 404 else _served({"bash": BASH, "curl": CURL})
    with (
        testkit.http_server(testkit.FakeMirror(files, status=status)) as url,
        pytest.raises(error, match=message),
    ):
        fetch.ensure(PACKAGES[:1], tmp_path, choice=_debian(url))


def test_an_unreachable_mirror_names_the_variable_to_set(tmp_path: Path) -> None:
    with testkit.http_server(testkit.FakeMirror({})) as url:
        pass
    with pytest.raises(MirrorError, match="cannot reach http://127") as caught:
        fetch.ensure(PACKAGES, tmp_path, choice=_debian(url))
    assert "\n" not in caught.value.message
    assert "STRAKE_DEBIAN_MIRROR" in caught.value.hint
    assert "STRAKE_MIRROR" in caught.value.hint


def test_a_full_disk_leaves_no_partial_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    choice = _content_mirror(tmp_path / "mirror", {"bash": BASH, "curl": CURL})
    monkeypatch.setattr(stores, "_open_locked", _full_disk(stores._open_locked))
    with pytest.raises(StoreError, match="no space left on the disk that holds") as caught:
        fetch.ensure(PACKAGES, tmp_path / "store", choice=choice)
    assert "XDG_CACHE_HOME" in caught.value.hint
    assert not [path for path in (tmp_path / "store").rglob("*") if path.is_file()]


def _full_disk(opener: Callable[[Path], IO[bytes]]) -> Callable[[Path], IO[bytes]]:
    class Full:
        def __init__(self, file: IO[bytes]) -> None:
            self._file = file

        def __getattr__(self, name: str) -> object:
            return getattr(self._file, name)

        def write(self, _: bytes) -> int:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    return lambda path: Full(opener(path))  # type: ignore[return-value]


def test_an_interrupt_stops_all_downloads(tmp_path: Path) -> None:
    choice = _content_mirror(tmp_path / "mirror", {"bash": BASH, "curl": CURL})

    def interrupt(_: fetch.Progress) -> None:
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        fetch.ensure(PACKAGES, tmp_path / "store", interrupt, choice=choice)
    found = fetch.ensure(PACKAGES, tmp_path / "store", choice=choice)
    assert found["bash"].read_bytes() == BASH


@pytest.mark.parametrize("bad", [b"half", b"x" * len(BASH)], ids=["truncated", "flipped"])
def test_a_damaged_file_in_the_store_is_replaced(bad: bytes, tmp_path: Path) -> None:
    choice = _content_mirror(tmp_path / "mirror", {"bash": BASH, "curl": CURL})
    target = stores.blob_path(tmp_path / "store", PACKAGES[0].sha256)
    target.parent.mkdir(parents=True)
    target.write_bytes(bad)
    assert fetch.ensure(PACKAGES, tmp_path / "store", choice=choice)["bash"].read_bytes() == BASH


def test_no_packages_need_no_mirror(tmp_path: Path) -> None:
    none: tuple[LockedPackage, ...] = ()
    assert fetch.ensure(none, tmp_path, env={}) == {}


@pytest.mark.parametrize("files", [{}, {f"/{PACKAGES[1].pool}": b"other"}], ids=["gone", "wrong"])
def test_errors_do_not_show_the_password_of_a_mirror(
    files: dict[str, bytes], tmp_path: Path
) -> None:
    with testkit.http_server(testkit.FakeMirror(files)) as url:
        choice = _debian(url.replace("://", "://builder:dummy-password@"))
        with pytest.raises(PackageError) as raised:
            fetch.ensure(PACKAGES[1:], tmp_path / "store", choice=choice)
    assert f" at {url}/debian/" in raised.value.message
    assert "dummy-password" not in raised.value.render()
