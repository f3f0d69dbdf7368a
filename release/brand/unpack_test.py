from __future__ import annotations

import bz2
import gzip
import io
import lzma
import tarfile
import zipfile
from collections.abc import Mapping

import pytest
from backports import zstd

from release.brand.unpack import Packed, Unpacker

WORD = b"Strake"


def zipped(files: Mapping[str, bytes], method: int = zipfile.ZIP_DEFLATED) -> bytes:
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w", method) as archive:
        for name, data in files.items():
            archive.writestr(name, data)
    return buffer.getvalue()


def tarred(name: str, data: bytes) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        info = tarfile.TarInfo(name)
        info.size = len(data)
        archive.addfile(info, io.BytesIO(data))
    return buffer.getvalue()


def cpio(files: Mapping[str, bytes]) -> bytes:
    """As `cpio -H newc` writes it."""
    buffer = bytearray()
    for name, data in {**files, "TRAILER!!!": b""}.items():
        fields = [0] * 13
        fields[6], fields[11] = len(data), len(name) + 1
        buffer += b"070701" + b"".join(b"%08x" % field for field in fields)
        buffer += name.encode() + b"\0"
        buffer += bytes(-len(buffer) % 4) + data
        buffer += bytes(-len(buffer) % 4)
    return bytes(buffer)


def unpack(data: bytes, limit: int = 1 << 20, *, whole: bool = True) -> tuple[list[Packed], str]:
    """The parts, and what was passed over as text."""
    unpacker = Unpacker(limit)
    parts = list(unpacker.parts("/x", data, whole=whole))
    return parts, "; ".join(str(each) for each in unpacker.unread)


@pytest.mark.parametrize(
    "data",
    [
        pytest.param(gzip.compress(WORD), id="gzip"),
        pytest.param(gzip.compress(b"one") + gzip.compress(WORD), id="second stream of gzip"),
        pytest.param(bz2.compress(b"one") + bz2.compress(WORD), id="second stream of bzip2"),
        pytest.param(lzma.compress(b"one") + lzma.compress(WORD), id="second stream of xz"),
        pytest.param(zstd.compress(WORD), id="zstd"),
        pytest.param(zstd.compress(b"one") + zstd.compress(WORD), id="second frame of zstd"),
        pytest.param(zipped({"a": b"", "b": WORD}), id="zip"),
        pytest.param(zipped({"b": WORD}, zipfile.ZIP_BZIP2), id="zip by bzip2"),
        pytest.param(zipped({"b": WORD}, zipfile.ZIP_LZMA), id="zip by LZMA"),
        pytest.param(b"#!/usr/bin/python3\n" + zipped({"__main__.py": WORD}), id="program"),
        pytest.param(gzip.compress(tarred("a.gz", gzip.compress(WORD))), id="gzip in tar in gzip"),
        pytest.param(gzip.compress(cpio({"a": b"one", "bc": WORD})), id="cpio in gzip"),
        pytest.param(zipped({"a.whl": zipped({"a.py": WORD})}), id="wheel in zip"),
    ],
)
def test_what_is_packed_comes_out(data: bytes) -> None:
    parts, passed = unpack(data)
    assert any(WORD in part.data for part in parts)
    assert passed == ""


def test_names_are_paths_through_archives() -> None:
    parts, _ = unpack(zipped({"a.whl": zipped({"b.py": b""})}))
    assert [(part.where, part.name) for part in parts] == [("/x", "a.whl"), ("/x!a.whl", "b.py")]


def _locked() -> bytes:
    """A zip whose member says that it is encrypted."""
    data = bytearray(zipped({"b": WORD}))
    data[6] |= 1
    data[data.index(b"PK\x01\x02") + 8] |= 1
    return bytes(data)


def _by_zstd() -> bytes:
    """A zip whose member is packed by method 93."""
    data = bytearray(zipped({"b": WORD}))
    data[8] = data[data.index(b"PK\x01\x02") + 10] = 93
    return bytes(data)


def _deep() -> bytes:
    data = WORD
    for _ in range(5):
        data = gzip.compress(data)
    return data


@pytest.mark.parametrize(
    ("data", "why"),
    [
        pytest.param(gzip.compress(WORD * 99)[:-8], "/x: gzip that ends too early", id="cut off"),
        pytest.param(b"BZh\0 is no archive", "/x: it begins like bzip2 and is none", id="no bzip2"),
        pytest.param(
            zstd.compress(WORD)[:4] + b"\xff" * 20, "/x: it begins like zstd", id="no zstd"
        ),
        pytest.param(zstd.compress(WORD)[:-1], "/x: zstd that ends too early", id="half of zstd"),
        pytest.param(cpio({"a": WORD}).replace(b"0000", b"zzzz"), "/x: a damaged cpio", id="cpio"),
        pytest.param(zipped({"a": WORD})[:-30], "/x: a damaged zip", id="damaged zip"),
        pytest.param(_locked(), "/x!b: it is encrypted", id="encrypted"),
        pytest.param(_by_zstd(), "/x!b: That compression method is not supported", id="zip, zstd"),
        pytest.param(b"\x04\x22\x4d\x18...", "/x: LZ4 is not read", id="LZ4"),
        pytest.param(bytes(1024) + b"\xe2\xe1\xf5\xe0", "/x: EROFS is not read", id="EROFS"),
        pytest.param(_deep(), "/x: it is packed more than 4 times", id="deep"),
        pytest.param(
            gzip.compress(bytes(2 << 20)), "/x: there is more in it than is read", id="large"
        ),
        pytest.param(
            zipped({"a": bytes(2 << 20), "b": WORD}), "/x!a: there is more in it", id="large zip"
        ),
        pytest.param(
            gzip.compress(tarred("a", WORD * 99)[:600]), "/x: a damaged tar", id="damaged tar"
        ),
    ],
)
def test_what_is_not_read_is_named(data: bytes, why: str) -> None:
    _, passed = unpack(data)
    assert passed.startswith(why)


def test_an_expected_end_is_not_named() -> None:
    for data in (
        gzip.compress(WORD * 99)[:-8],
        zstd.compress(WORD)[:-1],
        tarred("a", WORD * 99)[:600],
    ):
        _, passed = unpack(data, whole=False)
        assert passed == ""


def test_the_directories_of_a_file_system_are_not_looked_at() -> None:
    """In a tree, /usr/lib/strake may be allowed; in EROFS the name stands alone."""
    slot = bytes(1024) + b"\xe2\xe1\xf5\xe0" + WORD
    parts, passed = unpack(gzip.compress(cpio({"root.slot": slot})), whole=False)
    assert not any(WORD in part.data for part in parts)
    assert passed == "/x!root.slot: EROFS is not read"


def test_plain_files_are_not_packed() -> None:
    for data in (b"", WORD, b"\x7fELF" + bytes(2000), b"PK\x05\x06 only looks so" + bytes(22)):
        assert unpack(data) == ([], "")
