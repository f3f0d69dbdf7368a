"""Build step that creates a systemd system extension (sysext) from the /usr of packages.

Inputs:

    packages.toml   says which files of the packages are dropped
    layout.toml     has the seed from which UUIDs and the verity salt are derived, reproducibly
    brand, version  name the OS and the release that the extension fits
    base            the files of the OS image, to check that the extension hides none of them

Optional inputs:

    <name>          a directory with an `overlay` and a `tree.toml` for the extension
    extensions      for a brand's own extension, the directory that contains <name>
    notices.json    the copyright notices of statically linked code
    modules         a brand's kernel modules
    installed       the packages that a brand has added to the OS image, whose libraries the
                    extension may use

Parameters: `name`, and `architecture` if it is not x86-64.

Outputs: <name>.raw and <name>.json.

The output is a discoverable disk image with two partitions: an EROFS file system and its dm-verity
hash tree. Their UUIDs are the two halves of the root hash (UAPI.2, UAPI.3). The extension may use
any library of the OS image, so its SYSEXT_LEVEL ties it to the release that it was built with.
"""

from __future__ import annotations

import json
import shutil
from collections.abc import Callable, Container, Iterable, Mapping
from dataclasses import replace
from pathlib import Path

from services.lib.disk import gpt, partition_types, verity
from services.lib.files import sha256
from services.lib.release import architectures
from services.lib.release.architectures import Architecture
from services.lib.release.version import load_version
from services.lib.text import textfile
from tools.brand import load_brand
from tools.elf.policy import Policy
from tools.image import flavor, module_bundle
from tools.image.disk import derive, layout
from tools.image.disk_step import write_partition, write_table
from tools.image.errors import ImageError, TreeError
from tools.image.rootfs import (
    apply,
    config,
    installed,
    licences,
    ordering,
    overlays,
    stale_rules,
    tree_checks,
)
from tools.image.slot_step import make_erofs
from tools.image.tree import debs, merge, tarball
from tools.image.tree.nodes import Kind, Node, directory, file
from tools.sandbox import guest
from tools.selinux import archive

_ANY_FILE_NAME = ("user.extension-release.strict", b"0")
_ALIGN = layout.MIB // gpt.SECTOR

Customize = Callable[[dict[str, Node], guest.Step], None]


def build(step: guest.Step, customize: Customize | None = None) -> None:
    """Build the extension image and its metadata. `customize` may change the tree first.

    With the parameter `archive`, the extension's /usr is also written as NAME.tar. The release
    checks read that archive, because they cannot open the image.
    """
    step = flavor.with_plain_inputs(step)
    name = str(step.params["name"])
    seed = f"{layout.load(step.inputs['layout.toml']).seed} {name}"
    tree = compose(step, name, step.build / "debs", customize)
    tar = step.build / "usr.tar"
    tarball.write(labelled(subtree(tree, "usr")), tar, step.epoch)
    if step.params.get("archive"):
        shutil.copyfile(tar, step.out / f"{name}.tar")
    data = step.build / "usr.erofs"
    guest.progress(f"compress {len(tree)} paths of {name}")
    make_erofs(tar, data, seed, step.epoch, step.jobs)
    salt = derive.digest(seed, "verity salt")
    hash_info, hash_tree = verity.tree(data, salt, derive.uuid(seed, "verity"))
    image = step.out / f"{name}.raw"
    write_image(image, data, hash_tree, hash_info, seed, flavor.architecture(step))
    metadata = {
        "version": 1,
        "name": name,
        "root_hash": hash_info.root_hash,
        "bytes": image.stat().st_size,
        "sha256": sha256(image),
        "packages": {package["name"]: package["version"] for package in step.packages},
    }
    (step.out / f"{name}.json").write_text(json.dumps(metadata, indent=1, sort_keys=True) + "\n")


