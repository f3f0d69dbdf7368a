"""Build step that writes a root tree as one archive, for labs, SBOMs and container builds.

Inputs: `base` and `tree-layer` (the outputs of base_step and tree_step).

Outputs: root.tar, and copies of tree.json and of elf.json, if the layer has that.
"""

from __future__ import annotations

import shutil

from tools.image import flavor
from tools.image.tree import stack, tarball, timestamp
from tools.sandbox import guest


def build(step: guest.Step) -> None:
    """Build root.tar."""
    step = flavor.with_plain_inputs(step)
    (layer,) = (path for name, path in step.inputs.items() if name.endswith("-layer"))
    tree = stack.load(stack.load_base(step.inputs["base"]), layer)
    tarball.write(tree, step.out / "root.tar", timestamp.of(tree))
    for name in ("tree.json", "elf.json"):
        if (layer / name).exists():
            shutil.copyfile(layer / name, step.out / name)


if __name__ == "__main__":
    guest.main(build)
