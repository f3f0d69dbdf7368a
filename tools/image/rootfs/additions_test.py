"""Tests of the tree step with a Containerfile's layer and with carried images."""

from __future__ import annotations

import json
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from tools.containerfile.stage import image_of
from tools.image import tree_step
from tools.image.errors import ImageError
from tools.image.rootfs import bytecode
from tools.image.tree import layers, oci
from tools.image.tree.nodes import Kind, Node, file
from tools.image.tree_step_test import members, read, step
from tools.sandbox.guest import Step

MODULE = "usr/lib/python3/dist-packages/a.py"


def with_layer(build: Step, *nodes: Node) -> Step:
    outputs = build.build / "containerfile"
    outputs.mkdir()
    layers.write({node.path: node for node in nodes}, outputs / "layer.tar")
    (outputs / "image.json").write_text("{}")
    return replace(build, inputs={**build.inputs, "containerfile": outputs})


def test_generated_files_cover_the_layer(tmp_path: Path) -> None:
    preset = file("usr/lib/systemd/system-preset/a.preset", b"enable a.service\n", "a")
    first = file("usr/bin/first", b"old", "tools")
    link = Node("usr/bin/second", Kind.HARDLINK, 0o644, target=first.path)
    build = with_layer(
        step(tmp_path, preset, first, link),
        file(first.path, b"new", ""),
        file(MODULE, b"A = 1\n", ""),
        file("usr/lib/sysusers.d/agent.conf", b"u agent 480\n", ""),
        file("usr/bin/.wh.tool", b"", ""),
        file("etc/systemd/system/m.target.wants/.wh.a.service", b"", ""),
    )
    tree_step.build(build)
    assert (read(build, first.path), read(build, link.path)) == ("new", "old")
    assert "agent:x:480:480:" in read(build, "etc/passwd")
    paths = members(build)
    assert bytecode.cache_path(MODULE) in paths
    assert not {"usr/bin/tool", "etc/systemd/system/m.target.wants/a.service"} & paths.keys()
    origins = {
        row["path"]: row["origin"] for row in json.loads((build.out / "tree.json").read_text())
    }
    assert (origins[first.path], origins[link.path]) == ("Containerfile", "tools")


@pytest.mark.parametrize(
    ("node", "message"),
    [
        (file("usr/bin/x", b"", "", 0o4755), r"/usr/bin/x \(Containerfile\): has mode 4755"),
        (file("etc/passwd", b"app:x:1001:1001::/:/bin/sh\n", ""), "changes app in /etc/passwd"),
        (file("etc/shadow", b"root:$y$j9T$x:1::::::\n", ""), "changes root in /etc/shadow"),
    ],
)
def test_the_layer_is_checked(tmp_path: Path, node: Node, message: str) -> None:
    with pytest.raises(ImageError, match=message):
        tree_step.build(with_layer(step(tmp_path), node))


def test_carried_images_share_their_layers(tmp_path: Path) -> None:
    build = step(tmp_path)
    brand = shutil.copytree(
        build.inputs["brand"], tmp_path / "brand", copy_function=shutil.copyfile
    )
    with (brand / "brand.toml").open("a") as settings:
        settings.write('[[container_image]]\nname = "a"\n')
        settings.write('[[container_image]]\nname = "b"\ntag = "example.org/b:2"\n')
    build = replace(build, inputs={**build.inputs, "brand": brand})
    layer = layers.write({"x": file("x", b"x", "")}, tmp_path / "layer.tar")
    for name in ("image", "carried"):
        (tmp_path / name).mkdir()
    oci.write_archive(oci.layout(image_of(layer), "any"), tmp_path / "image/image.tar")
    (tmp_path / "image/image.json").write_text("{}")
    inputs = {**build.inputs, "image": tmp_path / "image", "carried": tmp_path / "carried"}
    build = replace(build, inputs=inputs, params={"images": {"a": "image", "b": "image"}})
    tree_step.build(build)
    images, image_id = "usr/lib/strake/images", image_of(layer).id
    assert read(build, f"{images}/images.list") == (
        f"a {image_id} localhost/a:latest\nb {image_id} example.org/b:2\n"
    )
    assert members(build)[f"{images}/b/layer-1.tar"].linkname == f"{images}/a/layer-1.tar"
    assert read(build, f"{images}/b/{oci.blob_path(layer)}").encode() == layer.read()
