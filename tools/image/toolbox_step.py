"""Build step that creates the toolbox, a container image with debugging tools.

Inputs: `packages.toml` (for the files to omit) and the Debian packages of the set `toolbox`.

Output: toolbox.tar, an OCI image layout that podman and Docker can load (see image-layout.md in
github.com/opencontainers/image-spec). It contains no brand or version, so it changes only when its
packages change.
"""

from __future__ import annotations

import gzip
import json
import shutil
from collections.abc import Mapping
from pathlib import Path

from services.lib.files import sha256
from services.lib.text import textfile
from tools.image import flavor
from tools.image.errors import TreeError
from tools.image.rootfs import apply, config, licences
from tools.image.tree import debs, merge, oci, tarball
from tools.image.tree.nodes import Blob, Node, directory, file, symlink
from tools.sandbox import guest

TOOLS = (
    "dig", "dmidecode", "ethtool", "file", "gdb", "htop", "jq", "lsof", "lspci", "nano", "nc",
    "rsync", "smartctl", "socat", "strace", "tcpdump", "traceroute", "wget",
)  # fmt: skip
"""Commands that the toolbox must contain, because /usr/lib/command-not-found suggests it."""
NAME = "localhost/toolbox:latest"
_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_USERS = b"""\
root:x:0:0:root:/root:/bin/bash
tcpdump:x:100:100:unprivileged user of tcpdump:/:/bin/false
"""
_EXTRA_FILES = (
    file("etc/passwd", _USERS, "os/image"),
    file("etc/group", b"root:x:0:\ntcpdump:x:100:\n", "os/image"),
    file("etc/nsswitch.conf", b"passwd: files\ngroup: files\nhosts: files dns\n", "os/image"),
    symlink("usr/bin/awk", "mawk", "os/image"),
    symlink("usr/bin/nc", "nc.openbsd", "os/image"),
    symlink("usr/bin/traceroute", "traceroute.db", "os/image"),
    directory("root", "os/image", 0o700),
    directory("tmp", "os/image", 0o1777),
    directory("media/root", "os/image"),
)


def build(step: guest.Step) -> None:
    """Build toolbox.tar."""
    rules = config.parse_package_rules(textfile.read(step.inputs["packages.toml"]), "packages.toml")
    versions = {package["name"]: package["version"] for package in step.packages}
    tree = merge.merge(debs.read_all(step.debs, versions, step.build / "debs", step.jobs), {})
    notices = licences.of_packages(tree, step.debs, step.inputs.get(licences.LOCKED))
    merge.drop(tree, [*rules.drop, "var/*"])
    # The toolbox has no program that prints an archive of notices, so they stay plain files.
    for each in notices:
        path = f"usr/share/doc/{each.name}/copyright"
        if each.text and path not in tree:
            apply.overlay(tree, [file(path, each.text.encode(), "licences")])
    apply.overlay(tree, _EXTRA_FILES)
    _check_tools(tree)
    guest.progress(f"compress {len(tree)} paths")
    layer = step.build / "layer.tar"
    tarball.write(tree, layer, step.epoch)
    write_oci_archive(layer, step.out / "toolbox.tar", flavor.architecture(step).oci)


def _check_tools(tree: Mapping[str, Node]) -> None:
    """Raise TreeError if a command in `TOOLS` is missing from the tree."""
    missing = [name for name in TOOLS if not {f"usr/bin/{name}", f"usr/sbin/{name}"} & tree.keys()]
    if missing:
        raise TreeError(f"the toolbox has no {', '.join(missing)}", "see os/packages/packages.toml")


def write_oci_archive(layer: Path, out: Path, architecture: str = "amd64") -> None:
    """Write a reproducible OCI image archive with a single layer."""
    compressed = layer.with_suffix(".gz")
    with (
        layer.open("rb") as plain,
        compressed.open("wb") as target,
        gzip.GzipFile("", "wb", 6, target, mtime=0) as zipped,
    ):
        shutil.copyfileobj(plain, zipped, 1 << 20)
    image_config = {
        "architecture": architecture,
        "os": "linux",
        "config": {"Env": [f"PATH={_PATH}"], "Cmd": ["/bin/bash"]},
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{sha256(layer)}"]},
    }
    settings = Blob.of(json.dumps(image_config).encode())
    stored = Blob.of_file(compressed)
    manifest = {
        "schemaVersion": 2,
        "mediaType": oci.MANIFEST,
        "config": oci.descriptor(oci.CONFIG, settings),
        "layers": [oci.descriptor(f"{oci.LAYER}+gzip", stored)],
    }
    oci.write_archive(oci.indexed(manifest, NAME, (settings, stored)), out)


if __name__ == "__main__":
    guest.main(build)
