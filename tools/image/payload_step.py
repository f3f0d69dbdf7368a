"""Build step that packs the Python services for the image, with their bytecode.

Input: `python`, the sources and the unpacked wheels that they import.

Outputs: payload.tar and its index payload.json (see `tarball`), and `notices`, an archive with the
notices of the wheels.

The outputs depend on no brand, flavor or version, so all trees of an architecture share them.
"""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from services.lib.release import notices
from services.lib.release.notices import Notice
from tools.image.rootfs import bytecode, generated_code, licences
from tools.image.tree import tarball
from tools.image.tree.nodes import Node, directory, from_directory
from tools.sandbox import guest

PAYLOAD = "usr/lib/strake/python"
_EXCLUDED_SUFFIXES = ("_test.py", "_pb2_grpc.py", ".pyi")
"""Suffixes of files that no program imports. Generated code brings some of them along."""


def build(step: guest.Step) -> None:
    """Build payload.tar, payload.json and notices."""
    source = step.inputs["python"]
    tree = {PAYLOAD: directory(PAYLOAD, "services")}
    for node in from_directory(source, "services"):
        is_metadata = node.path.partition("/")[0].endswith(".dist-info")
        if not is_metadata and not node.path.endswith(_EXCLUDED_SUFFIXES):
            path = f"{PAYLOAD}/{node.path}"
            tree[path] = replace(node, path=path)
    guest.progress("compile Python bytecode")
    compiled = list(bytecode.nodes(tree, (PAYLOAD,), strict_below=PAYLOAD))
    tree.update((node.path, node) for node in compiled)
    guest.progress("compile the methods of dataclasses")
    tree.update((node.path, node) for node in generated_code.nodes(tree, PAYLOAD))
    archive = tarball.write(tree, step.out / "payload.tar", step.epoch)
    (step.out / "payload.json").write_text(tarball.dump_index(archive))
    (step.out / "notices").write_bytes(notices.pack(licences.of_wheels(source)))


def nodes(outputs: Path) -> list[Node]:
    """Return the files and directories in the outputs of this step."""
    archive = tarball.load_index(outputs / "payload.json", outputs / "payload.tar")
    return list(archive.tree().values())


def wheel_notices(outputs: Path) -> tuple[Notice, ...]:
    """Return the notices in the outputs of this step."""
    return notices.unpack((outputs / "notices").read_bytes(), "notices")


if __name__ == "__main__":
    guest.main(build)
