"""The cache that the build writes itself, read back by glibc's own ldconfig."""

import shutil
from pathlib import Path

from services.lib.proc import run
from services.lib.release.architectures import ARM64, X86_64
from tools.image.rootfs import linker_cache
from tools.image.rootfs.installed import Installed, Report
from tools.image.tree.nodes import add_node, file, symlink

LDCONFIG = "/sbin/ldconfig"


def listed(cache, tmp_path):
    (tmp_path / "cache").write_bytes(cache)
    lines = run([LDCONFIG, "-p", "-C", tmp_path / "cache"]).text.splitlines()
    return [line.strip() for line in lines if "=>" in line]


def test_it_lists_the_same_libraries_in_the_same_order_as_ldconfig(tmp_path):
    tree, folder = {}, f"usr/lib/{X86_64.triplet}"
    for node in (
        symlink("lib", "usr/lib", "test"),
        file("etc/ld.so.conf", f"/{folder}\n".encode(), "test"),
        file(f"{folder}/libscript.so", b"GROUP ( libc.so.6 )\n", "test"),
        symlink(f"{folder}/libm.so", "libm.so.6", "test"),
    ):
        add_node(tree, node)
    for name in ("libm.so.6", "libdl.so.2", "librt.so.1", "libmvec.so.1", "ld-linux-x86-64.so.2"):
        add_node(tree, file(f"{folder}/{name}", Path("/", folder, name).read_bytes(), "test"))
    (theirs,) = linker_cache.nodes(tree, tmp_path / "root")
    ours = linker_cache.encode(dict(linker_cache.libraries(tree, X86_64)), X86_64)
    shutil.rmtree(tmp_path / "root")
    expected = [line.replace("/usr/lib/", "/lib/") for line in listed(theirs.blob.read(), tmp_path)]
    assert len(expected) == 6
    assert listed(ours, tmp_path) == expected


def test_numbers_sort_by_value_and_after_letters(tmp_path):
    names = ["libx10.so", "libx9.so", "libxz.so", "libx.so.1", "libx.so"]
    cache = linker_cache.encode({name: f"/lib/{name}" for name in sorted(names)}, ARM64)
    assert listed(cache, tmp_path) == [f"{name} (libc6,AArch64) => /lib/{name}" for name in names]


def test_it_lists_the_directories_that_packages_add_also_on_state(tmp_path):
    def library(folder, name):
        return file(f"{folder}/{name}", Path("/usr/lib", X86_64.triplet, name).read_bytes(), "test")

    tree, default = {}, f"usr/lib/{X86_64.triplet}"
    for node in (
        symlink("lib", "usr/lib", "test"),
        symlink("opt", "var/opt", "test"),
        symlink("usr/local", "../var/local", "test"),
        file("etc/ld.so.conf", b"include /etc/ld.so.conf.d/*.conf\n", "test"),
        file("etc/ld.so.conf.d/acme.conf", b"# Ours\n/opt/acme/lib/\n/usr/local/lib\n", "test"),
        file("etc/ld.so.conf.d/debian.conf", f"/{default}\n".encode(), "test"),
        file("etc/ld.so.conf.d/late.conf", b"/usr/lib/late\ninclude ../ld.so.conf\n", "test"),
        library(default, "libm.so.6"),
        library(default, "librt.so.1"),
        library("usr/lib/late", "librt.so.1"),
        library("usr/lib/late", "libutil.so.1"),
    ):
        add_node(tree, node)
    packaged = (library("opt/acme/lib", "libm.so.6"), library("usr/local/lib", "libdl.so.2"))
    layer = Installed({node.path: node for node in packaged}, Report())
    (cache,) = linker_cache.nodes(tree | layer.state, tmp_path / "root")
    assert [line.split()[-1] for line in listed(cache.blob.read(), tmp_path)] == [
        "/usr/lib/late/libutil.so.1",
        f"/lib/{X86_64.triplet}/librt.so.1",
        "/opt/acme/lib/libm.so.6",
        "/usr/local/lib/libdl.so.2",
    ]
