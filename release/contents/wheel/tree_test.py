"""Tests of the source archive that packages contain."""

from __future__ import annotations

import gzip
import os
import subprocess
from pathlib import Path

import pytest

from release.contents.wheel.tree import gzip_uncompressed, sdist, source_archive, unpack


def make(root: Path) -> Path:
    for name in ("run", "a/b.txt", "dist/disk.raw", "os/brands/x/trust/private/key"):
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(name)
    (root / "run").chmod(0o755)
    return root


def test_archive_round_trip(tmp_path: Path) -> None:
    root, there = make(tmp_path / "root"), tmp_path / "there"
    unpack(source_archive(root), there)
    found = [str(path.relative_to(there)) for path in there.rglob("*") if path.is_file()]
    assert sorted(found) == ["a/b.txt", "run"]
    assert os.access(there / "run", os.X_OK) and not os.access(there / "a/b.txt", os.X_OK)
    assert source_archive(there) == source_archive(root)


@pytest.mark.parametrize("size", [0, 1, 65535, 65536, 200_000])
def test_uncompressed_gzip_is_valid(size: int) -> None:
    data = bytes(range(256)) * 1000
    assert gzip.decompress(gzip_uncompressed(data[:size])) == data[:size]


def test_unpacked_sdist_gives_the_same_archive(tmp_path: Path) -> None:
    root = make(tmp_path / "root")
    unpack(gzip.decompress(sdist(root, "box-1.0", "Name: box\n")), tmp_path)
    assert (tmp_path / "box-1.0/PKG-INFO").read_text() == "Name: box\n"
    assert source_archive(tmp_path / "box-1.0") == source_archive(root)


def test_untracked_files_are_excluded(tmp_path: Path) -> None:
    root = make(tmp_path)
    for argv in (("init", "-q"), ("add", "run", "a/b.txt")):
        subprocess.run(["git", "-C", root, *argv], check=True)
    before = source_archive(root)
    (root / "notes").write_text("mine")
    assert source_archive(root) == before and b"notes" not in before and b"a/b.txt" in before
