"""The table of host files, on the OS image and elsewhere."""

from pathlib import Path

import pytest

from services.containers.host import paths
from services.containers.host.files import HOST_FILES, provide

OVERLAY = Path(__file__).parents[3] / "os/rootfs/overlay"
FILES = [file for group in HOST_FILES.values() for file in group]


@pytest.mark.parametrize("file", FILES, ids=lambda file: file.path)
def test_the_image_ships_the_same_file(file):
    shipped = OVERLAY / file.image_path.relative_to("/")
    assert shipped.read_text() == file.content(["/usr/bin/gear"])


def test_only_missing_files_are_written(tmp_path, monkeypatch):
    monkeypatch.setattr(paths, "ROOT", tmp_path)
    assert provide("slices")
    edited = tmp_path / "etc/systemd/system/container-small.slice"
    edited.write_text("[Slice]\n")
    assert not provide("slices")
    assert edited.read_text() == "[Slice]\n"
