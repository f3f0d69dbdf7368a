import bz2
import gzip
import io
import lzma
import tarfile
import zipfile
from collections.abc import Mapping
from compression import zstd  # pants: no-infer-dep

import pytest

from release.branding.brand.unpack import ExtractedFile, Unpacker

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
    """Return an archive in the format of `cpio -H newc`."""
    buffer = bytearray()
    for name, data in {**files, "TRAILER!!!": b""}.items():
        fields = [0] * 13
        fields[6], fields[11] = len(data), len(name) + 1
        buffer += b"070701" + b"".join(b"%08x" % field for field in fields)
        buffer += name.encode() + b"\0"
        buffer += bytes(-len(buffer) % 4) + data
        buffer += bytes(-len(buffer) % 4)
    return bytes(buffer)


def unpack(
    data: bytes, limit: int = 1 << 20, *, complete: bool = True
) -> tuple[list[ExtractedFile], str]:
    """Return the extracted files, and the skipped files as one string."""
    unpacker = Unpacker(limit)
    parts = list(unpacker.parts("/x", data, complete=complete))
    return parts, "; ".join(str(each) for each in unpacker.skipped)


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
def test_nested_content_is_extracted(data: bytes) -> None:
    parts, skipped = unpack(data)
    assert any(WORD in part.data for part in parts)
    assert skipped == ""


def test_names_are_paths_through_archives() -> None:
    parts, _ = unpack(zipped({"a.whl": zipped({"b.py": b""})}))
    assert [(part.location, part.name) for part in parts] == [("/x", "a.whl"), ("/x!a.whl", "b.py")]


def _encrypted_zip() -> bytes:
    """Return a zip archive whose member has the encryption flag set."""
    data = bytearray(zipped({"b": WORD}))
    data[6] |= 1
    data[data.index(b"PK\x01\x02") + 8] |= 1
    return bytes(data)


def _by_ppmd() -> bytes:
    """Return a zip archive whose member uses compression method 98 (PPMd)."""
    data = bytearray(zipped({"b": WORD}))
    data[8] = data[data.index(b"PK\x01\x02") + 10] = 98
    return bytes(data)


def _deep() -> bytes:
    data = WORD
    for _ in range(5):
        data = gzip.compress(data)
    return data


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        pytest.param(gzip.compress(WORD * 99)[:-8], "/x: truncated gzip stream", id="cut off"),
        pytest.param(b"BZh\0 is no archive", "/x: invalid bzip2 data", id="no bzip2"),
        pytest.param(zstd.compress(WORD)[:4] + b"\xff" * 20, "/x: invalid zstd data", id="no zstd"),
        pytest.param(zstd.compress(WORD)[:-1], "/x: truncated zstd stream", id="half of zstd"),
        pytest.param(cpio({"a": WORD}).replace(b"0000", b"zzzz"), "/x: corrupt cpio", id="cpio"),
        pytest.param(zipped({"a": WORD})[:-30], "/x: corrupt zip", id="damaged zip"),
        pytest.param(_encrypted_zip(), "/x!b: encrypted", id="encrypted"),
        pytest.param(_by_ppmd(), "/x!b: That compression method is not supported", id="zip, PPMd"),
        pytest.param(b"\x04\x22\x4d\x18...", "/x: LZ4 is not supported", id="LZ4"),
        pytest.param(bytes(1024) + b"\xe2\xe1\xf5\xe0", "/x: EROFS is not supported", id="EROFS"),
        pytest.param(_deep(), "/x: nested more than 4 levels deep", id="deep"),
        pytest.param(gzip.compress(bytes(2 << 20)), "/x: size limit reached", id="large"),
        pytest.param(
            zipped({"a": bytes(2 << 20), "b": WORD}), "/x!a: size limit reached", id="large zip"
        ),
        pytest.param(
            gzip.compress(tarred("a", WORD * 99)[:600]), "/x: corrupt tar", id="damaged tar"
        ),
    ],
)
def test_skipped_files_are_reported(data: bytes, reason: str) -> None:
    _, skipped = unpack(data)
    assert skipped.startswith(reason)


def test_expected_truncation_is_not_reported() -> None:
    for data in (
        gzip.compress(WORD * 99)[:-8],
        zstd.compress(WORD)[:-1],
        tarred("a", WORD * 99)[:600],
    ):
        _, skipped = unpack(data, complete=False)
        assert skipped == ""


def test_file_system_images_are_not_yielded() -> None:
    """The path /usr/lib/strake may be allowed, but EROFS stores "strake" as a separate name."""
    slot = bytes(1024) + b"\xe2\xe1\xf5\xe0" + WORD
    parts, skipped = unpack(gzip.compress(cpio({"root.slot": slot})), complete=False)
    assert not any(WORD in part.data for part in parts)
    assert skipped == "/x!root.slot: EROFS is not supported"


def test_plain_files_yield_nothing() -> None:
    for data in (b"", WORD, b"\x7fELF" + bytes(2000), b"PK\x05\x06 only looks so" + bytes(22)):
        assert unpack(data) == ([], "")
