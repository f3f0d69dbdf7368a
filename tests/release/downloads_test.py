"""The downloads of a release that no other test builds are complete."""

import gzip
import json
import re
import tarfile

import pytest

from services.lib.release import development
from tests.plugins.outputs import built


@pytest.mark.parametrize(
    ("target", "package"),
    [("release/sbom:papers", "podman"), ("os/image:metal-papers", "mdadm")],
)
def test_both_sboms_list_the_kernel_and_the_packages_of_the_flavor(target, package):
    directory = built(target, "sbom.spdx.json")
    for file, key in (("sbom.spdx.json", "packages"), ("sbom.cdx.json", "components")):
        names = {each["name"] for each in json.loads((directory / file).read_bytes())[key]}
        assert {"linux", "systemd", "systemd-boot-efi", "grub-pc-bin", package} <= names


@pytest.mark.parametrize(
    ("part", "package"),
    [("docker", "runc"), ("kubernetes", "runc"), ("cockpit", "cockpit-ws"), ("toolbox", "gdb")],
)
def test_each_further_download_has_its_sboms(part, package):
    directory = built("release/sbom:parts-sbom", f"{part}.spdx.json")
    for suffix, key in (("spdx", "packages"), ("cdx", "components")):
        listed = json.loads((directory / f"{part}.{suffix}.json").read_bytes())[key]
        assert {"debian", package} <= {each["name"] for each in listed}


def test_the_console_extension_has_cockpit():
    with tarfile.open(built("os/image:cockpit-sysext", "cockpit.raw") / "cockpit.tar") as archive:
        assert any(name.endswith("bin/cockpit-bridge") for name in archive.getnames())


def test_the_console_has_the_text_fonts_that_its_style_sheets_name():
    with tarfile.open(built("os/image:cockpit-sysext", "cockpit.raw") / "cockpit.tar") as archive:
        names = archive.getnames()
        sheets = [archive.extractfile(name).read() for name in names if name.endswith(".css.gz")]
    text = b"".join(map(gzip.decompress, sheets)).decode()
    fonts = set(re.findall(r"url\(([^)]*/RedHat[^)]*)\)", text))
    served = {"../../" + name.partition("share/cockpit/")[2] for name in names}
    assert fonts
    assert fonts - served == set()


def test_the_toolbox_has_a_debugger():
    with tarfile.open(built("os/image:toolbox", "toolbox.tar") / "toolbox.tar") as archive:
        largest = max(archive, key=lambda member: member.size)
        with tarfile.open(fileobj=archive.extractfile(largest)) as layer:
            assert any(name.endswith("usr/bin/strace") for name in layer.getnames())


@pytest.mark.parametrize(
    ("format_", "file", "offset", "expected"),
    [
        ("iso", "system.iso", 0x8001, b"CD001"),
        ("pxe", "vmlinuz", 0x202, b"HdrS"),
        ("pxe", "boot.ipxe", 0, b"#!ipxe"),
        ("ec2", "register.sh", 0, b"#!/"),
        ("qcow2", "disk.qcow2", 0, b"QFI\xfb"),
        ("vmdk", "disk.vmdk", 0, b"KDMV"),
        ("ova", "machine.ova", 257, b"ustar"),
        ("azure", "disk.vhd.zst", 0, b"\x28\xb5\x2f\xfd"),
        ("gce", "disk.tar.gz", 0, b"\x1f\x8b"),
        ("gz", "disk.raw.gz", 0, b"\x1f\x8b"),
    ],
)
def test_the_metal_flavor_has_its_formats(format_, file, offset, expected):
    with (built(f"os/image:metal-{format_}", file) / file).open("rb") as content:
        content.seek(offset)
        assert content.read(len(expected)) == expected


@pytest.mark.parametrize("target", ["os/image:development", "os/image:metal-development"])
def test_a_development_image_is_marked(target):
    uki = json.loads((built(target, "uki.json") / "uki.json").read_bytes())
    assert development.is_image(uki["cmdline"])
