import io
import random
import subprocess

import pytest

from tools.debian import testkit, zstd
from tools.debian.deb import Deb
from tools.debian.errors import DebError


def compressed(data):
    return subprocess.run(["zstd", "-1c"], input=data, capture_output=True, check=True).stdout


@pytest.mark.parametrize(
    "frames",
    [[b""], [bytes(2 << 20)], [b"one", b"two"], [random.Random(1).randbytes((2 << 20) + 1)]],
    ids=["empty", "whole-chunks", "two-frames", "incompressible"],
)
def test_all_frames_are_read(frames):
    source = io.BytesIO(b"".join(map(compressed, frames)))
    assert b"".join(zstd.decompress(source.read)) == b"".join(frames)


def write_package(path, damage=bytes):
    control = testkit.tar([testkit.Member("./control", b"Package: agent\n")])
    members = [("debian-binary", b"2.0\n"), ("control.tar.zst", damage(compressed(control)))]
    path.write_bytes(testkit.ar(members))
    return Deb(path)


def test_a_package_from_ubuntu_is_read_without_the_program(tmp_path, monkeypatch):
    package = write_package(tmp_path / "agent.deb")
    monkeypatch.setenv("PATH", "")
    assert package.control() == {"package": "agent"}


@pytest.mark.parametrize("damage", [lambda data: data[:-5], lambda data: data[1:]])
def test_a_damaged_package_is_named(tmp_path, damage):
    with pytest.raises(DebError, match=r"agent\.deb is damaged"):
        write_package(tmp_path / "agent.deb", damage).control()
