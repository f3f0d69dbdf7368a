"""Build step that selects the files of a brand's overlay which its packages read.

Debs: the set `brand`. Inputs: `brand` (the brand's directory), `install` (os/packages/install) and
`package-files` (the brand's own .deb files). The parameter `architecture` is set only for arm64,
and then adds that architecture's overlay. `script_inputs` describes the outputs.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from pathlib import Path

from services.lib.release import architectures
from tools.brand import load_brand
from tools.debian import fetch, local_files, lock
from tools.debian.lock import LockedPackage
from tools.image.rootfs import overlays
from tools.image.tree.nodes import Node
from tools.install import rules, script_inputs, step
from tools.sandbox.step import StepSpec


def select(
    overlay: Sequence[Node], packages: Sequence[LockedPackage], install: Path, store: Path
) -> script_inputs.ScriptInputs:
    """Return the script inputs. The store must have the brand's own .deb files."""
    debs = fetch.ensure(packages, store)
    return script_inputs.select(overlay, debs, rules.load(install).reads)


def build(spec: StepSpec, store: Path, _log: Callable[[str], None]) -> None:
    """Write the outputs. Raises StrakeError."""
    brand = load_brand(spec.inputs["brand"])
    architecture = architectures.ARM64 if spec.params.get("architecture") else architectures.DEFAULT
    overlay = overlays.read(brand.directory, brand.overlay, architecture, "brand")
    packages = lock.load_packages(spec.debs[0])
    local_files.add_to_store(packages, spec.inputs[local_files.INPUT], store)
    script_inputs.write(select(overlay, packages, spec.inputs["install"], store), spec.out)


if __name__ == "__main__":
    sys.exit(step.main(build))
