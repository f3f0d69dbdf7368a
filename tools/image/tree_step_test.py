"""Tests of the tree step, run on a base tree of a few files."""

from __future__ import annotations

import hashlib
import json
import shutil
import tarfile
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

import pytest

from services.etcmerge.testkit import authority
from tools.image import payload_step, root_step, tree_step
from tools.image.errors import TreeError
from tools.image.rootfs import bytecode
from tools.image.tree import tarball
from tools.image.tree.nodes import Node, add_node, directory, file, symlink
from tools.sandbox.guest import Step

EPOCH = 1_700_000_000
CA = authority("test")
SYSUSERS = "g root 0\nu root 0:0 - /root /bin/sh\ng shadow 42\ng bus 9\nu bus 9:9\n"


def step(folder: Path, *extra: Node, tree_toml: str = "", payload: bool = False) -> Step:
    base: dict[str, Node] = {}
    for node in (
        directory("", "base-files"),
        file("usr/bin/tool", b"#!/bin/sh\n", "tools", 0o4755),
        replace(file("etc/bus.key", b"k", "bus", 0o640), uid=77, owner=("root", "bus")),
        file("usr/lib/systemd/system/a.service", b"[Install]\nWantedBy=m.target\n", "a"),
        file("usr/share/ca-certificates/test.crt", CA, "ca-certificates"),
        symlink("bin", "usr/bin", "base-files"),
        *extra,
    ):
        add_node(base, node)
    (folder / "base").mkdir(parents=True)
    archive = tarball.write(base, folder / "base/base.tar", EPOCH)
    (folder / "base/base.json").write_text(tarball.dump_index(archive))
    overlay = folder / "overlay/usr/lib/sysusers.d"
    overlay.mkdir(parents=True)
    (overlay / "us.conf").write_text(SYSUSERS)
    (folder / "tree.toml").write_text(tree_toml)
    (folder / "setuid.toml").write_text('[[drop]]\npath = "/usr/bin/tool"\nreason = "r"\n')
    inputs = {name: folder / name for name in ("base", "overlay", "tree.toml", "setuid.toml")}
    inputs |= {"brand": Path("os/brands/strake"), "version": Path("release/version.toml")}
    if payload:
        (folder / "python/services").mkdir(parents=True)
        (folder / "python/services/x.py").write_text("X = 1\n")
        (folder / "python/services/x_test.py").write_text("def (\n")
        inputs["payload"] = out = folder / "payload"
        out.mkdir()
        payload_step.build(Step("p", {}, {"python": folder / "python"}, {}, (), out, out, EPOCH, 1))
    for name in ("out", "build"):
        (folder / name).mkdir()
    return Step("t", {}, inputs, {}, (), folder / "out", folder / "build", EPOCH, 1)


def root_tar(build):
    """Return the archive that `root_step` writes from the outputs of a tree step."""
    out = build.out.with_name("root")
    out.mkdir(exist_ok=True)
    inputs = {"base": build.inputs["base"], "tree-layer": build.out}
    root_step.build(replace(build, inputs=inputs, out=out))
    return out / "root.tar"


def members(build: Step) -> Mapping[str, tarfile.TarInfo]:
    with tarfile.open(root_tar(build)) as tar:
        return {member.name: member for member in tar}


def read(build: Step, path: str) -> str:
    with tarfile.open(root_tar(build)) as tar:
        stream = tar.extractfile(path)
        assert stream is not None
        return stream.read().decode()


def test_builds_the_tree(tmp_path: Path) -> None:
    build = step(tmp_path)
    tree_step.build(build)
    found = members(build)
    assert found["usr/bin/tool"].mode == 0o755
    assert (found["etc/bus.key"].uid, found["etc/bus.key"].gid) == (0, 9)
    assert (found["etc/shadow"].mode, found["etc/shadow"].gid) == (0o640, 42)
    link = found["etc/systemd/system/m.target.wants/a.service"]
    assert link.linkname == "/usr/lib/systemd/system/a.service"
    assert "bus:x:9:9::/:/usr/sbin/nologin\n" in read(build, "etc/passwd")
    assert read(build, "etc/shadow").startswith("root:!*:19675:")
    assert 'ID="strake"\n' in read(build, "usr/lib/os-release")
    assert read(build, "etc/ssl/certs/ca-certificates.crt").endswith(CA.decode())
    assert found["usr/lib/strake/etc.tar"].mode == 0o600
    assert "system_users='root bus'\n" in read(build, "usr/lib/strake/etc.env")
    manifest = {row["path"]: row for row in json.loads((build.out / "tree.json").read_text())}
    assert manifest["usr/bin/tool"]["origin"] == "tools"
    assert set(manifest) == set(found) - {"."} | {""}


