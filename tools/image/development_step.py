"""Build step that creates the slot and the UKI of a development image, for `./strake push`.

Inputs: those of `slot_step` and `uki_step`, except `slot`. Outputs: those of both.

A development image differs from a release's image in two ways. First, an argument on its kernel
command line marks it as a development image. Second, its dm-verity salt depends on what goes into
the UKI. A machine tells its two slots apart by their root hashes. With a fixed salt, two images
that differ only in the kernel or in an argument would have the same root hash.

The slot is compressed like that of a release. Plain lz4 would be faster, but the slot would then
share no blocks with a release's slot. The first push and the return to the channel would each
transfer the whole slot.
"""

from __future__ import annotations

import hashlib
import json
from dataclasses import replace
from pathlib import Path

from services.lib.files import sha256
from services.lib.release import development
from tools.image import flavor, slot_step, uki_step
from tools.sandbox import guest

_CODE = Path(__file__).parent
"""The image builder's own code, which affects the UKI as its inputs do."""


def build(step: guest.Step) -> None:
    """Build root.slot and strake.efi, with their metadata."""
    step = flavor.with_plain_inputs(step)
    # The size budget is for releases. A development image only has to fit its partition.
    step = replace(step, params={**step.params, "budget": False})
    slot_step.build(step, salt=salt_of(step))
    uki_step.build(replace(step, inputs={**step.inputs, "slot": step.out}), (development.ARGUMENT,))


def salt_of(step: guest.Step) -> bytes:
    """Return a digest of all that the UKI is made from, apart from the root tree."""
    digest = hashlib.sha256(json.dumps(step.packages, sort_keys=True).encode())
    inputs = (path for name, path in step.inputs.items() if name not in ("base", "tree-layer"))
    for top in (*sorted(inputs), _CODE):
        for path in (top, *sorted(top.rglob("*"))):
            if path.is_file():
                digest.update(sha256(path).encode())
    return digest.digest()


if __name__ == "__main__":
    guest.main(build)
