"""Tests for config URLs and the choice of metadata service."""

from __future__ import annotations

from pathlib import Path

import pytest

from services.config.sources import MACHINE, PLATFORMS, network, platform
from services.config.sources.client import Client
from services.config.sources.testkit import FakeSystem
from tests.harness.mocks.clouds import CLOUDS, SSH_KEY, Fault, Instance, drives, serve_metadata
from tests.harness.mocks.clouds.service import NOT_FOUND, MockRequest, MockResponse

GIVEN = Instance()
FILES = {
    "/user-data": GIVEN.user_data,
    "/meta-data": f"local-hostname: web\npublic-keys: ['{SSH_KEY}']\n".encode(),
}


def served(given: Instance, question: MockRequest) -> MockResponse:
    metadata = FILES.get(question.path)
    return MockResponse(metadata) if metadata else NOT_FOUND


@pytest.mark.parametrize(
    "arguments", ["cloud-config-url={}", "cloud_config_url={} quiet", "ignition.config.url={}"]
)
def test_config_url_on_the_kernel_command_line(tmp_path: Path, arguments: str) -> None:
    with serve_metadata(served) as service:
        line = arguments.format(f"{service.url}/user-data")
        machine = FakeSystem(tmp_path, files={"/proc/cmdline": f"quiet {line}\n".encode()})
        metadata = network(platform(machine), machine, Client(()))
    assert (metadata.user_data, metadata.complete) == (GIVEN.user_data, True)


def test_nocloud_seed_in_the_serial_number(tmp_path: Path) -> None:
    with serve_metadata(served) as service:
        serial = f"ds=nocloud;s={service.url}/"
        machine = FakeSystem(tmp_path, {"product_serial": serial})
        metadata = network(MACHINE, machine, Client(()))
    assert (metadata.user_data, metadata.hostname, metadata.keys) == (
        GIVEN.user_data,
        "web",
        (SSH_KEY,),
    )
    assert metadata.complete


def test_waiting_for_a_config_url_is_reported(tmp_path: Path) -> None:
    reports: list[str] = []
    with serve_metadata(served, fault=Fault.UNAVAILABLE) as service:
        line = f"ignition.config.url={service.url}/user-data"
        machine = FakeSystem(tmp_path, files={"/proc/cmdline": line.encode()})
        metadata = network(MACHINE, machine, Client(()), reports.append)
    assert metadata.user_data == GIVEN.user_data
    assert "503" in reports[0]


def test_config_url_not_found(tmp_path: Path) -> None:
    with serve_metadata(served) as service:
        line = f"cloud-config-url={service.url}/other"
        machine = FakeSystem(tmp_path, files={"/proc/cmdline": line.encode()})
        metadata = network(MACHINE, machine, Client(()))
    assert (metadata.user_data, metadata.complete) == (None, False)
    assert "404" in metadata.notes[0]


def test_platform_without_a_service_sends_no_requests(tmp_path: Path) -> None:
    machine = FakeSystem(tmp_path)
    assert network(MACHINE, machine, Client(())).complete


@pytest.mark.parametrize("name", CLOUDS)
def test_provider_is_selected_by_platform_name(tmp_path: Path, name: str) -> None:
    machine = FakeSystem(tmp_path)
    current = next(row for row in PLATFORMS if row.name == name)
    with serve_metadata(CLOUDS[name], GIVEN, Fault.NONE) as service:
        metadata = network(current, machine, Client((service.url,)))
    assert (metadata.platform, metadata.keys) == (name, GIVEN.keys)


def test_openstack_service_is_skipped_with_a_config_drive(tmp_path: Path) -> None:
    machine = FakeSystem(tmp_path, disks={"sr0": drives.config_drive(GIVEN)})
    current = next(row for row in PLATFORMS if row.name == "openstack")
    with serve_metadata(CLOUDS["openstack"], GIVEN) as service:
        assert network(current, machine, Client((service.url,))).complete
    assert service.requests == []


def test_missing_addresses_come_from_the_interfaces(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    own = {"private_ipv4": "10.9.9.9", "public_ipv4": "198.51.100.9"}
    monkeypatch.setattr(FakeSystem, "addresses", lambda _: own)
    machine = FakeSystem(tmp_path)
    assert network(MACHINE, machine, Client(())).addresses == own
    current = next(row for row in PLATFORMS if row.name == "ec2")
    with serve_metadata(CLOUDS["ec2"], Instance(public_ipv4="")) as service:
        metadata = network(current, machine, Client((service.url,)))
    assert metadata.addresses["private_ipv4"] == GIVEN.private_ipv4
