"""Tests for drive detection and network interface lookup."""

from __future__ import annotations

import socket
from contextlib import AbstractContextManager
from pathlib import Path

import pytest

from services.config.sources.metadata import LIMIT, SourceError
from services.config.sources.system import Drive, System
from tests.harness.mocks.clouds import iso, udf

FILES = {"user-data": b"#cloud-config\n"}


def fat(label: bytes, first: bytes, wide: bool = False) -> bytes:
    """Build a FAT image with `label` in the boot sector and `first` in the root directory."""
    sector = bytearray(512)
    sector[11:13] = (512).to_bytes(2, "little")
    sector[13:17] = b"\1\4\0\2"  # sectors per cluster, reserved sectors, FAT count
    if wide:
        sector[36:40] = (8).to_bytes(4, "little")
        sector[44:48] = (2).to_bytes(4, "little")
        sector[71:82], sector[82:90] = label.ljust(11), b"FAT32   "
    else:
        sector[22:24] = (8).to_bytes(2, "little")
        sector[43:54], sector[54:62] = label.ljust(11), b"FAT16   "
    sector[510:] = b"\x55\xaa"
    entries = b"\xe5GONE      \x08".ljust(32, b"\0") + b"Bl\0o\0n\0g\0\x0f".ljust(32, b"\0")
    return bytes(sector).ljust(20 * 512, b"\0") + entries + first.ljust(512, b"\0")


@pytest.mark.parametrize(
    ("content", "kind", "label"),
    [
        pytest.param(iso.image("config-2", FILES), "iso9660", "config-2", id="a CD"),
        pytest.param(iso.image("OVF ENV", FILES), "iso9660", "OVF ENV", id="a space in the label"),
        pytest.param(udf.image("azure", FILES), "udf", "", id="Azure's disc"),
        pytest.param(fat(b"CIDATA", b"CIDATA     \x08"), "vfat", "CIDATA", id="mkfs.vfat -n"),
        pytest.param(fat(b"NO NAME", b"cidata     \x28"), "vfat", "cidata", id="named by Windows"),
        pytest.param(fat(b"CIDATA", b""), "vfat", "CIDATA", id="no label in the directory"),
        pytest.param(fat(b"NO NAME", b"CIDATA     \x08", True), "vfat", "CIDATA", id="FAT32"),
    ],
)
def test_detects_filesystem_type_and_label(
    tmp_path: Path, content: bytes, kind: str, label: str
) -> None:
    (tmp_path / "dev").mkdir()
    (tmp_path / "dev/sdb1").write_bytes(content)
    (tmp_path / "sys/class/block/sdb1").mkdir(parents=True)
    assert System(str(tmp_path)).drives == (Drive("/dev/sdb1", kind, label),)


def test_other_block_devices_are_ignored(tmp_path: Path) -> None:
    devices = {"vda": b"EFI PART" * 9000, "vda1": b"", "dm-0": iso.image("cidata", FILES)}
    (tmp_path / "dev").mkdir()
    for name, content in devices.items():
        (tmp_path / "sys/class/block" / name).mkdir(parents=True)
        (tmp_path / "dev" / name).write_bytes(content)
    (tmp_path / "sys/class/block/sr0").mkdir()  # without a disc, it cannot be opened
    assert System(str(tmp_path)).drives == ()


@pytest.mark.parametrize(
    ("file", "kind"),
    [
        ("sys/fs/virtiofs/42/tag", "virtiofs"),
        ("sys/bus/virtio/drivers/9pnet_virtio/virtio3/mount_tag", "9p"),
    ],
)
def test_the_host_shares_a_directory(tmp_path: Path, file: str, kind: str) -> None:
    (tmp_path / file).parent.mkdir(parents=True)
    (tmp_path / file).write_bytes(b"config-2\0")
    assert System(str(tmp_path)).drives == (Drive("config-2", kind, "config-2"),)


def test_mount_failure_is_reported(tmp_path: Path) -> None:
    def refused(drive: Drive) -> AbstractContextManager[str]:
        raise OSError(5, "Input/output error")

    system = System(str(tmp_path), refused)
    with (
        pytest.raises(SourceError, match="/dev/sr0 cannot be read: Input/output error"),
        system.opened(Drive("/dev/sr0", "iso9660")),
    ):
        pass


def test_oversized_file_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "long").write_bytes(bytes(LIMIT + 1))
    with pytest.raises(SourceError, match="more than"):
        System(str(tmp_path)).read("/long")


def test_reads_interface_addresses(tmp_path: Path) -> None:
    for name in ("lo", "no-such-port"):
        (tmp_path / f"sys/class/net/{name}/device/driver").mkdir(parents=True)
    (tmp_path / "sys/class/net/docker0").mkdir()  # no hardware
    system = System(str(tmp_path))
    assert system.interfaces == ["lo", "no-such-port"]
    assert system.addresses() == {"private_ipv4": "127.0.0.1"}


@pytest.mark.parametrize(
    ("own", "routed", "expected"),
    [
        ("10.0.0.5", ["eno1"], {"private_ipv4": "10.0.0.5"}),
        ("10.0.0.5", [], {"private_ipv4": "10.0.0.5"}),
        ("192.0.2.5", [], {"public_ipv4": "192.0.2.5"}),
        ("10.0.0.5", ["usb0"], {"private_ipv4": "10.0.0.5", "public_ipv4": "16.1.15.2"}),
    ],
)
def test_a_management_controller_gives_no_address(tmp_path, monkeypatch, own, routed, expected):
    for index, (name, bus) in enumerate({"usb0": "usb:v03F0", "eno1": "pci:v8086"}.items()):
        (tmp_path / f"sys/class/net/{name}/device").mkdir(parents=True)
        (tmp_path / f"sys/class/net/{name}/device/modalias").write_text(bus)
        (tmp_path / f"sys/class/net/{name}/ifindex").write_text(str(index))

    def ioctl(_socket, _request, name):
        return bytes(20) + socket.inet_aton("16.1.15.2" if name.startswith(b"usb0") else own)

    monkeypatch.setattr("fcntl.ioctl", ioctl)
    monkeypatch.setattr(System, "default_interfaces", lambda _: routed)
    assert System(str(tmp_path)).addresses() == expected
