"""Tests of `textfile` with the encodings and line endings that editors produce."""

from __future__ import annotations

from pathlib import Path

import pytest

from services.lib.errors import StrakeError
from services.lib.text import textfile
from services.lib.text.textfile import TextError

TEXT = "name = 1\n# für\n"


@pytest.mark.parametrize(
    "data",
    [
        pytest.param(TEXT.encode(), id="plain"),
        pytest.param(TEXT.encode("utf-8-sig"), id="byte-order mark"),
        pytest.param(TEXT.replace("\n", "\r\n").encode(), id="CRLF"),
        pytest.param(TEXT.replace("\n", "\r").encode("utf-8-sig"), id="CR alone"),
    ],
)
def test_accepts_bom_and_all_line_endings(tmp_path: Path, data: bytes) -> None:
    (tmp_path / "x.toml").write_bytes(data)
    assert textfile.read(tmp_path / "x.toml") == TEXT


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (TEXT.encode("cp1252"), "not UTF-8 (at line 2, column 4): byte 0xFC, which is ü in Win"),
        (TEXT.replace("\n", "\r\n").encode("cp1252"), "not UTF-8 (at line 2, column 4)"),
        (TEXT.encode("utf-16"), "UTF-16, not UTF-8 (at line 1, column 1): save it as UTF-8"),
        (b"\xfe\xff" + TEXT.encode("utf-16-be"), "UTF-16, not UTF-8 (at line 1"),
        (TEXT.encode("utf-16-le"), "UTF-16 or binary data, not UTF-8 (at line 1, column 2)"),
        (TEXT.encode("utf-32"), "UTF-32, not UTF-8 (at line 1"),
        (b"\x81", "not UTF-8 (at line 1, column 1): byte 0x81: save it as UTF-8"),
    ],
)
def test_other_encodings_are_named_in_one_line(tmp_path: Path, data: bytes, message: str) -> None:
    path = tmp_path / "x.toml"
    path.write_bytes(data)
    with pytest.raises(TextError) as raised:
        textfile.read(path)
    assert raised.value.message.startswith(f"{path}: {message}")
    assert "\n" not in raised.value.render()


def test_unreadable_files(tmp_path: Path) -> None:
    absent = StrakeError("there is none", "make one")
    with pytest.raises(TextError, match="x: cannot be read: no such file"):
        textfile.read(tmp_path / "x")
    with pytest.raises(StrakeError, match="there is none"):
        textfile.read(tmp_path / "x", missing=absent)
    with pytest.raises(TextError, match="cannot be read: is a directory"):
        textfile.read(tmp_path, missing=absent)
    (tmp_path / "link").symlink_to("gone")
    with pytest.raises(TextError, match="link: cannot be read"):
        textfile.read(tmp_path / "link", missing=absent)


def test_a_file_may_be_as_large_as_the_limit(tmp_path: Path) -> None:
    (tmp_path / "x.toml").write_bytes(b"#" * textfile.MAX_BYTES)
    assert len(textfile.read(tmp_path / "x.toml")) == textfile.MAX_BYTES


def test_a_huge_or_endless_file_is_refused(tmp_path: Path) -> None:
    with (tmp_path / "x.toml").open("wb") as sparse:
        sparse.truncate(3 << 30)
    for path in (tmp_path / "x.toml", Path("/dev/zero")):
        with pytest.raises(TextError, match="larger than 16 MiB"):
            textfile.read(path)
