"""What a brand's Containerfile and its carried container images add to the root tree."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from tools.brand import CarriedImage
from tools.elf.policy import Policy
from tools.image.errors import ImageError
from tools.image.rootfs import apply, bytecode, linker_cache
from tools.image.tree import layers, oci
from tools.image.tree.nodes import Blob, Kind, Node, content, file

LAYER_ORIGIN = "Containerfile"
IMAGE_ORIGIN = "container-image:"
IMAGES = "usr/lib/strake/images"
LAYER_FACTS = "usr/lib/strake/containerfile.json"
FACTS = "image.json"
"""The metadata of a built container image. The tree gets a copy of it, which the SBOM reads."""

_COMPARED_FIELDS = {"etc/passwd": (2, 3, 5, 6), "etc/group": (2, 3), "etc/shadow": (1,)}
"""The indices of the fields that a layer must not change.

They are a user's UID, GID, home and shell, a group's GID and members, and a password.
"""
_WITHOUT_LOCK_MARKS = str.maketrans("", "", "!*")
"""Deletes the marks of a locked password, so that `!`, `*` and `!*` compare as equal."""


class Layer:
    """The output of a Containerfile with `FROM strake`.

    It is applied before the files that are generated from the tree, so that these cover its units,
    users, libraries and certificates.
    """

    def __init__(self, outputs: Path) -> None:
        self._members = list(layers.read(Blob.of_file(outputs / "layer.tar"), LAYER_ORIGIN))
        self._facts = (outputs / FACTS).read_bytes()

    def apply(self, tree: dict[str, Node], python_roots: Sequence[str]) -> None:
        """Apply the layer, and compile the Python modules that it has below `python_roots`."""
        # `layers` needs each name of a file as a FILE node, and all with the same `target`.
        work = dict(tree)
        for link in (node for node in tree.values() if node.kind is Kind.HARDLINK):
            work[link.target] = replace(tree[link.target], target=link.target)
            work[link.path] = replace(work[link.target], path=link.path)
        changed = [
            node
            for node in self._members
            if layers.signature(work.get(node.path)) != layers.signature(node)
        ]
        layers.apply(work, changed)
        own = {path: node for path, node in work.items() if node.origin == LAYER_ORIGIN}
        tree.clear()
        tree.update(layers.with_hard_links(work))
        apply.overlay(tree, list(bytecode.nodes(own, python_roots)))
        apply.overlay(tree, [file(LAYER_FACTS, self._facts, LAYER_ORIGIN)])

    def finish(self, tree: dict[str, Node]) -> None:
        """Restore what the generated files have undone, such as `systemctl disable`.

        What the layer removes is removed again, and its linker cache replaces the generated one.

        Raises:
            ImageError: the layer changes accounts other than through sysusers.d.
        """
        for node in self._members:
            if removed := layers.whited_out(node):
                layers.remove(tree, removed)
            elif node.path == linker_cache.CACHE:
                apply.overlay(tree, [node])
            elif node.path in _COMPARED_FIELDS and node.blob:
                _check_accounts(node.path, node.blob.read(), content(tree, node.path))

    def narrowed(self, policy: Policy) -> Policy:
        """Return the policy without the files that the layer has removed."""
        gone = tuple(f"/{path}/" for path in map(layers.whited_out, self._members) if path)
        return replace(
            policy,
            setid={p: mode for p, mode in policy.setid.items() if not f"{p}/".startswith(gone)},
            drop=frozenset(path for path in policy.drop if not f"{path}/".startswith(gone)),
        )


def _check_accounts(path: str, written: bytes, generated: bytes) -> None:
    """Raise ImageError if an account in the layer's file is not the same in the generated one."""

    def entries(data: bytes) -> dict[str, list[set[str]]]:
        by_name = {}
        for line in data.decode("utf-8", "replace").splitlines():
            row = line.split(":") + [""] * 6  # Missing fields are empty.
            fields = (row[index].translate(_WITHOUT_LOCK_MARKS) for index in _COMPARED_FIELDS[path])
            # Fields become sets, so that the order of a group's members does not matter.
            by_name[row[0]] = [set(field.split(",")) for field in fields]
        return by_name

    wanted = entries(written)
    actual = entries(generated)
    if names := sorted(name for name in wanted if wanted[name] != actual.get(name)):
        raise ImageError(
            f"the Containerfile changes {', '.join(names)} in /{path}, which the build generates",
            "declare users and groups with fixed IDs in /usr/lib/sysusers.d, as in `u agent 480`;"
            " set passwords in a machine's config",
        )


def add_images(
    tree: dict[str, Node],
    carried: Sequence[CarriedImage],
    outputs: Mapping[str, Path],
    scratch: Path,
) -> None:
    """Add the layouts of the images, and the list that /usr/lib/strake/load-images reads.

    `outputs` has the directory of each `container_image` target. Equal layers are stored once.
    """
    nodes: list[Node] = []
    lines = []
    for carried_image in carried:
        image = oci.read_archive(outputs[carried_image.name] / "image.tar", scratch)
        nodes += _image_nodes(carried_image, image, outputs[carried_image.name])
        lines.append(f"{carried_image.name} {image.id} {carried_image.tag}\n")
    apply.overlay(tree, layers.with_hard_links({node.path: node for node in nodes}).values())
    apply.overlay(tree, [file(f"{IMAGES}/images.list", "".join(lines).encode(), "brand")])


def _image_nodes(carried: CarriedImage, image: oci.Image, outputs: Path) -> Iterator[Node]:
    folder = f"{IMAGES}/{carried.name}"
    origin = IMAGE_ORIGIN + carried.name
    for node in oci.layout_nodes(image, carried.tag, folder, origin):
        # Only layers are on disk. `layers.with_hard_links` links the files with the same `target`.
        if node.blob is not None and node.blob.path is not None:
            yield replace(node, target=node.blob.sha256)
        else:
            yield node
    facts = json.loads((outputs / FACTS).read_text()) | {"tag": carried.tag}
    yield file(f"{folder}/{FACTS}", oci.encode(facts), origin)
