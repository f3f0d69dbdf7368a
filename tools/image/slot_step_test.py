"""Tests that labels reach an EROFS image through a tar archive."""

import tarfile
from dataclasses import replace

from services.lib.proc import run
from tests.harness.programs import programs
from tools.image.slot_step import with_labels
from tools.image.tree import tarball
from tools.image.tree.nodes import Kind, Node, add_node, file, symlink
from tools.selinux import labels

TABLE = b"usr_t tree /\netc_t tree /etc\nsecret_t tree /etc/shadow\n"
CAPABILITY = ("security.capability", b"\x01\x00\x00\x02\x00\xa0" + bytes(14))


def labelled_archive(folder):
    tree = {}
    for node in (
        file(labels.TABLE, TABLE, "test"),
        file("etc/shadow", b"root", "test", 0o640),
        symlink("etc/mtab", "../proc/mounts", "test"),
        replace(file("usr/bin/ping", b"ELF", "test", 0o755), xattrs=(CAPABILITY,)),
        Node("usr/bin/ping6", Kind.HARDLINK, 0o755, target="usr/bin/ping"),
    ):
        add_node(tree, node)
    tarball.write(with_labels(tree), folder / "labelled.tar", 1)
    return folder / "labelled.tar"


def test_every_file_is_labelled_and_otherwise_unchanged(tmp_path):
    with tarfile.open(labelled_archive(tmp_path)) as tar:
        headers = {member.name: member.pax_headers for member in tar if not member.islnk()}
        assert tar.extractfile("usr/bin/ping6").read() == b"ELF"
        assert tar.getmember("etc/shadow").mode == 0o640
    found = {name: values["SCHILY.xattr.security.selinux"] for name, values in headers.items()}
    assert found["."] == found["usr/bin/ping"] == "system_u:object_r:usr_t:s0\0"
    assert found["etc"] == found["etc/mtab"] == "system_u:object_r:etc_t:s0\0"
    capability = headers["usr/bin/ping"]["SCHILY.xattr.security.capability"]
    assert capability.encode("utf-8", "surrogateescape") == CAPABILITY[1]


def test_mkfs_stores_the_labels(tmp_path):
    image = tmp_path / "image"
    run([programs("mkimage") / "mkfs.erofs", "--tar=f", image, labelled_archive(tmp_path)])
    assert b"selinuxsystem_u:object_r:secret_t:s0\0" in image.read_bytes()
