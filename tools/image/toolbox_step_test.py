"""Tests that the toolbox archive is an OCI image layout with correct digests."""

from __future__ import annotations

import gzip
import hashlib
import json
import tarfile
from pathlib import Path

from services.lib.files import sha256
from tools.image.toolbox_step import NAME, TOOLS, write_oci_archive

HINTS = Path("os/rootfs/overlay/usr/lib/command-not-found")


def build_archive(directory: Path) -> Path:
    directory.mkdir()
    layer = directory / "layer.tar"
    layer.write_bytes(b"a layer" * 1000)
    write_oci_archive(layer, directory / "toolbox.tar")
    return directory / "toolbox.tar"


def test_an_image_layout(tmp_path: Path) -> None:
    with tarfile.open(build_archive(tmp_path / "one")) as tar:
        files = {member.name: tar.extractfile(member).read() for member in tar}
    blobs = {name: data for name, data in files.items() if name.startswith("blobs/")}
    assert all(name.endswith(hashlib.sha256(data).hexdigest()) for name, data in blobs.items())

    def blob(descriptor: dict[str, str]) -> bytes:
        return blobs["blobs/" + descriptor["digest"].replace(":", "/")]

    (index_entry,) = json.loads(files["index.json"])["manifests"]
    assert index_entry["annotations"] == {"org.opencontainers.image.ref.name": NAME}
    manifest = json.loads(blob(index_entry))
    layer = gzip.decompress(blob(manifest["layers"][0]))
    diff = json.loads(blob(manifest["config"]))["rootfs"]["diff_ids"][0]
    assert diff == f"sha256:{hashlib.sha256(layer).hexdigest()}"


def test_the_same_layer_gives_the_same_image(tmp_path: Path) -> None:
    assert sha256(build_archive(tmp_path / "one")) == sha256(build_archive(tmp_path / "two"))


def test_command_not_found_lists_the_toolbox_commands() -> None:
    hinted = HINTS.read_text().partition('hint="it is in the toolbox')[0]
    exempt = ("strace", "jq", "rsync")  # The first starts the list, and the host has the others.
    assert all(f" {name} " in hinted.replace("\n", " ") for name in TOOLS if name not in exempt)
