"""Build step that creates the root slot: an EROFS image followed by its dm-verity hash tree.

Inputs: `base` and `tree-layer` (the outputs of base_step and tree_step), and `layout.toml`. If the
parameter `budget` is false, only the size of the partition limits the slot. The parameter `flavor`
selects the budget.

Outputs: root.slot, and slot.json with the parameters that the kernel command line and the update
agent need.

The compression level is based on measurements. lz4hc level 6 takes half the time of level 9, and
its output is 0.5 % larger. Level 12 takes three times as long as level 9 and saves 0.4 %.

Every file gets its SELinux label here. root.tar has none, because it also runs on hosts with
another policy or without one.

Files are stored in path order, so that similar releases have similar images.
"""

from __future__ import annotations

import json
import os
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from services.lib import files
from services.lib.disk import verity
from services.lib.proc import run
from services.lib.release import flavors
from services.lib.text.sizes import megabytes
from tools.brand.image_files import SLOT_SIZES
from tools.image import flavor
from tools.image.disk import derive, layout
from tools.image.errors import ImageError
from tools.image.rootfs.config import codename
from tools.image.tree import stack, tarball, timestamp
from tools.image.tree.nodes import Kind, Node, content
from tools.sandbox import guest
from tools.selinux import archive, labels

COMPRESSION = "lz4hc,6"
CLUSTER_SIZE = 16384
"""The size of an EROFS physical cluster, the unit of compression, in bytes.

65536 makes the image 6 % smaller, but the boot then reads more unneeded data, which delays the
login prompt by 0.9 s under emulation.
"""


def build(step: guest.Step, *, salt: bytes = b"") -> None:
    """Build root.slot and slot.json. By default, the dm-verity salt comes from the layout."""
    step = flavor.with_plain_inputs(step)
    base = stack.load_base(step.inputs["base"])
    disk_layout = layout.load(step.inputs["layout.toml"], codename(base.tree()))
    if flavor.of(step) == flavors.METAL:
        disk_layout = replace(disk_layout, slot_budget=disk_layout.metal_slot_budget)
    slot = step.out / "root.slot"
    guest.progress("compress the root file system")
    labelled = step.build / "root.tar"
    tree = stack.load(base, step.inputs["tree-layer"])
    sizes = {}
    # A brand with its own slot size has two sizes in this file: that of new disks, and that of its
    # oldest installed machines. Updates must fit those machines too.
    if SLOT_SIZES in tree:
        new, oldest = map(int, content(tree, SLOT_SIZES).split())
        sizes = {"slot_mib": new, "oldest_slot_mib": oldest}
        disk_layout = disk_layout.with_slot_size(oldest)
    tarball.write(with_labels(tree), labelled, step.epoch)
    # Files in an overlay's upper layer refer to their originals by UUID and inode number. So each
    # tree has a UUID of its own, or the next release would follow those to other files.
    make_erofs(labelled, slot, files.sha256(labelled), timestamp.of(tree), step.jobs)
    erofs_bytes = slot.stat().st_size
    salt = salt or derive.digest(disk_layout.seed, "verity salt")
    hash_info = verity.append(slot, salt, derive.uuid(disk_layout.seed, "verity"))
    size = slot.stat().st_size
    _check_size(size, disk_layout, has_budget=step.params.get("budget", True))
    guest.progress(f"root slot: {megabytes(size, '.1f')}, root hash {hash_info.root_hash[:16]}…")
    metadata = {
        "version": 1,
        "root_hash": hash_info.root_hash,
        "salt": hash_info.salt,
        "partition_uuid": str(hash_info.partition_uuid),
        "data_blocks": hash_info.data_blocks,
        "hash_start": hash_info.hash_start,
        "block_size": verity.BLOCK,
        "erofs_bytes": erofs_bytes,
        "bytes": size,
        **sizes,
    }
    (step.out / "slot.json").write_text(json.dumps(metadata, indent=1, sort_keys=True) + "\n")


def with_labels(tree: Mapping[str, Node]) -> dict[str, Node]:
    """Label a root tree by the table that it contains. Raises StrakeError if that is invalid."""
    rules = labels.parse(content(tree, labels.TABLE).decode())
    # Nearly all files are in /usr, and nearly all rules are for other directories.
    by_top = {top: labels.rules_below(rules, top) for top in {_top(path) for path in tree}}

    def labelled(node: Node) -> Node:
        # A hard link shares the attributes of the node that holds its content.
        if node.kind is Kind.HARDLINK:
            return node
        label = archive.xattr(labels.type_of(by_top[_top(node.path)], node.path or "."))
        return replace(node, xattrs=(*node.xattrs, label))

    return {path: labelled(node) for path, node in tree.items()}


def _top(path: str) -> str:
    return path.partition("/")[0]


def make_erofs(tar: Path, image: Path, seed: str, epoch: int, jobs: int) -> None:
    """Create a compressed EROFS image from a tar archive. The output does not depend on `jobs`."""
    run(
        [
            "mkfs.erofs",
            "--quiet",
            f"-T{epoch}",
            "--all-time",
            f"-U{derive.uuid(seed, 'erofs')}",
            f"-z{COMPRESSION}",
            f"-C{CLUSTER_SIZE}",
            "-Eztailpacking",
            f"--workers={max(1, jobs)}",
            "--tar=f",
            "--sort=path",
            os.fspath(image),
            os.fspath(tar),
        ]
    )


def _check_size(size: int, disk_layout: layout.Layout, *, has_budget: bool) -> None:
    capacity = min(
        part.bytes for part in disk_layout.partitions if part.content in ("root", "spare")
    )
    if size > capacity:
        raise ImageError(
            f"the root slot has {size} bytes, but its partition holds only {capacity}",
            "make the image smaller, since the partitions of installed machines cannot grow; before"
            " your first release, you can also raise slot_size_mib in brand.toml",
        )
    if has_budget and size > disk_layout.slot_budget:
        raise ImageError(
            f"the root slot has {size} bytes, more than its budget of {disk_layout.slot_budget}",
            "raise the budget in os/image/layout.toml, or find out what grew",
            command="./strake diff",
        )


if __name__ == "__main__":
    guest.main(build)
