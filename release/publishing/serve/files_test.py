from pathlib import Path

import pytest

from release.publishing.serve.files import respond

_SHA = "ab" * 32


@pytest.fixture
def root(tmp_path: Path) -> Path:
    folder = tmp_path / "repository"
    (folder / "targets/alpha").mkdir(parents=True)
    (folder / "metadata").mkdir()
    (folder / f"targets/alpha/{_SHA}.disk.raw.zst").write_bytes(b"0123456789")
    (folder / f"targets/alpha/{_SHA}.empty").write_bytes(b"")
    (folder / "metadata/timestamp.json").write_text("{}")
    (folder / "metadata/3.root.json").write_text("{}")
    (folder / ".lock").write_text("1")
    (tmp_path / "secret").write_text("secret")
    (folder / "targets/link").symlink_to(tmp_path / "secret")
    return folder


_DISK = f"/targets/alpha/{_SHA}.disk.raw.zst"


@pytest.mark.parametrize(
    ("range_header", "status", "start", "size", "content_range"),
    [
        pytest.param(None, 200, 0, 10, None, id="everything"),
        pytest.param("bytes=2-5", 206, 2, 4, "bytes 2-5/10", id="inside"),
        pytest.param("bytes=0-0", 206, 0, 1, "bytes 0-0/10", id="first byte"),
        pytest.param("bytes=7-", 206, 7, 3, "bytes 7-9/10", id="to the end"),
        pytest.param("bytes=-4", 206, 6, 4, "bytes 6-9/10", id="the last"),
        pytest.param("bytes=-40", 206, 0, 10, "bytes 0-9/10", id="suffix longer than the file"),
        pytest.param("bytes=8-99", 206, 8, 2, "bytes 8-9/10", id="past the end"),
        pytest.param("bytes=10-", 416, 0, 0, "bytes */10", id="starts at the end"),
        pytest.param("bytes=-0", 416, 0, 0, "bytes */10", id="nothing"),
        pytest.param("bytes=5-2", 200, 0, 10, None, id="backwards"),
        pytest.param("bytes=0-1,4-5", 200, 0, 10, None, id="several"),
        pytest.param("lines=1-2", 200, 0, 10, None, id="another unit"),
        pytest.param("bytes=-", 200, 0, 10, None, id="no numbers"),
        pytest.param(f"bytes={'9' * 5000}-", 200, 0, 10, None, id="too many digits"),
        pytest.param("bytes=\u0662-\u0665", 200, 0, 10, None, id="non-ASCII digits"),
    ],
)
def test_ranges(
    root: Path,
    range_header: str | None,
    status: int,
    start: int,
    size: int,
    content_range: str | None,
) -> None:
    response = respond(root, _DISK, {} if range_header is None else {"range": range_header})
    assert (response.status, response.start, response.size) == (status, start, size)
    assert response.headers.get("Content-Range") == content_range


def test_stale_if_range_gets_the_entire_file(root: Path) -> None:
    response = respond(root, _DISK, {"range": "bytes=1-2", "if-range": '"old"'})
    assert (response.status, response.size) == (200, 10)
    response = respond(root, _DISK, {"range": "bytes=1-2", "if-range": f'"{_SHA}"'})
    assert response.status == 206


def test_etags(root: Path) -> None:
    tag = respond(root, _DISK, {}).headers["ETag"]
    assert tag == f'"{_SHA}"'
    for condition in (tag, f'"x", {tag}', f"W/{tag}", "*"):
        assert respond(root, _DISK, {"if-none-match": condition}).status == 304
    assert respond(root, _DISK, {"if-none-match": '"x"'}).status == 200
    for condition, status in ((tag, 200), ("*", 200), ('"x"', 412), (f"W/{tag}", 412)):
        assert respond(root, _DISK, {"if-match": condition}).status == status
    before = respond(root, "/metadata/timestamp.json", {}).headers["ETag"]
    (root / "metadata/timestamp.json").write_text("{ }")
    assert respond(root, "/metadata/timestamp.json", {}).headers["ETag"] != before


@pytest.mark.parametrize(
    ("target", "kind", "cached"),
    [
        pytest.param(_DISK, "application/zstd", "immutable", id="target"),
        pytest.param("/metadata/timestamp.json", "application/json", "no-cache", id="timestamp"),
        pytest.param("/metadata/3.root.json?x=1", "application/json", "immutable", id="root"),
    ],
)
def test_content_type_and_cache_control(root: Path, target: str, kind: str, cached: str) -> None:
    headers = respond(root, target, {}).headers
    assert headers["Content-Type"] == kind
    assert cached in headers["Cache-Control"]


@pytest.mark.parametrize(
    "target",
    [
        "/nothing",
        "/targets",
        "/targets/alpha/",
        "/.lock",
        "/../secret",
        "/targets/../../secret",
        "/%2e%2e/secret",
        "/targets/link",
        "/targets/%00",
        "//etc/passwd",
    ],
)
def test_not_found(root: Path, target: str) -> None:
    assert respond(root, target, {}).status == 404


def test_an_empty_file(root: Path) -> None:
    response = respond(root, f"/targets/alpha/{_SHA}.empty", {})
    assert (response.status, response.size) == (200, 0)
    response = respond(root, f"/targets/alpha/{_SHA}.empty", {"range": "bytes=0-"})
    assert response.status == 416
