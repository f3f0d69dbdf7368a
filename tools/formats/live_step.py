"""Build step that creates live.efi, the signed UKI with which the ISO boots.

Inputs: `uki`, `tree` and `slot` (the outputs of those steps), `templates`, `brand` and `version`.

Outputs: live.efi, and uki.json with the data that still needs a signature.

It has the release's kernel, and an initrd with the root hash. The root slot itself is a file beside
it, which systemd-stub adds to the initrd and dm-verity verifies. So the firmware neither hashes nor
copies the slot as a part of the program. live.efi has no TPM policy, and cannot unlock a STATE.
"""

from __future__ import annotations

import json

from services.lib.disk import pe
from tools.brand import load_for_image
from tools.brand.image_files import loader_release
from tools.formats import diskless, initrd_step
from tools.image import flavor, uki_step
from tools.image.boot import loaders
from tools.sandbox import guest


def build(step: guest.Step) -> None:
    """Build and sign live.efi."""
    step = flavor.with_plain_inputs(step)
    brand, version = load_for_image(step.inputs["brand"], step.inputs["version"])
    facts = json.loads((step.inputs["uki"] / "uki.json").read_text())
    with (step.inputs["uki"] / "strake.efi").open("rb") as uki:
        sections = {name: each.read(uki) for name, each in pe.sections(uki).items()}
    kernel = step.build / "kernel"
    unsigned = step.build / "plain.efi"
    kernel.write_bytes(sections[".linux"])
    # `ukify` uses the file `initrd` beside the kernel. It begins with the release's initrd, if any.
    kernel.with_name("initrd").write_bytes(sections.get(".initrd", b"") + initrd_step.pack(step))
    stub = step.build / "stub.efi"
    stub.write_bytes(loaders.stub(step.debs, flavor.architecture(step)))
    line = diskless.live_cmdline(facts["cmdline"])
    uki_step.ukify(stub, kernel, line, loader_release(brand, version), facts["kernel"], unsigned)
    signing = loaders.Signing.of(brand)
    (step.out / "live.efi").write_bytes(signing.program("live.efi", unsigned.read_bytes()))
    (step.out / "uki.json").write_text(json.dumps({"version": 1, "unsigned": signing.missing}))


if __name__ == "__main__":
    guest.main(build)
