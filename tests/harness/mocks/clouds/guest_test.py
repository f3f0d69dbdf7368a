"""Mocked instances are detected as the right platform, and their network is isolated."""

from __future__ import annotations

from pathlib import Path

import pytest

from services.config.sources import PLATFORMS, local, platform
from services.config.sources.testkit import FakeSystem
from tests.harness.mocks.clouds import CLOUDS, Instance
from tests.harness.mocks.clouds.guest import GUESTS, machine, network

FIELDS = {"manufacturer": "sys_vendor", "product": "product_name", "asset": "chassis_asset_tag"}


def guest(directory: Path, name: str) -> FakeSystem:
    """Return a fake machine with the DMI fields and drive that Linux would see under QEMU."""
    fields = dict(word.split("=", 1) for word in GUESTS[name].smbios.split(",")[1:])
    drive = GUESTS[name].drive
    return FakeSystem(
        directory,
        {FIELDS[field]: value for field, value in fields.items()},
        disks={"sr0": drive(Instance())} if drive else {},
    )


def test_every_cloud_has_a_mock() -> None:
    assert CLOUDS.keys() <= GUESTS.keys()
    assert CLOUDS.keys() == {row.name for row in PLATFORMS if row.metadata_urls}


@pytest.mark.parametrize("name", CLOUDS)
def test_the_platform_is_detected_from_smbios(tmp_path: Path, name: str) -> None:
    assert platform(guest(tmp_path, name)).name == name


@pytest.mark.parametrize("name", [name for name, guest in GUESTS.items() if guest.drive])
def test_the_drive_has_user_data(tmp_path: Path, name: str) -> None:
    fake = guest(tmp_path, name)
    assert local(platform(fake), fake).user_data
    args = machine(name, Instance(), tmp_path)
    assert (tmp_path / f"{name}.iso").stat().st_size % 2048 == 0
    assert "scsi-cd,drive=given" in args


def test_the_network_is_isolated() -> None:
    args = network(1234, ",hostfwd=tcp:127.0.0.1:0-:22").split(",")
    assert "restrict=on" in args
    assert "restrict=off" not in args
    assert sum(word.startswith("guestfwd=tcp:169.254.169.254:80-cmd:") for word in args) == 1
    assert all(word.endswith(" 1234") for word in args if word.startswith("guestfwd="))
