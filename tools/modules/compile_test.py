"""The parts of the compile step that need no compiler. `./strake try modules` runs the rest."""

import os
import subprocess
from pathlib import Path

import pytest

from tools.debian.testkit import Member, deb
from tools.module_settings import Driver
from tools.modules import builder, sources
from tools.modules.builder import Built, MissingDependencyError
from tools.modules.compile_step import build_all
from tools.modules.errors import ModuleError

EPOCH = 1_790_000_000


def copied(tmp_path, files):
    (tmp_path / "in").mkdir()
    for name, data in files.items():
        (tmp_path / "in" / name).write_bytes(data)
    return sources.from_source_directory(Driver("fan"), tmp_path / "in", tmp_path / "out", EPOCH)


def test_a_source_directory_is_copied_as_if_it_were_clean(tmp_path):
    files = {"Kbuild": b"\xef\xbb\xbfobj-m := fan.o\r\n# \xe9\r\n", "COPYING": b"GPL\r\n"}
    files |= {"license.c": b"code", "blob.o_shipped": b"", "fan.ko": b"", ".fan.o.cmd": b""}
    found = copied(tmp_path, files)
    (copy,) = found.directories
    assert sorted(os.listdir(copy)) == ["COPYING", "Kbuild", "blob.o_shipped", "license.c"]
    assert (copy / "Kbuild").read_bytes() == b"obj-m := fan.o\n# \xe9\n"
    assert {path.stat().st_mtime for path in copy.iterdir()} == {EPOCH}
    assert found.notice == "GPL\n"


@pytest.mark.parametrize(
    ("files", "words"),
    [
        ({"fan.c": b""}, "has no dkms.conf, Kbuild or Makefile"),
        ({"dkms.conf": "PACKAGE_NAME=fan".encode("utf-16")}, "UTF-16"),
    ],
)
def test_an_unusable_source_directory_is_named(tmp_path, files, words):
    with pytest.raises(ModuleError, match=words):
        copied(tmp_path, files)


def unpacked(tmp_path, files):
    members = [Member(f"./{path}", data) for path, data in files.items()]
    (tmp_path / "a.deb").write_bytes(deb({"Package": "fan-dkms", "Version": "1-2"}, members))
    driver = Driver("fan", "fan-dkms")
    return sources.from_package(driver, tmp_path / "a.deb", tmp_path / "out", EPOCH)


def test_no_file_of_a_package_is_dropped_silently(tmp_path):
    paths = ("usr/src/fan-1/dkms.conf", "etc/modprobe.d/fan.conf", "usr/bin/fanctl")
    files = dict.fromkeys((*paths, "lib/udev/rules.d/9-fan.rules", "lib/firmware/fan.bin"), b"")
    files["etc/modules-load.d/fan.conf"] = b"# at boot\n acme-fan \n"
    files["usr/share/doc/fan-dkms/copyright"] = b"GPL"
    found = unpacked(tmp_path, files)
    assert found.directories == (tmp_path / "out/usr/src/fan-1",)
    assert sorted(node.path for node in found.files) == [
        "usr/lib/firmware/fan.bin",
        "usr/lib/modprobe.d/fan.conf",
        "usr/lib/udev/rules.d/9-fan.rules",
    ]
    assert (found.load, found.left_out) == (("acme_fan",), ("/usr/bin/fanctl",))
    assert (found.package, found.version, found.notice) == ("fan-dkms", "1-2", "GPL")


def test_a_package_without_a_dkms_conf_is_refused(tmp_path):
    with pytest.raises(ModuleError, match="fan-dkms is not a DKMS package"):
        unpacked(tmp_path, {"usr/bin/fanctl": b""})


def build_order(depends):
    done = []

    def build(label, _directory, _shown):
        if depends[label] and depends[label] not in done:
            raise MissingDependencyError(f"{label} needs {depends[label]}")
        done.append(label)
        return Built(())

    build_all({Driver(name): (Path(name),) for name in depends}, build, Path("/in"))
    return done


def test_a_driver_waits_for_the_one_that_it_depends_on():
    assert build_order({"a": "b", "b": "c", "c": "", "d": ""}) == ["c", "d", "b", "a"]
    with pytest.raises(MissingDependencyError, match="a needs b"):
        build_order({"a": "b", "b": "a", "c": ""})


def test_a_makefile_learns_nothing_about_the_host(tmp_path):
    env = builder.environment(tmp_path / "bin", "6.1.2-test", EPOCH)
    script = "uname -r; uname -sr; uname -n; hostname; date +%s; date -d @5 +%s"
    done = subprocess.run(["sh", "-c", script], env=env, capture_output=True, text=True, check=True)
    expected = ["6.1.2-test", "Linux 6.1.2-test", "localhost", "localhost", str(EPOCH), "5"]
    assert done.stdout.splitlines() == expected
