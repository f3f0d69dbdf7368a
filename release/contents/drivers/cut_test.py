"""Cuts of a brand with a kernel module, with a fake build."""

import datetime
import hashlib
import json
from dataclasses import replace

import pytest
from cryptography.hazmat.primitives.asymmetric.padding import PKCS1v15
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding

from release.branding.brand import find_inconsistencies, lock_packages
from release.contents.drivers import lock
from release.contents.provenance.build_info import gather
from release.errors import ReleaseError
from release.source_tree.git import WorkTree
from release.workflows.cut import CutError, cut
from release.workflows.cut.secureboot import load_certificate
from release.workflows.cut.testkit import assert_nothing_published, make_tree
from services.lib.errors import StrakeError
from tools.debian import lock as locks
from tools.image.boot import signatures
from tools.modules.testkit import brand_with

BRAND = "os/brands/strake"
TARGET = f"{BRAND}:modules"


@pytest.fixture
def tree(tmp_path):
    tree = make_tree(tmp_path / "tree")
    brand_with(tree.root / BRAND, '[[kernel_module]]\nname = "fan"\n')
    tree.write(f"{BRAND}/modules/fan/Kbuild", "obj-m := fan.o\n")
    tree.take_own_key()
    return tree


def stored_signature(tree, module):
    der = load_certificate(tree.brand.keys.secure_boot_certificate).public_bytes(Encoding.DER)
    name = signatures.signature_id(hashlib.sha256(module).digest(), der)
    return signatures.load(tree.brand.directory).get(name)


def compiling(tree, compile_module):
    def build(targets):
        if TARGET not in targets:
            assert stored_signature(tree, compile_module()), "the slot has an unsigned module"
            return tree.build(targets)
        module = compile_module()
        missing = {"fan.ko": hashlib.sha256(module).hexdigest()}
        facts = {"unsigned": {} if stored_signature(tree, module) else missing}
        return tree.write("dist/os.brands.strake/modules/modules.json", json.dumps(facts))

    return replace(tree.effects(), build=build)


def test_the_module_is_signed_before_the_uki_and_in_the_same_commit(tree):
    cut(tree.request(), compiling(tree, lambda: b"fan"))
    public = load_certificate(tree.brand.keys.secure_boot_certificate).public_key()
    public.verify(stored_signature(tree, b"fan"), b"fan", PKCS1v15(), SHA256())
    assert tree.git("status", "--porcelain") == ""
    assert tree.git("log", "--format=%s", "--", f"*/{signatures.SIGNATURES_FILE}").count("\n") == 0


def test_a_module_that_does_not_build_is_not_cut(tree):
    def fail():
        raise StrakeError("fan does not build")

    with pytest.raises(StrakeError, match="fan does not build"):
        cut(tree.request(), compiling(tree, fail))
    assert_nothing_published(tree)


def test_a_module_that_changes_with_each_build_is_not_cut(tree):
    with pytest.raises(ReleaseError, match="not reproducible"):
        cut(tree.request(), compiling(tree, [b"one", b"two"].pop))
    assert_nothing_published(tree)
    assert tree.git("status", "--porcelain") == ""


def test_sources_and_tables_must_match(tree):
    assert find_inconsistencies(tree.root, tree.brand) == []
    (tree.root / BRAND / "modules/fan").rename(tree.root / BRAND / "modules/fans")
    assert find_inconsistencies(tree.root, tree.brand) == [
        "the kernel module fan is listed, but there is no modules/fan",
        "modules/fans exists, but brand.toml has no [[kernel_module]] for it",
    ]


def test_a_dkms_package_needs_no_lock_for_packages_of_the_brand(tree, monkeypatch):
    brand_with(tree.root / BRAND, '[[kernel_module]]\nname = "cam"\npackage = "cam-dkms"\n')
    monkeypatch.setattr(lock, "is_stale", lambda _: False)
    lock_packages(tree.root, tree.root, tree.brand, print)
    assert find_inconsistencies(tree.root, tree.brand) == []


def test_a_driver_that_is_a_git_submodule_is_not_cut(tree):
    tree.git("rm", "-qr", "--cached", f"{BRAND}/modules/fan")
    tree.git("update-index", "--add", "--cacheinfo", f"160000,{'1' * 40},{BRAND}/modules/fan")
    tree.git("commit", "-qm", "Link the driver's repository")
    with pytest.raises(CutError, match="modules/fan is a git repository of its own"):
        cut(tree.request(), compiling(tree, lambda: b"fan"))


def test_a_file_that_is_built_but_that_git_ignores_is_not_cut(tree):
    tree.write(f"{BRAND}/modules/fan/.gitignore", "*.o\n*.ko\n.*.cmd\n*.symvers\n.vscode\n")
    tree.git("add", "-A")
    tree.git("commit", "-qm", "Ignore what make writes")
    for name in ("fan.o", ".fan.o.cmd", "fan.ko", "Module.symvers", ".vscode/tasks.json"):
        tree.write(f"{BRAND}/modules/fan/{name}", "left by make or an editor")
    assert find_inconsistencies(tree.root, tree.brand) == []
    tree.write(f"{BRAND}/modules/fan/lib/blob.o", "compiled by the vendor")
    with pytest.raises(CutError, match=r"git ignores modules/fan/lib/blob\.o, "):
        cut(tree.request(), compiling(tree, lambda: b"fan"))


def test_a_driver_may_be_a_symlink_to_shared_sources(tree):
    (tree.root / BRAND / "modules/fan").rename(tree.root / "os/fan")
    (tree.root / BRAND / "modules/fan").symlink_to("../../../fan")
    assert find_inconsistencies(tree.root, tree.brand) == []


def test_locking_removes_the_empty_extension_of_a_removed_driver(tree):
    path = tree.brand.directory / "brand.toml"
    before = path.read_text()
    lock_packages(tree.root, tree.root, brand_with(path.parent, 'extension = "fans"\n'), print)
    assert find_inconsistencies(tree.root, tree.brand) == []
    path.write_text(before)
    lock_packages(tree.root, tree.root, tree.brand, print)
    assert find_inconsistencies(tree.root, tree.brand) == []
    own = tree.brand.directory / "extensions/tools/overlay"
    for name in (".gitkeep", "usr/bin/tool"):
        tree.write(str((own / name).relative_to(tree.root)), "")
    lock_packages(tree.root, tree.root, tree.brand, print)
    assert (own / "usr/bin/tool").exists()


def test_the_provenance_has_the_brands_locks_and_their_packages(tree):
    base = locks.load(tree.root / "os/packages/packages.lock")
    names = {"packages.lock": "tree", "modules/packages.lock": "zfs-dkms"}
    for path, name in names.items():
        package = replace(
            base.packages[0], name=name, sha256=hashlib.sha256(name.encode()).hexdigest()
        )
        tree.write(f"{BRAND}/{path}", locks.dump(replace(base, packages=(package,))))
    now = datetime.datetime.now(datetime.UTC)
    info = gather(WorkTree(tree.root), tree.brand, {}, (), now, now)
    listed = {each.uri.partition("@")[0] for each in info.dependencies}
    for path, name in names.items():
        assert {f"file:{BRAND}/{path}", f"pkg:deb/debian/{name}"} <= listed
