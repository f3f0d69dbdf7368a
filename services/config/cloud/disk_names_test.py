"""Tests for the names of NVMe disks, from Identify data in each vendor's layout."""

from __future__ import annotations

import pytest

from services.config.cloud import disk_names

EBS = "Amazon Elastic Block Store"


def controller(vendor_data: bytes) -> dict[int, bytes]:
    return {0: (b"\n" * 3072 + vendor_data.ljust(32)).ljust(4096, b"x")}


def namespace(number: int, vendor_data: bytes) -> dict[int, bytes]:
    return {number: (b"\xff" * 384 + vendor_data).ljust(4096, b"\0")}


@pytest.mark.parametrize(
    ("model", "number", "data", "expected"),
    [
        (EBS, 1, controller(b"xvdb"), "EC2_DISK_NAME=xvdb"),
        (EBS, 1, controller(b"/dev/sdf"), "EC2_DISK_NAME=sdf"),
        (EBS, 1, controller(b"../etc/passwd"), ""),
        (EBS, 1, controller(b"none"), ""),
        (EBS, 1, {}, ""),
        (
            "nvme_card-pd",
            3,
            namespace(3, b'{"device_name":"data-1","disk_type":"PERSISTENT"}'),
            "GOOGLE_DISK_NAME=data-1",
        ),
        ("nvme_card-pd", 1, namespace(1, b'{"device_name":"a b/c"}'), ""),
        ("nvme_card-pd", 1, namespace(1, b""), ""),
        ("nvme_card", 2, {}, "GOOGLE_DISK_NAME=local-nvme-ssd-1"),
        ("nvme_card3", 1, {}, "GOOGLE_DISK_NAME=local-nvme-ssd-3"),
        ("MSFT NVMe Accelerator v1.0", 1, namespace(1, b""), "AZURE_DISK_TYPE=os"),
        ("MSFT NVMe Accelerator v1.0", 2, {}, "AZURE_DISK_TYPE=data AZURE_DISK_LUN=0"),
        (
            "Microsoft NVMe Direct Disk v2",
            1,
            namespace(1, b"index=1,name=nvme-110G-1,other=2"),
            "AZURE_DISK_TYPE=local AZURE_DISK_INDEX=1 AZURE_DISK_NAME=nvme-110G-1",
        ),
        ("Some SSD", 1, {}, ""),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_properties_for_udev(
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    model: str,
    number: int,
    data: dict[int, bytes],
    expected: str,
) -> None:
    def identify(device: str, wanted: int) -> bytes:
        if wanted not in data:
            raise OSError("Input/output error")
        return data[wanted]

    monkeypatch.setattr(disk_names, "identify", identify)
    monkeypatch.setenv("ID_MODEL", model)
    monkeypatch.setenv("ID_NSID", str(number))
    assert disk_names.main("/dev/nvme1n1") == (0 if expected else 1)
    assert capsys.readouterr().out.split() == expected.split()


def test_a_device_that_is_not_nvme_fails() -> None:
    with pytest.raises(OSError, match="ioctl"):
        disk_names.identify("/dev/null", 1)
