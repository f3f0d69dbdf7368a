import gzip
import json

import pytest

from services.lib.release.notices import Notice
from tools.debian import testkit
from tools.image.errors import ImageError
from tools.image.rootfs import licences
from tools.image.tree.nodes import add_node, file, symlink


@pytest.fixture
def locked(tmp_path):
    path = tmp_path / "notices.json"
    texts = {"go-yaml 1": "YAML", "linux 6": "Linux"}
    path.write_text(json.dumps({"version": 1, "boot": ["linux 6"], "texts": texts}))
    return path


def test_every_package_and_all_linked_code_get_a_notice(tmp_path, locked):
    debs, tree = {}, {}
    for name, fields in {
        "tool": {"Built-Using": "go-yaml (= 1), go-lost (= 1)", "Static-Built-Using": "c (= 1)"},
        "linked": {},
        "sibling": {"Source": "tool"},
        "plugin": {"Source": "c"},
    }.items():
        debs[name] = tmp_path / name
        debs[name].write_bytes(testkit.deb({"Package": name, "Version": "1", **fields}, ()))
    for node in (
        file("usr/share/doc/tool/copyright", b"Tool", "tool"),
        file("usr/share/doc/tool/NOTICE.gz", gzip.compress(b"Notice"), "tool"),
        symlink("usr/share/doc/linked", "tool", "linked"),
    ):
        add_node(tree, node)
    found = licences.of_packages(tree, debs, locked, [Notice("libc", "1", "C", "c 1")])
    assert {each.name: (each.text, each.linked_into) for each in found} == {
        "tool": ("Tool\nNotice", ()),
        "linked": ("Tool\nNotice", ()),
        "sibling": ("Tool\nNotice", ()),
        "plugin": ("C", ()),
        "c": ("C", ("tool",)),
        "go-yaml": ("YAML", ("tool",)),
        "go-lost": ("", ("tool",)),
    }
    node = licences.archive("packages", found)
    assert licences.in_tree({node.path: node}) == tuple(sorted(found))


def test_the_kernel_and_a_brands_linked_code_come_from_the_locked_file(locked):
    assert list(licences.of_boot_code(locked)) == [Notice("linux", "6", "Linux", "linux 6")]
    lacking = [Notice(name, "1", "", f"{name} 1", ("tool",)) for name in ("go-yaml", "go-lost")]
    assert [each.text for each in licences.completed(lacking, locked)] == ["YAML"]


def test_a_wheel_must_have_a_licence_file(tmp_path):
    folder = tmp_path / "tuf-7.dist-info"
    (folder / "licenses").mkdir(parents=True)
    (folder / "METADATA").write_text("Name: tuf\nVersion: 7\n")
    with pytest.raises(ImageError, match="tuf-7 has no licence file"):
        list(licences.of_wheels(tmp_path))
    (folder / "licenses/MIT.txt").write_text("MIT")
    assert list(licences.of_wheels(tmp_path)) == [Notice("tuf", "7", "MIT")]