def compose(
    step: guest.Step, name: str, spool: Path, customize: Customize | None
) -> dict[str, Node]:
    """Return the extension's file tree, after checking it against the OS image.

    `spool` is a scratch directory for the contents of the packages' files.
    """
    rules = config.parse_package_rules(textfile.read(step.inputs["packages.toml"]), "packages.toml")
    versions = {package["name"]: package["version"] for package in step.packages}
    tree = merge.merge(debs.read_all(step.debs, versions, spool, step.jobs), {})
    base = step.inputs["base"]
    index = tarball.load_index(base / "base.json", base / "base.tar")
    image = {path: entry.node for path, entry in index.members.items()}
    image_notices = licences.in_tree(image)
    notices = licences.of_packages(tree, step.debs, step.inputs.get(licences.LOCKED), image_notices)
    merge.drop(tree, [*rules.drop, "etc/*", "var/*"])
    if notices:
        apply.overlay(tree, [licences.archive(f"extension-{name}", notices)])
    apply.overlay(tree, module_bundle.shipped(step.inputs, name))
    # The extension's own directory, with its overlay and tree.toml, if it has one.
    source = (
        step.inputs["extensions"] / name if "extensions" in step.inputs else step.inputs.get(name)
    )
    if source is not None:
        overlay = overlays.read(source, source / "overlay", flavor.architecture(step), "overlay")
        check_overlay(overlay, name)
        divert(tree, overlay, name)
        apply.overlay(tree, overlay)
        if (tree_toml := source / "tree.toml").exists():
            debian = config.codename(index.tree())
            architecture = flavor.architecture(step)
            text = textfile.read(tree_toml)
            changes = config.parse(text, f"{name}/tree.toml", debian, architecture)
            stale_rules.require_none(apply.apply_tree_config(tree, changes))
    if customize is not None:
        customize(tree, step)
    brand = load_brand(step.inputs["brand"])
    level = load_version(step.inputs["version"]).build
    apply.overlay(tree, [release_file(name, brand.id, level, flavor.architecture(step))])
    _check_hides_nothing(tree, image, versions, name)
    if "installed" in step.inputs:
        image |= installed.load(step.inputs["installed"]).nodes
    check_merged(tree, image, name)
    return tree


def _check_hides_nothing(
    tree: Mapping[str, Node], image: Mapping[str, Node], packages: Container[str], name: str
) -> None:
    """Raise ImageError if the extension hides a file of the OS image.

    There are two exceptions. A file of the extension's overlay may do so on purpose. And both files
    may come from the same package, because a brand may have added one of the extension's
    `packages` to its image.
    """
    duplicates = []
    for path, node in sorted(tree.items()):
        if node.kind is Kind.DIRECTORY or path not in image:
            continue
        from_same_package = node.origin in packages and node.origin == image[path].origin
        if node.origin != "overlay" and not from_same_package:
            duplicates.append(path)
    if duplicates:
        raise ImageError(
            f"{name}: /{duplicates[0]} ({tree[duplicates[0]].origin}) is already in the image",
            "remove the package from the extension's set",
        )


def check_overlay(overlay: Iterable[Node], name: str) -> None:
    """Raise ImageError if the overlay has a file that an extension cannot contain.

    An extension has only /usr, so a file elsewhere would be lost. /usr/local has the files of the
    machine's owner. And systemd rejects an extension that has /usr/lib/os-release.
    """
    for path in (node.path for node in overlay if node.kind is not Kind.DIRECTORY):
        if not path.startswith("usr/") or path.startswith(("usr/local/", "usr/lib/os-release")):
            raise ImageError(
                f"{name}: an extension cannot contain /{path}",
                "it can only add files below /usr, except /usr/local and os-release",
            )


def divert(tree: dict[str, Node], overlay: Iterable[Node], name: str) -> None:
    """Move each program in /usr/bin or /usr/sbin that the overlay replaces to /usr/libexec/<name>.

    The overlay's file can then be a wrapper of the package's program.
    """
    for node in overlay:
        folder, _, program = node.path.rpartition("/")
        if folder in ("usr/bin", "usr/sbin") and node.path in tree:
            apply.overlay(tree, [replace(tree[node.path], path=f"usr/libexec/{name}/{program}")])


