"""Tests of build-support/unpack_wheels.py."""

import hashlib
import runpy
import zipfile
from pathlib import Path

import pytest

SCRIPT = runpy.run_path(str(Path(__file__).resolve().parents[2] / "build-support/unpack_wheels.py"))


def test_only_what_is_importable_is_unpacked(tmp_path):
    wheel = tmp_path / "a.whl"
    names = ("a/b.py", "a-1.dist-info/METADATA", "a-1.data/platlib/c.so", "a-1.data/scripts/d")
    with zipfile.ZipFile(wheel, "w") as archive:
        for name in names:
            archive.writestr(name, hashlib.sha256(name.encode()).hexdigest())
    SCRIPT["unpack"](wheel, tmp_path / "out")
    files = (path for path in (tmp_path / "out").rglob("*") if path.is_file())
    found = {str(path.relative_to(tmp_path / "out")): path.read_text() for path in files}
    assert found.keys() == {"a/b.py", "a-1.dist-info/METADATA", "c.so"}
    assert found["c.so"] == hashlib.sha256(names[2].encode()).hexdigest()


@pytest.mark.parametrize("tag", ["manylinux_2_28_aarch64", "manylinux2014_aarch64"])
def test_wheels_are_chosen_for_the_image_and_not_for_the_host(tag):
    assert f"--platform={tag}" in SCRIPT["platform_options"]("aarch64")
    assert SCRIPT["platform_options"]("") == []