def test_the_layer_has_only_what_differs_from_the_base(tmp_path):
    kept, removed = file("usr/bin/kept", b"same", "p"), file("usr/bin/removed", b"gone", "p")
    rule = '[[remove]]\npattern = "usr/bin/removed"\nreason = "r"\n'
    build = step(tmp_path, kept, removed, tree_toml=rule)
    tree_step.build(build)
    with tarfile.open(build.out / "layer.tar") as layer:
        names = layer.getnames()
    assert "usr/bin/tool" in names
    assert kept.path not in names
    assert read(build, kept.path) == "same"
    assert removed.path not in members(build)


def test_a_brand_states_modes_and_links_in_tmpfiles(tmp_path: Path) -> None:
    build = step(tmp_path)
    brand = Path(shutil.copytree(build.inputs["brand"], tmp_path / "strake"))
    settings = brand / "brand.toml"
    settings.write_text(settings.read_text().replace("[add]\n", '[add]\noverlay = ["overlay"]\n'))
    links = {
        "etc/systemd/system/m.target.wants/a.service": "/usr/lib/systemd/system/a.service",
        "etc/systemd/system/n.target.wants/a.service": "/usr/lib/systemd/system/a.service",
        "usr/bin/tool": "../lib/key",
    }
    lines = [f"L /{path} - - - - {target}\n" for path, target in links.items()]
    (brand / "overlay/usr/lib/tmpfiles.d").mkdir(parents=True)
    (brand / "overlay/usr/lib/tmpfiles.d/a.conf").write_text(
        "".join(["z /usr/lib/key 0640 root bus\n", *lines])
    )
    (brand / "overlay/usr/lib/key").write_text("secret")
    tree_step.build(replace(build, inputs={**build.inputs, "brand": brand}))
    found = members(build)
    assert (found["usr/lib/key"].mode, found["usr/lib/key"].gid) == (0o640, 9)
    assert {path: found[path].linkname for path in links} == links


def test_tree_is_reproducible(tmp_path: Path) -> None:
    digests = set()
    for name in ("a", "b"):
        build = step(tmp_path / name, payload=True)
        tree_step.build(build)
        digests.add(hashlib.sha256(root_tar(build).read_bytes()).hexdigest())
    assert len(digests) == 1


def test_payload_excludes_tests(tmp_path: Path) -> None:
    build = step(tmp_path, payload=True)
    tree_step.build(build)
    below = {path for path in members(build) if path.startswith(f"{tree_step.PAYLOAD}/services/")}
    source = f"{tree_step.PAYLOAD}/services/x.py"
    cache = bytecode.cache_path(source)
    assert below == {source, cache, cache.rpartition("/")[0]}


def test_compiled_modules_are_shipped_and_checked(tmp_path: Path) -> None:
    build = step(tmp_path, payload=True)
    library = tmp_path / "compiled/modules.so"
    library.parent.mkdir()
    build = replace(build, inputs={**build.inputs, "compiled": library.parent})
    library.write_bytes(b"\x7fELF, but not really")
    with pytest.raises(TreeError, match=f"/{tree_step.COMPILED}/modules.so"):
        tree_step.build(build)
    library.write_bytes(b"code")
    build = replace(build, build=tmp_path / "second")
    build.build.mkdir()
    tree_step.build(build)
    assert read(build, f"{tree_step.COMPILED}/modules.so") == "code"


@pytest.mark.parametrize(
    ("node", "message"),
    [
        pytest.param(file("usr/bin/su", b"", "su", 0o4755), r"/usr/bin/su \(su\)", id="setuid"),
        pytest.param(symlink("etc/l", "gone", "p"), r"/etc/l \(p\): points to gone", id="dangling"),
    ],
)
def test_rejects_setuid_files_and_dangling_links(tmp_path: Path, node: Node, message: str) -> None:
    with pytest.raises(TreeError, match=message):
        tree_step.build(step(tmp_path, node))