def release_file(
    name: str, system: str, level: int, architecture: Architecture = architectures.DEFAULT
) -> Node:
    """Return the extension-release file, which names the OS and release that the extension fits.

    Its xattr allows the image to have any file name (UAPI.3, "Identification"). The published name
    contains the version, so systemd would otherwise ignore the image.
    """
    path = f"usr/lib/extension-release.d/extension-release.{name}"
    text = f"ID={system}\nSYSEXT_LEVEL={level}\nEXTENSION_RELOAD_MANAGER=1\n"
    text += f"ARCHITECTURE={architecture.systemd}\n"
    return replace(file(path, text.encode(), "os/image"), xattrs=(_ANY_FILE_NAME,))


def check_merged(tree: Mapping[str, Node], image: Mapping[str, Node], name: str) -> None:
    """Check that the extension works when it is merged over the OS image.

    Raises:
        TreeError: a library is missing, a symlink is dangling, a file is setuid, or units have an
            ordering cycle.
    """
    merged = {**image, **tree}
    elf_report = tree_checks.report(merged, Policy())
    # Keep only the problems of the extension's own files. The message about a dangling link begins
    # with the link's absolute path.
    lines = [
        violation.line()
        for violation in elf_report.violations
        if violation.path.lstrip("/") in tree
    ]
    for line in apply.dangling_links(merged, ()):
        link = line.partition(" ")[0].removeprefix("/")
        if link in tree:
            lines.append(line)
    lines += ordering.cycles(merged)
    if lines:
        raise TreeError(f"{name} has {len(lines)} problems:\n  " + "\n  ".join(lines))


def subtree(tree: Mapping[str, Node], top: str) -> dict[str, Node]:
    """Return the subtree under `top` as a tree of its own, with all nodes owned by root."""
    nodes = {"": directory("", "os/image")}
    for path, node in tree.items():
        if path.startswith(f"{top}/"):
            inner = path.removeprefix(f"{top}/")
            target = node.target
            if node.kind is Kind.HARDLINK:
                target = target.removeprefix(f"{top}/")
            nodes[inner] = replace(node, path=inner, target=target, uid=0, gid=0)
    return nodes


def labelled(tree: Mapping[str, Node]) -> dict[str, Node]:
    """Give all nodes the SELinux label of the image's /usr."""
    label = archive.xattr("usr_t")
    return {
        path: replace(node, xattrs=tuple(sorted((*node.xattrs, label))))
        for path, node in tree.items()
    }


def write_image(
    image: Path,
    data: Path,
    hash_tree: bytes,
    hash_info: verity.Verity,
    seed: str,
    architecture: Architecture = architectures.DEFAULT,
) -> None:
    """Write a GPT disk image with a data partition and a hash tree partition."""
    hashes = data.with_suffix(".verity")
    hashes.write_bytes(hash_tree)
    at = _ALIGN
    parts = []
    for kind, uuid, label, source in (
        (partition_types.USR[architecture], hash_info.partition_uuid, "usr", data),
        (partition_types.USR_VERITY[architecture], hash_info.tree_uuid, "usr-verity", hashes),
    ):
        sectors = -(-source.stat().st_size // layout.MIB) * _ALIGN  # rounded up to whole MiB
        parts.append(gpt.Partition(kind, uuid, at, at + sectors - 1, label, gpt.READ_ONLY))
        at += sectors
    table = gpt.Table(derive.uuid(seed, "disk"), at + _ALIGN, tuple(parts))
    write_table(table, image)
    for source, part in zip((data, hashes), table.partitions, strict=True):
        write_partition(source, image, part)


if __name__ == "__main__":
    guest.main(build)
