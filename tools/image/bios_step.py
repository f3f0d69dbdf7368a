"""Build step that makes the boot loaders for machines with a BIOS, from GRUB's modules.

Input: `grub`, with the scripts that the loaders run.

Outputs: bios.img for a disk (see `bios`), and eltorito.img and hybrid.img for an ISO.
"""

from __future__ import annotations

import io
import shutil
import tarfile
from pathlib import Path

from services.lib.proc import run
from tools.image.boot import bios
from tools.sandbox import guest

_GRUB = Path("/usr/lib/grub/i386-pc")
_MODULES = (
    "biosdisk configfile echo fat linux loadenv loopback memdisk normal part_gpt reboot regexp"
    " serial sleep tar terminal test"
).split()
_CD_MODULES = ("iso9660", "search_fs_file")


def build(step: guest.Step) -> None:
    """Write the output files."""
    scripts = step.inputs["grub"]
    # The script finds the kernel and the initrd of a UKI through the map at these sectors.
    script = (scripts / "disk.cfg").read_text().replace("@map@", bios.MAP_SECTORS)
    core = _core(script, "i386-pc", step.build)
    (step.out / "bios.img").write_bytes(bios.loader_image((_GRUB / "boot.img").read_bytes(), core))
    cd = _core((scripts / "cd.cfg").read_text(), "i386-pc-eltorito", step.build, *_CD_MODULES)
    (step.out / "eltorito.img").write_bytes(cd)
    shutil.copyfile(_GRUB / "boot_hybrid.img", step.out / "hybrid.img")


def _core(script: str, image_format: str, scratch: Path, *modules: str) -> bytes:
    """Return a GRUB core image with `_MODULES`, these `modules`, and `script` as its grub.cfg."""
    memdisk = scratch / "memdisk.tar"
    core = scratch / "core.img"
    with tarfile.open(memdisk, "w", format=tarfile.USTAR_FORMAT) as archive:
        member = tarfile.TarInfo("grub.cfg")
        member.size = len(script.encode())
        archive.addfile(member, io.BytesIO(script.encode()))
    options = ("--format", image_format, "--memdisk", memdisk, "--prefix", "(memdisk)")
    run(["grub-mkimage", "--directory", _GRUB, *options, "--output", core, *_MODULES, *modules])
    return core.read_bytes()


if __name__ == "__main__":
    guest.main(build)
