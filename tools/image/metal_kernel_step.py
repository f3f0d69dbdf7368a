"""Build step that takes Debian's kernel from the metal flavor's base, and makes its initrd.

Inputs: `base` (the outputs of metal_base_step), `modules.toml`, and `initrd` (its scripts).

Outputs: bzImage, config, initrd and kernel.json. On arm64, bzImage is the uncompressed `Image`.

The initrd has up to two cpio archives, which the kernel unpacks in turn. On x86-64, the first has
the CPU microcode, and must not be compressed. The second is compressed with LZ4, because delta
updates can decompress that format. A delta between two UKIs then has only what changed in the
initrd's files, and not the whole compressed archive.
"""

from __future__ import annotations

import json
import stat
import tarfile
from collections.abc import Iterable, Iterator, Mapping
from pathlib import PurePosixPath

from tools.elf.tree import from_tar
from tools.image import flavor
from tools.image.boot import initrd, lz4_legacy
from tools.image.boot.cpio import Member, directory, encode
from tools.image.errors import ImageError
from tools.image.metal_base_step import index_files, kernel_release, module_rules
from tools.image.rootfs import modules
from tools.image.rootfs.modules import FIRMWARE, MODULES
from tools.image.tree import tarball
from tools.image.tree.nodes import Kind, Node, content
from tools.sandbox import guest

PROGRAMS = (
    *("dmsetup", "findfs", "mknod", "modprobe", "mount"),
    *("rm", "sh", "sleep", "switch_root", "umount"),
)
"""The programs that the initrd's scripts run."""

_MICROCODE = {"AuthenticAMD": "amd-ucode", "GenuineIntel": "intel-ucode"}
_FILE = stat.S_IFREG | 0o644


def build(step: guest.Step) -> None:
    """Write the output files."""
    step = flavor.with_plain_inputs(step)
    base = step.inputs["base"]
    tree = tarball.load_index(base / "base.json", base / "base.tar").tree()
    release = kernel_release(tree)
    config = content(tree, f"boot/config-{release}")
    if b"CONFIG_RD_LZ4=y" not in config.splitlines():
        raise ImageError(f"Linux {release} cannot unpack the initrd: it lacks CONFIG_RD_LZ4")
    (step.out / "bzImage").write_bytes(content(tree, f"boot/vmlinuz-{release}"))
    (step.out / "config").write_bytes(config)
    (step.out / "kernel.json").write_text(json.dumps({"version": release, "prebuilt": True}) + "\n")
    with tarfile.open(base / "base.tar") as archive:
        programs = initrd.members(from_tar(archive), PROGRAMS)
    scripts = [
        Member(path.name, stat.S_IFREG | 0o755, path.read_bytes())
        for path in sorted(step.inputs["initrd"].iterdir())
    ]
    members = [*initrd.skeleton(), *programs, *scripts, *_drivers(tree, release, step)]
    guest.progress(f"compress the {len(members)} paths of the initrd")
    with (step.out / "initrd").open("wb") as out:
        if flavor.variant(step).is_x86:
            out.writelines(encode(with_parents(microcode(tree))))
        plain = b"".join(encode(with_parents(members)))
        out.write(lz4_legacy.compress(plain, step.jobs))


def microcode(tree: Mapping[str, Node]) -> Iterator[Member]:
    """Yield the files in which the kernel looks for microcode before it starts other CPUs."""
    for vendor, folder in _MICROCODE.items():
        paths = sorted(
            path
            for path, node in tree.items()
            if path.startswith(f"{FIRMWARE}/{folder}/") and node.kind is Kind.FILE
        )
        data = b"".join(content(tree, path) for path in paths)
        yield Member(f"kernel/x86/microcode/{vendor}.bin", _FILE, data)


def with_parents(members: Iterable[Member]) -> list[Member]:
    """Add the directories that the members need. The kernel does not create them."""
    found = {member.path: member for member in members}
    parents = {str(parent) for path in found for parent in PurePosixPath(path).parents} - {"."}
    return [*found.values(), *map(directory, sorted(parents - found.keys()))]


def _drivers(tree: Mapping[str, Node], release: str, step: guest.Step) -> Iterator[Member]:
    """Yield the initrd's kernel modules, their firmware, and the indices that modprobe reads.

    The modules are those that `modules.toml` selects for the initrd, with their dependencies. They
    are also written to a scratch directory, in which depmod makes the indices.
    """
    rules = module_rules(step, tree)
    prefix = f"{MODULES}/{release}/kernel/"
    root = step.build / "modules"
    available = [path.removeprefix(prefix) for path in tree if path.endswith(".ko")]
    kept = modules.with_dependencies(
        modules.matching(available, rules.initrd),
        available,
        lambda path: modules.read_needs(content(tree, prefix + path)),
    )
    for path in (prefix + module for module in kept):
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).write_bytes(content(tree, path))
        yield Member(path, _FILE, content(tree, path))
    for path, real in modules.firmware_files(tree, kept.values()).items():
        yield Member(path, _FILE, content(tree, real))
    for path, data in index_files(root, release, tree):
        if path.endswith((".bin", ".softdep")):
            yield Member(path, _FILE, data)


if __name__ == "__main__":
    guest.main(build)
