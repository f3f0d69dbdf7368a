"""Build step that creates base.tar, the part of the root tree that depends only on packages.

Inputs: `packages.toml` (for the files to omit) and the image's Debian packages. The optional input
`notices.json` has the notices of statically linked code.

Outputs: base.tar and its index base.json (see `tarball`).

This step does the slow work whose inputs rarely change: decompressing packages and compiling
bytecode. Maintainer scripts are not run.
"""

from __future__ import annotations

from collections.abc import Callable

from services.lib.text import textfile
from tools.image.rootfs import bytecode, config, licences
from tools.image.tree import debs, merge, tarball
from tools.image.tree.nodes import Node, add_node, directory
from tools.sandbox import guest

PYTHON_ROOTS = ("usr/lib/python3", "usr/lib/python3.13")


def build(
    step: guest.Step, customize: Callable[[dict[str, Node], guest.Step], None] | None = None
) -> None:
    """Build base.tar and base.json. `customize` may change the merged packages."""
    rules = config.parse_package_rules(textfile.read(step.inputs["packages.toml"]), "packages.toml")
    versions = {package["name"]: package["version"] for package in step.packages}
    guest.progress(f"read {len(step.debs)} packages")
    packages = debs.read_all(step.debs, versions, step.build / "debs", step.jobs)
    tree = merge.merge(packages, rules.conflicts)
    tree.setdefault("", directory("", "base-files"))
    locked = step.inputs.get(licences.LOCKED)
    notices = [*licences.of_packages(tree, step.debs, locked), *licences.of_boot_code(locked)]
    merge.drop(tree, rules.drop)
    add_node(tree, licences.archive("packages", notices))
    if customize is not None:
        customize(tree, step)
    if (python := versions.get("python3.13-minimal")) is not None:
        guest.progress("compile Python bytecode")
        bytecode.check_interpreter(python)
        for node in list(bytecode.nodes(tree, PYTHON_ROOTS)):
            add_node(tree, node)
    guest.progress(f"write {len(tree)} paths")
    archive = tarball.write(tree, step.out / "base.tar", step.epoch)
    (step.out / "base.json").write_text(tarball.dump_index(archive))


if __name__ == "__main__":
    guest.main(build)
