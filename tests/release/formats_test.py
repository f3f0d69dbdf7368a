"""Open every image format with an independent tool, and boot the formats that QEMU can boot."""

import gzip
import hashlib
import json
import os
import re
import tarfile
import xml.etree.ElementTree as ET
from collections.abc import Callable
from pathlib import Path

import pytest

from services.lib.disk import gpt
from services.lib.proc import run
from tests.release.conftest import Boot, Formats
from tools.vm import Programs, VirtualMachine
from tools.vm.spec import DirectBoot, Disk

OVF = "{http://schemas.dmtf.org/ovf/envelope/1}"
RASD = "{http://schemas.dmtf.org/wbem/wscim/1/cim-schema/2/CIM_ResourceAllocationSettingData}"
MIB = 1 << 20
LABELS = ["ESP", "ROOT-A", "ROOT-B", "OEM", "STATE"]

QemuImg = Callable[..., str]


def convert_to_raw(qemu_img: QemuImg, path: Path, disk_format: str, tmp_path: Path) -> Path:
    raw = tmp_path / "opened.raw"
    qemu_img("convert", "-f", disk_format, "-O", "raw", path, raw)
    return raw


def labels(raw: Path) -> list[str]:
    with raw.open("rb") as disk:
        start = disk.read(gpt.FIRST_USABLE * gpt.SECTOR)
        table = gpt.decode(start, disk.seek(0, os.SEEK_END) // gpt.SECTOR)
    return [partition.label for partition in table.partitions]


def decompress(programs: Programs, path: Path, target: Path) -> Path:
    argv = programs.argv("zstd", "-q", "-d", "--sparse", path, "-o", target)
    run(argv, env=programs.env)
    return target


def memory_for(root: Path) -> int:
    """Return the MiB that a machine needs to run from this file. The metal flavor's is larger."""
    return 1024 if root.stat().st_size < 250 * MIB else 2048


def wait_for_boot(machine: VirtualMachine) -> str:
    return machine.ssh("systemctl is-system-running --wait", check=False).text.strip()


@pytest.mark.parametrize(("name", "file", "disk_format"), [("qcow2", "disk.qcow2", "qcow2")])
@pytest.mark.formats("qcow2")
def test_qcow2_is_valid(
    formats: Formats, qemu_img: QemuImg, name: str, file: str, disk_format: str, tmp_path: Path
) -> None:
    path = formats(name, file)
    report = json.loads(qemu_img("check", "-f", disk_format, "--output=json", path))
    assert report["check-errors"] == 0
    assert "corruptions" not in report
    assert "leaks" not in report
    assert labels(convert_to_raw(qemu_img, path, disk_format, tmp_path)) == LABELS


@pytest.mark.formats("vmdk")
def test_vmdk_is_stream_optimised(formats: Formats, qemu_img: QemuImg, tmp_path: Path) -> None:
    path = formats("vmdk", "disk.vmdk")
    info = json.loads(qemu_img("info", "-f", "vmdk", "--output=json", path))
    assert info["format-specific"]["data"]["create-type"] == "streamOptimized"
    assert info["virtual-size"] == 16384 * MIB
    assert labels(convert_to_raw(qemu_img, path, "vmdk", tmp_path)) == LABELS


@pytest.mark.formats("qcow2", "gz", "vmdk", "azure")
def test_all_disk_formats_have_the_same_contents(
    formats: Formats, qemu_img: QemuImg, programs: Programs, tmp_path: Path
) -> None:
    qcow2 = formats("qcow2", "disk.qcow2")
    raw = tmp_path / "disk.raw"
    with gzip.open(formats("gz", "disk.raw.gz")) as compressed, raw.open("wb") as out:
        while chunk := compressed.read(MIB):
            out.seek(len(chunk), os.SEEK_CUR) if not chunk.strip(b"\0") else out.write(chunk)
        out.truncate(out.tell())
    qemu_img("compare", "-f", "qcow2", "-F", "raw", qcow2, raw)
    qemu_img("compare", "-f", "vmdk", "-F", "raw", formats("vmdk", "disk.vmdk"), raw)
    raw.unlink()
    vhd = decompress(programs, formats("azure", "disk.vhd.zst"), tmp_path / "disk.vhd")
    qemu_img("compare", "-f", "qcow2", "-F", "vpc", qcow2, vhd)


@pytest.mark.formats("azure")
def test_vhd_is_fixed_and_aligned(
    formats: Formats, qemu_img: QemuImg, programs: Programs, tmp_path: Path
) -> None:
    vhd = decompress(programs, formats("azure", "disk.vhd.zst"), tmp_path / "disk.vhd")
    info = json.loads(qemu_img("info", "-f", "vpc", "--output=json", vhd))
    assert info["virtual-size"] == vhd.stat().st_size - 512
    assert info["virtual-size"] % MIB == 0


@pytest.mark.formats("gce")
def test_gce_archive(formats: Formats, tmp_path: Path) -> None:
    path = formats("gce", "disk.tar.gz")
    listed = run(["tar", "-tvzf", path, "--numeric-owner"]).text.split()
    assert listed[:3] == ["-rw-r--r--", "0/0", listed[2]]
    assert listed[-1] == "disk.raw"
    assert int(listed[2]) % (1 << 30) == 0
    with gzip.open(path) as stream:
        header = stream.read(512)
    assert header[257:265] == b"ustar  \0"
    assert header[156:157] == b"S"
    run(["tar", "-xzf", path, "-C", tmp_path])
    assert labels(tmp_path / "disk.raw") == LABELS


@pytest.mark.parametrize(
    ("name", "file", "members"),
    [
        pytest.param(
            "ova",
            "machine.ova",
            (r".*\.ovf", r".*\.mf", r".*\.vmdk"),
            marks=pytest.mark.formats("ova"),
        ),
        pytest.param(
            "vagrant",
            "vagrant.box",
            (r"metadata.json", r"Vagrantfile", r"box.ovf", r".*\.vmdk"),
            marks=pytest.mark.formats("vagrant"),
        ),
    ],
)
def test_machine_archives(
    formats: Formats,
    qemu_img: QemuImg,
    name: str,
    file: str,
    members: tuple[str, ...],
    tmp_path: Path,
) -> None:
    with tarfile.open(formats(name, file)) as archive:
        found = archive.getnames()
        archive.extractall(tmp_path)
    assert len(found) == len(members)
    assert all(re.fullmatch(want, got) for want, got in zip(members, found, strict=True))
    by_suffix = {Path(each).suffix: tmp_path / each for each in found}
    root = ET.parse(by_suffix[".ovf"]).getroot()
    (reference,) = root.iter(f"{OVF}File")
    (described,) = root.iter(f"{OVF}Disk")
    disk = tmp_path / reference.attrib[f"{OVF}href"]
    assert disk.stat().st_size == int(reference.attrib[f"{OVF}size"])
    info = json.loads(qemu_img("info", "-f", "vmdk", "--output=json", disk))
    assert info["virtual-size"] == int(described.attrib[f"{OVF}capacity"])
    instances = {item.findtext(f"{RASD}InstanceID") for item in root.iter(f"{OVF}Item")}
    parents = {item.findtext(f"{RASD}Parent") for item in root.iter(f"{OVF}Item")} - {None}
    assert parents <= instances
    for line in by_suffix[".mf"].read_text().splitlines() if ".mf" in by_suffix else ():
        named, digest = re.fullmatch(r"SHA256\((.+)\)= ([0-9a-f]{64})", line).groups()  # type: ignore[union-attr]
        assert hashlib.sha256((tmp_path / named).read_bytes()).hexdigest() == digest


@pytest.mark.formats("vagrant")
def test_vagrant_metadata(formats: Formats) -> None:
    with tarfile.open(formats("vagrant", "vagrant.box")) as archive:
        metadata = archive.extractfile("metadata.json")
        vagrantfile = archive.extractfile("Vagrantfile")
        assert metadata is not None
        assert vagrantfile is not None
        assert json.load(metadata)["provider"] == "virtualbox"
        text = vagrantfile.read().decode()
    assert 'config.ssh.username = "core"' in text
    assert "guest: 22, host: 2222" in text


AWS = """#!/bin/sh
echo "$*" >>"$LOG"
case "$*" in
*import-snapshot-tasks*) [ -e "$LOG.asked" ] && echo "completed snap-1" || echo "active None"
    : >"$LOG.asked" ;;
*import-snapshot*) echo import-snap-1 ;;
*register-image*) echo ami-1 ;;
*"s3 cp"*) cp "$6" "$LOG.raw" ;;
esac
"""


@pytest.mark.formats("ec2")
def test_ec2_script_registers_the_disk(
    formats: Formats, programs: Programs, tmp_path: Path
) -> None:
    script = formats("ec2", "register.sh").read_text()
    disk = tmp_path / "disk.raw.zst"
    plain = tmp_path / "plain"
    plain.write_bytes(b"disk" * 1000)
    run(programs.argv("zstd", "-q", plain, "-o", disk), env=programs.env)
    digest = hashlib.sha256(disk.read_bytes()).hexdigest()
    ours = tmp_path / "register.sh"
    ours.write_text(re.sub(r"compressed_sha256=\w+", f"compressed_sha256={digest}", script))
    tools = tmp_path / "bin"
    tools.mkdir()
    (tools / "aws").write_text(AWS)
    zstd = " ".join(programs.argv("zstd"))
    (tools / "zstd").write_text(f'#!/bin/sh\nexec {zstd} "$@"\n')
    for tool in tools.iterdir():
        tool.chmod(0o755)
    log = tmp_path / "log"
    env = {"PATH": f"{tools}:/usr/bin:/bin", "LOG": str(log), "POLL_SECONDS": "0"}
    result = run(["sh", ours, "bucket", "eu-1", disk], env=env)
    assert result.text.split() == ["ami-1"]
    calls = log.read_text()
    is_metal = "-metal-ec2-register.sh" in script  # It also boots on Xen, which has a BIOS.
    assert f"--boot-mode {'uefi-preferred' if is_metal else 'uefi'} " in calls
    assert "SnapshotId=snap-1" in calls
    assert Path(f"{log}.raw").read_bytes() == b"disk" * 1000
    assert re.search(r"s3 rm .*s3://bucket/", calls)
    wrong = run(["sh", formats("ec2", "register.sh"), "b", "r", disk], env=env, check=False)
    assert wrong.returncode == 1
    assert b"is not the disk image of" in wrong.stderr


@pytest.mark.formats("iso")
def test_iso_has_a_boot_record(formats: Formats) -> None:
    with formats("iso", "system.iso").open("rb") as iso:
        iso.seek(16 * 2048)
        volume = iso.read(2048)
        boot = iso.read(2048)
    assert volume[:6] == b"\x01CD001"
    assert boot[:39].rstrip(b"\0") == b"\0CD001\x01EL TORITO SPECIFICATION"


@pytest.mark.formats("qcow2")
def test_the_qcow2_disk_boots(formats: Formats, boot: Boot) -> None:
    with boot(disks=(Disk(formats("qcow2", "disk.qcow2"), snapshot=True),)) as machine:
        assert wait_for_boot(machine) == "running"
        assert machine.ssh("findmnt -no FSTYPE /state").text.strip() == "ext4"


@pytest.mark.formats("vagrant")
def test_vagrant_box_authorizes_the_vagrant_keys(
    formats: Formats, boot: Boot, tmp_path: Path
) -> None:
    with tarfile.open(formats("vagrant", "vagrant.box")) as archive:
        archive.extract("box-disk.vmdk", tmp_path)
    disk = Disk(tmp_path / "box-disk.vmdk", format="vmdk", snapshot=True)
    with boot(disks=(disk,)) as machine:
        assert wait_for_boot(machine) == "running"
        listed = machine.ssh("stat -c '%a %U:%G %n' . .ssh .ssh/authorized_keys").text.split("\n")
        assert listed[:3] == [
            "700 core:core .",
            "700 core:core .ssh",
            "600 core:core .ssh/authorized_keys",
        ]
        keys = machine.ssh("ssh-keygen -l -f .ssh/authorized_keys").text
        assert "(RSA)" in keys
        assert "(ED25519)" in keys
        sshd_settings = machine.ssh("sudo sshd -T").text
        assert (
            ".ssh/authorized_keys"
            in sshd_settings.partition("authorizedkeysfile")[2].splitlines()[0]
        )
        assert int(machine.ssh("findmnt -no SIZE -b /state").text) > 10 << 30


@pytest.mark.formats("pxe")
def test_network_boot_verifies_its_root(formats: Formats, boot: Boot) -> None:
    script = formats("pxe", "boot.ipxe").read_text()
    arguments = re.search(r"^kernel \S+ initrd=\S+ (.*)$", script, re.MULTILINE)
    assert arguments is not None
    kernel, initrd = formats("pxe", "vmlinuz"), formats("pxe", "root.cpio.zst")
    with boot(
        direct=DirectBoot(kernel, arguments[1], initrd), memory=memory_for(initrd)
    ) as machine:
        assert wait_for_boot(machine) == "running"
        assert machine.ssh("findmnt -no FSTYPE,OPTIONS /").text.startswith("erofs ro")
        status = machine.ssh("sudo veritysetup status root").text
        assert re.search(r"status: +verified", status)
        assert machine.ssh("findmnt -no FSTYPE /state").text.strip() == "tmpfs"
        machine.ssh("sudo podman info")


@pytest.mark.formats("iso")
def test_the_iso_boots_as_a_cd(formats: Formats, boot: Boot) -> None:
    iso = formats("iso", "system.iso")
    drive = ("-drive", f"if=none,id=cd,media=cdrom,readonly=on,format=raw,file={iso}")
    cd = (
        *drive,
        "-device",
        "ich9-ahci,id=sata",
        "-device",
        "ide-cd,drive=cd,bus=sata.0,bootindex=1",
    )
    with boot(extra=cd, memory=memory_for(iso)) as machine:
        assert wait_for_boot(machine) == "running"
