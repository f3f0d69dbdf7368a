"""Writers of the formats that contain no disk image: PXE, ISO and the EC2 registration script.

When booted from memory, the root is verified with dm-verity as it is on a disk (see `initrd_step`).
The ISO's kernel and initrd are signed (see `live_step`). Those for PXE are protected only by the
download method, such as TUF, HTTPS or iPXE's imgverify.
"""

from __future__ import annotations

import shlex
import unicodedata
from pathlib import Path

from services.lib.disk import pe
from services.lib.files import sha256
from services.lib.proc import run
from services.lib.release import variants
from services.lib.secureboot import boot_files
from tools.formats.job import Job
from tools.image import flavor
from tools.image.boot import bios
from tools.image.disk import derive
from tools.image.disk_step import boot_programs

_LIVE_ARGUMENTS = (
    "strake.state=memory",
    "systemd.set_credential=agetty.autologin:core",
    "systemd.set_credential=login.noauth:yes",
)
"""Kernel arguments of the live ISO, which is used at the machine to install or repair it.

They keep STATE in memory, so that no disk is modified, and log in automatically on the console.
"""
_LIVE_UKI = "EFI/Linux/live.efi"
_LIVE_SLOT = f"{_LIVE_UKI}.extra.d/root.raw"
"""systemd-stub adds this file to the UKI's initrd, as /.extra/sysext/root.raw."""
_INSTALL_SETTINGS = "install.tar"
"""The empty file into which `./strake installer` writes. See `services.installer.settings`."""
_INSTALL_SETTINGS_BYTES = 1 << 20
_ROOT_ARGUMENTS = ("dm-mod.create=", "dm-mod.waitfor=", "root=", "rootfstype=", "init=")


def write_pxe(job: Job) -> None:
    """Write the kernel, the initrd that contains the root slot, and an iPXE script."""
    copy(job.image / "bzImage", job.target("vmlinuz"))
    copy(job.step.inputs["initrd"] / "root.cpio.zst", job.target("root.cpio.zst"))
    script = job.template(
        "boot.ipxe",
        str,
        kernel=job.published_name("vmlinuz"),
        initrd=job.published_name("root.cpio.zst"),
        cmdline=cmdline(str(job.metadata["cmdline"])),
    )
    job.target("boot.ipxe").write_text(script)


def copy(source: Path, target: Path) -> None:
    """Copy the content of a file, without its metadata."""
    target.write_bytes(source.read_bytes())


def cmdline(signed: str) -> str:
    """Return the UKI's kernel command line without the arguments that set up the root disk."""
    words = shlex.split(signed)
    return " ".join(word for word in words if not word.startswith(_ROOT_ARGUMENTS))


def live_cmdline(signed: str) -> str:
    """Return the kernel command line of the live ISO, given that of the release's UKI."""
    return " ".join((cmdline(signed), *_LIVE_ARGUMENTS))


def write_iso(job: Job) -> None:
    """Write an ISO 9660 image whose ESP holds the live UKI and the slot.

    On x86-64, the step has the input `bios` with GRUB's images, and the ISO then boots with a BIOS
    too.
    """
    root = job.step.build / "iso"
    root.mkdir()
    esp = root / "esp.img"
    live = job.step.inputs["live"] / "live.efi"
    esp_files = {
        **boot_programs(job.step, always_shim=True),
        "loader/loader.conf": job.step.inputs["templates"] / "loader.conf",
        _LIVE_UKI: live,
        _LIVE_SLOT: job.image / "root.slot",
    }
    grub = job.step.inputs.get("bios")
    # coreos-install needs the release's UKI, in addition to the root slot in memory.
    iso_files = {
        f"EFI/Linux/{job.brand.id}_{job.version}.efi": job.step.inputs["uki"] / "strake.efi",
        boot_files.CERTIFICATE: esp_files[boot_files.CERTIFICATE],
    }
    if grub:  # eltorito.img boots the ISO, and bios.img is the loader that coreos-install installs.
        iso_files |= {f"loader/{name}": grub / name for name in ("bios.img", "eltorito.img")}
    for path, source in iso_files.items():
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        copy(source, root / path)
    (root / _INSTALL_SETTINGS).write_bytes(bytes(_INSTALL_SETTINGS_BYTES))
    bios_options: list[str | Path] = []
    if grub:
        (root / "loader/bios.cfg").write_text(_grub_script(live, esp.name, job))
        bios_options = [
            "-b", "loader/eltorito.img", "-no-emul-boot", "-boot-load-size", "4",
            "-boot-info-table", "--grub2-boot-info", "--grub2-mbr", grub / "hybrid.img",
            "-eltorito-alt-boot",
        ]  # fmt: skip
    make_fat(esp_files, esp, f"{job.brand.id} {job.version}", job.step.epoch)
    env = {"SOURCE_DATE_EPOCH": str(job.step.epoch)}
    volume_id = f"{job.brand.id}_{job.version}".upper().replace(".", "_").replace("-", "_")[:32]
    run(
        [
            "xorriso",
            "-as", "mkisofs",
            "-quiet",
            # Normalize owners, modes and timestamps, so that the image is reproducible.
            "-r",
            "--set_all_file_dates", f"={job.step.epoch}",
            "-o", job.target(),
            "-V", volume_id,
            *bios_options,
            "-e", esp.name,
            "-no-emul-boot",
            # The El Torito size field is too small for the real size. Firmware reads a value
            # below 2 as "up to the end of the medium".
            "-boot-load-size", "1",
            # Expose the ESP as a partition too, so that the image boots from a USB stick.
            "-efi-boot-part", "--efi-boot-image",
            root,
        ],
        env=env,
    )  # fmt: skip


