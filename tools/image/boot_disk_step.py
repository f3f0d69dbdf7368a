"""Build step that goes from a root tree to a disk at once, for `./strake boot`.

Inputs: those of `slot_step`, `uki_step` and `disk_step`, except `slot` and `uki`. Outputs: those of
`disk_step`. Between three steps, Pants would hash and copy the slot several times.
"""

from __future__ import annotations

from dataclasses import replace

from tools.image import disk_step, flavor, slot_step, uki_step
from tools.sandbox import guest


def build(step: guest.Step) -> None:
    """Build the disk image and image.json."""
    step = flavor.with_plain_inputs(step)
    # The size budget is for releases. This image only has to fit its partition.
    step = replace(step, params={**step.params, "budget": False})
    for name, build_part in (("slot", slot_step.build), ("uki", uki_step.build)):
        out = step.build / f"{name}-outputs"
        out.mkdir()
        build_part(replace(step, out=out))
        step = replace(step, inputs={**step.inputs, name: out})
    disk_step.build(step)


if __name__ == "__main__":
    guest.main(build)
