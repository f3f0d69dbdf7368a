"""Tests of the files that are generated from templates, and of kernel command lines."""

from __future__ import annotations

import base64
import json
import re
import shutil
import ssl
import xml.etree.ElementTree as ET
import zlib
from pathlib import Path
from typing import Any

import pytest

from services.lib.proc import run
from services.lib.release.version import Version, load_version
from services.lib.secureboot import signature_lists, testkit
from services.lib.text import toml
from tools.brand import load_brand
from tools.formats import diskless, ovf, step, table
from tools.formats.errors import FormatError
from tools.formats.job import Job, load_image_metadata
from tools.sandbox.guest import Step

ROOT = Path(__file__).resolve().parents[2]
FORMATS = ROOT / "os/image/formats"
CMDLINE = (
    'console=ttyS0 dm-mod.waitfor=PARTUUID=x dm-mod.create="root,,,ro,0 1 verity 1 a b" '
    "root=/dev/dm-0 rootfstype=erofs ro init=/usr/lib/strake/preinit panic=1 quiet"
)


NAME = r"""L'Atelier & <Linux> "x" $HOME \ `id` ü 😀 @id@"""


def make_step(tmp_path: Path, **params: Any) -> Step:
    image = tmp_path / "image"
    image.mkdir()
    (image / "image.json").write_text(json.dumps({"version": 1, "cmdline": CMDLINE}))
    (image / "disk.raw.zst").write_bytes(b"disk")
    (image / "bzImage").write_bytes(b"kernel")
    for name in ("out", "build", "initrd"):
        (tmp_path / name).mkdir()
    (tmp_path / "initrd/root.cpio.zst").write_bytes(b"initrd")
    brand = tmp_path / "brand"
    shutil.copytree(ROOT / "os/brands/strake", brand)
    text = (brand / "brand.toml").read_text()
    text = text.replace('name = "Strake"', f"name = {toml.quote(NAME)}", 1)
    (brand / "brand.toml").write_text(text.replace('vendor = "The', 'vendor = "A & <B>: The', 1))
    inputs = {
        "image": image,
        "initrd": tmp_path / "initrd",
        "formats.toml": FORMATS / "formats.toml",
        "templates": FORMATS / "templates",
        "brand": brand,
        "version": ROOT / "release/version.toml",
    }
    return Step("t", params, inputs, {}, (), tmp_path / "out", tmp_path / "build", 1, 1)


def make_job(tmp_path: Path, name: str) -> Job:
    build = make_step(tmp_path)
    row = table.find(table.load(FORMATS / "formats.toml"), name)
    image = build.inputs["image"]
    brand = load_brand(build.inputs["brand"])
    return Job(build, row, brand, Version(324, 0, 1), image, load_image_metadata(image))


def test_diskless_cmdline_drops_only_root_arguments() -> None:
    assert diskless.cmdline(CMDLINE) == "console=ttyS0 ro panic=1 quiet"


def test_ovf_escapes_brand_names(tmp_path: Path) -> None:
    job = make_job(tmp_path, "ova")
    raw = tmp_path / "disk.raw"
    raw.write_bytes(b"x" * 4096)
    package = ovf.write(job, tmp_path / "build", "strake-324.0.1", raw)
    root = ET.parse(package.ovf).getroot()
    namespace = "{http://schemas.dmtf.org/ovf/envelope/1}"
    assert root.findtext(f".//{namespace}Vendor") == "A & <B>: The Strake project"
    assert root.findtext(f".//{namespace}Product") == NAME
    (disk,) = root.iter(f"{namespace}Disk")
    assert disk.attrib[f"{namespace}capacity"] == str(16 << 30)
    assert disk.attrib[f"{namespace}populatedSize"] == "65536"
    (hardware,) = root.iter(f"{namespace}VirtualHardwareSection")
    assert hardware.attrib[f"{namespace}transport"] == "com.vmware.guestInfo"
    lines = package.manifest.read_text().splitlines()
    assert [line.partition("(")[2].partition(")")[0] for line in lines] == [
        "strake-324.0.1.ovf",
        "strake-324.0.1-disk.vmdk",
    ]


def test_ovf_attachment_matches_the_disk_uuid(tmp_path: Path) -> None:
    """VirtualBox matches an attached image to a disk by the disk's `vbox:uuid`."""
    job = make_job(tmp_path, "ova")
    raw = tmp_path / "disk.raw"
    raw.write_bytes(b"x" * 4096)
    root = ET.parse(ovf.write(job, tmp_path / "build", "strake-324.0.1", raw).ovf).getroot()
    (disk,) = root.iter("{http://schemas.dmtf.org/ovf/envelope/1}Disk")
    (attached,) = root.iter("{http://schemas.dmtf.org/ovf/envelope/1}Image")
    known = disk.attrib["{http://www.virtualbox.org/ovf/machine}uuid"]
    assert attached.attrib["uuid"] == f"{{{known}}}"