def _grub_script(live: Path, esp: str, job: Job) -> str:
    """Return the commands with which GRUB boots the kernel and the initrd inside the live UKI.

    A BIOS cannot run a UKI, so GRUB opens the file as a disk, and reads the two sections by their
    block ranges. `newc:` appends the root slot to the initrd, as the file root.slot.
    """
    with live.open("rb") as image:
        sections = pe.sections(image)
    kernel, initrd = (bios.block_list(sections[name]) for name in (".linux", ".initrd"))
    return (
        f"loopback esp /{esp}\nloopback uki (esp)/{_LIVE_UKI}\n"
        f"linux (uki){kernel} {live_cmdline(str(job.metadata['cmdline']))}\n"
        f"initrd (uki){initrd} newc:root.slot:(esp)/{_LIVE_SLOT}\n"
    )


def make_fat(files: dict[str, Path], target: Path, seed: str, epoch: int) -> None:
    """Create a FAT32 image that is just large enough for `files`."""
    env = {"SOURCE_DATE_EPOCH": str(epoch), "MTOOLSRC": "/dev/null"}
    size = sum(path.stat().st_size for path in files.values())
    # Add 2 % and 2 MiB for the file system's own data.
    size_kib = size * 102 // 100 // 1024 + 2048
    serial = derive.serial(seed, "esp")
    run(
        ["mkfs.vfat", "--invariant", "-F32", "-nBOOT", f"-i{serial}", "-C", target, str(size_kib)],
        env=env,
    )
    folders = {str(parent) for path in files for parent in Path(path).parents} - {"."}
    run(["mmd", "-i", target, *(f"::/{folder}" for folder in sorted(folders))], env=env)
    for path in sorted(files):
        run(["mcopy", "-i", target, files[path], f"::/{path}"], env=env)


def write_ec2(job: Job) -> None:
    """Write a shell script that registers the raw disk image as an AMI."""
    disk = job.image / "disk.raw.zst"
    # EC2's older instance types run on Xen, and EC2 refuses them for an AMI whose boot mode is
    # `uefi`. Only the metal flavor has Xen's drivers, so only it gets the mode that allows them.
    has_xen = flavor.variant(job.step) == variants.METAL
    script = job.template(
        "register-ec2.sh",
        shlex.quote,
        architecture=flavor.architecture(job.step).ec2,
        boot_mode="uefi-preferred" if has_xen else "uefi",
        compressed_sha256=sha256(disk),
        script=job.published_name(),
        flavored_version=job.flavored_version,
        description=f"{ascii_only(job.brand.name) or job.brand.id} {job.version}",
    )
    job.target().write_text(script)


_TRANSLITERATIONS = str.maketrans(
    dict(zip("ßẞøØłŁđĐðÐıæÆœŒþÞ", "ss SS o O l L d D d D i ae AE oe OE th Th".split(), strict=True))
)
"""ASCII replacements for letters that, unlike ü, have no Unicode decomposition."""


def ascii_only(text: str) -> str:
    """Transliterate `text` to ASCII, which EC2 requires for descriptions.

    Return an empty string if no letter or digit remains.
    """
    converted = (
        unicodedata.normalize("NFKD", text.translate(_TRANSLITERATIONS))
        .encode("ascii", "ignore")
        .decode()
    )
    return " ".join(converted.split()) if any(map(str.isalnum, converted)) else ""
