"""The downloads of a release for arm64 are complete, and have no programs for x86-64."""

import json
import tarfile

import pytest

from services.lib.disk import gpt, partition_types
from services.lib.release import development
from services.lib.release.architectures import ARM64
from tests.plugins.outputs import built

ELF_FOR_X86_64 = (b"\x7fELF", b"\x3e\0")


def output(target, name):
    return built(f"os/image:arm64{target}", name) / name


def test_the_root_file_system_has_no_code_for_x86_64():
    with tarfile.open(output("-tree", "root.tar")) as archive:
        heads = {m.name: archive.extractfile(m).read(20) for m in archive if m.isreg()}
    assert [name for name, head in heads.items() if (head[:4], head[18:]) == ELF_FOR_X86_64] == []
    for end in ("native/modules-3.13.so", "_upb/_message.abi3.so"):
        assert any(name.endswith(end) for name in heads)


def test_the_sbom_lists_the_packages_for_arm64():
    listed = json.loads(output("-sbom", "sbom.cdx.json").read_bytes())["components"]
    names = {each["name"] for each in listed}
    assert {"linux", "linux-image-arm64", "systemd-boot-efi", "podman", "mdadm"} <= names
    assert not [each["name"] for each in listed if "arch=amd64" in each.get("purl", "")]


@pytest.mark.parametrize("name", ["docker", "kubernetes", "cockpit"])
def test_systemd_takes_each_extension_for_arm64(name):
    image = output(f"-{name}", f"{name}.raw")
    with image.open("rb") as file:
        table = gpt.decode(file.read(1 << 20), image.stat().st_size // gpt.SECTOR)
    types = [each.type for each in table.partitions]
    assert types == [partition_types.USR[ARM64], partition_types.USR_VERITY[ARM64]]
    assert "arch=arm64" in output("-parts-sbom", f"{name}.cdx.json").read_text()


def test_the_toolbox_names_its_architecture():
    with tarfile.open(output("-toolbox", "toolbox.tar")) as archive:
        small = [archive.extractfile(m).read() for m in archive if m.isreg() and m.size < 4096]
    assert any(json.loads(each).get("architecture") == "arm64" for each in small)


@pytest.mark.parametrize(
    ("format_", "file", "expected"),
    [
        ("iso", "system.iso", b"CD001"),
        ("qcow2", "disk.qcow2", b"QFI\xfb"),
        ("ec2", "register.sh", b"--architecture arm64 --virtualization-type hvm --boot-mode uefi "),
    ],
)
def test_each_format_is_built(format_, file, expected):
    with output(f"-{format_}", file).open("rb") as content:
        assert expected in content.read(1 << 16)


def test_a_development_image_is_marked():
    uki = json.loads((built("os/image:arm64-development", "uki.json") / "uki.json").read_bytes())
    assert development.is_image(uki["cmdline"])