def test_ipxe_script_uses_published_names(tmp_path: Path) -> None:
    build = make_step(tmp_path, format="pxe")
    step.build(build)
    text = (build.out / "boot.ipxe").read_text()
    version = load_version(ROOT / "release/version.toml")
    assert f"kernel strake_{version}-pxe-vmlinuz initrd=strake_{version}-pxe-root.cpio.zst" in text
    assert "console=ttyS0 ro panic=1 quiet\n" in text
    assert (build.out / "vmlinuz").read_bytes() == b"kernel"


def test_ec2_script_is_valid_shell(tmp_path: Path) -> None:
    build = make_step(tmp_path, format="ec2")
    step.build(build)
    version = load_version(ROOT / "release/version.toml")
    script = build.out / "register.sh"
    run(["sh", "-n", script])
    usage = run(["sh", script], check=False)
    assert usage.returncode == 2
    assert "usage: sh" in usage.stderr.decode()
    (line,) = (row for row in script.read_text().splitlines() if row.startswith("description="))
    shown = run(["sh", "-c", f'{line}; printf %s "$description"']).stdout.decode()
    assert shown == f"""L'Atelier & <Linux> "x" $HOME \\ `id` u @id@ {version}"""
    left = re.findall(r"@\w+@", script.read_text().replace(line, ""))
    assert left == []


@pytest.mark.parametrize(
    ("params", "mode"), [({}, "uefi"), ({"flavor": "metal"}, "uefi-preferred")]
)
def test_only_the_metal_ami_allows_a_bios(tmp_path: Path, params: Any, mode: str) -> None:
    build = make_step(tmp_path, format="ec2", **params)
    step.build(build)
    assert f"\nboot_mode={mode}\n" in (build.out / "register.sh").read_text()


def test_iso_boots_the_live_uki_and_has_the_files_for_installation(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    job, inside, files = make_job(tmp_path, "iso"), {}, testkit.boot_files()
    built = tmp_path / "built"
    built.mkdir()
    for name in ("bios.img", "eltorito.img"):
        (built / name).write_text(name)
    (built / "strake.efi").write_bytes(testkit.uki(files))
    (built / "live.efi").write_bytes(testkit.program({".linux": bytes(600), ".initrd": b"initrd"}))
    for name in ("uki", "bios", "live"):
        monkeypatch.setitem(job.step.inputs, name, built)
    monkeypatch.setattr(diskless, "run", lambda *_, **_more: None)
    monkeypatch.setattr(diskless, "make_fat", lambda files, *_: inside.update(files))
    diskless.write_iso(job)
    iso = tmp_path / "build/iso"
    assert (iso / "EFI/Linux/strake_324.0.1.efi").read_bytes() == testkit.uki(files)
    assert inside["EFI/BOOT/BOOTX64.EFI"].read_bytes() == files.shim
    assert inside["EFI/BOOT/grubx64.efi"].read_bytes() == files.loader
    assert inside["secure-boot.cer"].read_bytes() == files.certificate
    slot = "EFI/Linux/live.efi.extra.d/root.raw"
    assert inside[slot] == job.image / "root.slot"
    script = (iso / "loader/bios.cfg").read_text()
    assert " strake.state=memory " in script
    assert f" newc:root.slot:(esp)/{slot}\n" in script


def test_every_form_of_the_certificate_has_the_certificate(tmp_path: Path) -> None:
    build, files = make_step(tmp_path, format="certificate"), testkit.boot_files()
    (build.inputs["image"] / "strake.efi").write_bytes(testkit.uki(files))
    step.build(build)
    forms = {path.name: path.read_bytes() for path in build.out.iterdir()}
    azure = json.loads(forms["azure.json"])["uefiSettings"]["additionalSignatures"]["db"]
    store = base64.b64decode(forms["ec2.txt"])
    variables = zlib.decompress(store[22:-4], wbits=-15)
    assert store.startswith(b"AMZNUEFI")
    assert variables.count(forms["certificate.esl"]) == 3
    assert {
        forms["certificate.cer"],
        ssl.PEM_cert_to_DER_cert(forms["certificate.pem"].decode()),
        signature_lists.parse(forms["certificate.esl"]).certificates[0],
        signature_lists.parse_signed(forms["db.auth"]).certificates[0],
        base64.b64decode(azure[0]["value"][0]),
    } == {files.certificate}


def test_initrd_init_is_valid_shell(tmp_path: Path) -> None:
    values = {"root_hash": "ab" * 32, "hash_offset": "4096"}
    text = (FORMATS / "templates/init").read_text()
    (tmp_path / "init").write_text(table.TemplateValues(values).render(text, "init"))
    run(["sh", "-n", tmp_path / "init"])


def test_an_unknown_format(tmp_path: Path) -> None:
    with pytest.raises(FormatError, match="no format floppy"):
        step.build(make_step(tmp_path, format="floppy"))


def test_rejects_unsupported_image_metadata(tmp_path: Path) -> None:
    (tmp_path / "image.json").write_text('{"version": 2}')
    with pytest.raises(FormatError, match="unsupported format version"):
        load_image_metadata(tmp_path)


def test_uuids_are_stable_and_depend_on_purpose(tmp_path: Path) -> None:
    job = make_job(tmp_path, "ova")
    assert job.uuid("disk") == job.uuid("disk") != job.uuid("machine")
