"""Generate and verify deltas of real EROFS images in the sandbox, as publishing does."""

from __future__ import annotations

import io
import shutil
import tarfile
from pathlib import Path

import pytest

from release.contents.delta import sandboxed
from release.contents.delta.erofs import ClusterOptions
from release.contents.delta.testkit import text, write_release
from services.lib.proc import run
from services.update.delta import ReleaseFiles, read_header
from services.update.errors import UpdateError
from tests.harness.programs import package_tree, programs
from tools.image import slot_step

PROGRAM = text(1, 700_000)
LIBRARIES = "usr/lib/x86_64-linux-gnu"


def published(
    directory: Path,
    program: bytes,
    libraries: tuple[str, ...],
    python: str = "3.13",
    memory: str = "96M",
) -> ReleaseFiles:
    directory.mkdir()
    files = {
        "usr/bin/program": program,
        f"usr/lib/python{python}/LICENSE.txt": b"",
        "usr/lib/systemd/system/update-engine.service": f"MemoryHigh={memory}\n".encode(),
        "etc/words": b"some words",
        "usr/bin/other": text(2, 90_000),
    }
    for name in libraries:
        files[f"{LIBRARIES}/{name}"] = (package_tree("mkimage") / LIBRARIES / name).read_bytes()
    with tarfile.open(directory / "root.tar", "w") as tar:
        for path, data in sorted(files.items()):
            entry = tarfile.TarInfo(path)
            entry.size, entry.mode = len(data), 0o755
            tar.addfile(entry, io.BytesIO(data))
    options = [f"-z{slot_step.COMPRESSION}", f"-C{slot_step.CLUSTER_SIZE}", "-Eztailpacking"]
    argv = [str(programs("mkimage") / "mkfs.erofs"), "--quiet", "-T1", "--all-time", *options]
    image = directory / "erofs"
    run([*argv, "--tar=f", "--sort=path", image, directory / "root.tar"])
    return write_release(directory, image.read_bytes(), text(3, 200_000))


def test_cluster_options_match_the_image_build() -> None:
    assert f"lz4hc,{ClusterOptions().level}" == slot_step.COMPRESSION
    assert ClusterOptions().cluster == slot_step.CLUSTER_SIZE


@pytest.mark.costly
def test_generate_and_apply(tmp_path: Path) -> None:
    old = published(tmp_path / "old", PROGRAM, ("liblz4.so.1", "libxxhash.so.0"))
    new = published(tmp_path / "new", b"moved" + PROGRAM, ("liblz4.so.1", "libxxhash.so.0"))
    path = tmp_path / "delta"
    root_hash = sandboxed.generate_delta(old, new, path)
    assert root_hash == read_header(path).old_root_hash
    assert path.stat().st_size < 2000
    assert sandboxed.verify_delta(old, new, path) == root_hash
    first = path.read_bytes()
    sandboxed.generate_delta(old, new, path)
    assert path.read_bytes() == first
    assert {one.name for one in tmp_path.iterdir()} == {"old", "new", "delta"}

    with pytest.raises(UpdateError, match="cannot be applied"):
        sandboxed.verify_delta(new, old, path)
    shutil.copy(old.uki, new.uki)
    with pytest.raises(UpdateError):
        sandboxed.generate_delta(old, new, path)


@pytest.mark.costly
def test_a_release_without_liblz4(tmp_path: Path) -> None:
    old = published(tmp_path / "old", PROGRAM, ())
    new = published(tmp_path / "new", PROGRAM, ("liblz4.so.1",))
    assert sandboxed.generate_delta(old, new, tmp_path / "delta") is None
    assert not (tmp_path / "delta").exists()


@pytest.mark.costly
def test_there_is_no_delta_to_the_next_debian(tmp_path: Path) -> None:
    old = published(tmp_path / "old", PROGRAM, ("liblz4.so.1", "libxxhash.so.0"))
    new = published(tmp_path / "new", PROGRAM, ("liblz4.so.1", "libxxhash.so.0"), "3.14")
    assert sandboxed.generate_delta(old, new, tmp_path / "delta") is None


@pytest.mark.costly
def test_an_agent_with_too_little_memory_gets_no_delta(tmp_path: Path) -> None:
    old = published(tmp_path / "old", PROGRAM, ("liblz4.so.1", "libxxhash.so.0"), memory="64M")
    new = published(tmp_path / "new", PROGRAM, ("liblz4.so.1", "libxxhash.so.0"))
    assert sandboxed.generate_delta(old, new, tmp_path / "delta") is None
    assert sandboxed.generate_delta(new, old, tmp_path / "delta") is not None
