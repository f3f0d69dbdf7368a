"""Tests of what fills STATE."""

import os
from pathlib import Path

from services.console.storage import usage

MIB = 1 << 20


def test_each_file_counts_once(tmp_path: Path) -> None:
    sizes = {
        "lib/containers/storage/volumes/db/data": 4,
        "lib/containers/storage/overlay/layer": 3,
        "home/core/file": 1,
        "roothome/file": 1,
        "lib/odd\nname/file": 5,
        "cache/small": 0,
    }
    for name, size in sizes.items():
        (tmp_path / name).parent.mkdir(parents=True)
        with (tmp_path / name).open("wb") as file:
            file.write(os.urandom(size * MIB))
            os.fsync(file)
    (tmp_path / "cache/again").hardlink_to(tmp_path / "home/core/file")
    (tmp_path / "link").symlink_to(tmp_path / "lib")
    found = [(row["kind"] or row["path"], row["bytes"] // MIB) for row in usage.measure(tmp_path)]
    other = str(tmp_path / "lib/odd\nname")
    assert found == [(other, 5), ("volumes", 4), ("containers", 3), ("homes", 2)]
