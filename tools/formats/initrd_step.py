"""Build step that creates an initrd for booting the root slot from memory.

Inputs: `tree` (root.tar), `slot` (root.slot, slot.json), `templates` (init). With the
parameter `flavor`, the input `kernel` has an initrd with drivers, and the output begins with that.

Output: root.cpio.zst, which contains the root slot, a few programs from the image, and `init`.
`init` opens the slot with dm-verity and its root hash, as the kernel does when it boots from disk.
"""

from __future__ import annotations

import json
import stat
import tarfile

from services.lib.proc import run
from tools.elf.tree import from_tar
from tools.formats.table import TemplateValues
from tools.image import flavor
from tools.image.boot import initrd
from tools.image.boot.cpio import Member, encode
from tools.sandbox import guest

PROGRAMS = ("sh", "mount", "umount", "sleep", "switch_root", "veritysetup")
"""The programs that `init` runs."""

_LEVEL = 3


def build(step: guest.Step) -> None:
    """Build root.cpio.zst."""
    step = flavor.with_plain_inputs(step)
    slot = (step.inputs["slot"] / "root.slot").read_bytes()
    with (step.out / "root.cpio.zst").open("wb") as out:
        if "kernel" in step.inputs:
            out.write((step.inputs["kernel"] / "initrd").read_bytes())
        out.write(pack(step, Member("root.slot", stat.S_IFREG | 0o400, slot)))


def pack(step: guest.Step, *others: Member) -> bytes:
    """Return a compressed archive of `init`, the programs that it runs, and other members."""
    metadata = json.loads((step.inputs["slot"] / "slot.json").read_text())
    values = {"root_hash": metadata["root_hash"], "hash_offset": str(metadata["erofs_bytes"])}
    init = TemplateValues(values).render((step.inputs["templates"] / "init").read_text(), "init")
    with tarfile.open(step.inputs["tree"] / "root.tar") as archive:
        programs = initrd.members(from_tar(archive), PROGRAMS)
    guest.progress(f"add {len(programs)} paths of programs and libraries to the initrd")
    members = [
        *programs,
        *initrd.skeleton(),
        Member("init", stat.S_IFREG | 0o755, init.encode()),
        *others,
    ]
    plain = step.build / "root.cpio"
    with plain.open("wb") as out:
        out.writelines(encode(members))
    run(["zstd", "-q", f"-{_LEVEL}", "-T1", plain])
    return (step.build / "root.cpio.zst").read_bytes()


if __name__ == "__main__":
    guest.main(build)
