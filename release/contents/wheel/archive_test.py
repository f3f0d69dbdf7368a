"""Tests of the wheel file format."""

from __future__ import annotations

import io
import zipfile

from release.contents.wheel.archive import pack

FILES = {"box/b.py": b"b = 1\n", "box/__init__.py": b""}
ABOUT = {"METADATA": "Name: box\n", "entry_points.txt": "[console_scripts]\n"}


def test_the_same_files_give_the_same_bytes() -> None:
    made = pack("box", "1.0", "py3-none-any", FILES, ABOUT)
    files, about = dict(reversed(FILES.items())), dict(reversed(ABOUT.items()))
    assert pack("box", "1.0", "py3-none-any", files, about) == made
    assert made.name == "box-1.0-py3-none-any.whl"


def test_members_are_recorded() -> None:
    wheel = pack("box", "1.0", "cp311-cp311-linux_x86_64", FILES, ABOUT)
    with zipfile.ZipFile(io.BytesIO(wheel.data)) as read:
        assert read.testzip() is None
        record = read.read("box-1.0.dist-info/RECORD").decode().splitlines()
        assert [line.split(",")[0] for line in record] == read.namelist()
        assert "Root-Is-Purelib: false\n" in read.read("box-1.0.dist-info/WHEEL").decode()
    # The expected digest is from `openssl dgst -sha256 -binary </dev/null | base64`.
    assert record[0] == "box/__init__.py,sha256=47DEQpj8HBSa-_TImW-5JCeuQeRkm5NMpJWZG3hSuFU,0"


def test_compressed_tag_set_is_expanded() -> None:
    wheel = pack("box", "1.0", "py2.py3-none-any", FILES, ABOUT)
    with zipfile.ZipFile(io.BytesIO(wheel.data)) as read:
        about = read.read("box-1.0.dist-info/WHEEL").decode()
    assert about.endswith("Tag: py2-none-any\nTag: py3-none-any\n")
