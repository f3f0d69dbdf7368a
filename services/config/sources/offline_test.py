"""Tests for the local datasources, with data in the formats that hypervisors provide."""

from __future__ import annotations

import base64
import gzip
from pathlib import Path

import pytest

from services.config.sources import Metadata, local, platform
from services.config.sources.testkit import MAC, FakeSystem
from tests.harness.mocks.clouds import SSH_KEY, Instance, drives

GIVEN = Instance()
FW_CFG = "/sys/firmware/qemu_fw_cfg/by_name/opt"
VMWARE = {"sys_vendor": "VMware, Inc.", "product_name": "VMware7,1"}
LIKE_EC2 = "ec2e1916-9099-7caf-fd21-012345abcdef"
AZURE = {"chassis_asset_tag": "7783-7084-3265-9085-8269-3286-77"}


def collect(machine: FakeSystem) -> Metadata:
    result = local(platform(machine), machine)
    assert result.complete
    return result


@pytest.mark.parametrize(
    ("firmware", "name"),
    [
        ({"sys_vendor": "Amazon EC2", "product_name": "m7i.large"}, "ec2"),
        ({"sys_vendor": "Xen", "bios_version": "4.2.amazon"}, "ec2"),
        ({"sys_vendor": "Xen", "bios_version": "4.11.amazon"}, "ec2"),
        ({"sys_vendor": "Xen", "bios_version": "4.11.4", "product_uuid": LIKE_EC2}, "machine"),
        ({"sys_vendor": "QEMU", "product_uuid": LIKE_EC2}, "machine"),
        ({"product_uuid": LIKE_EC2, **AZURE}, "azure"),
        ({"product_uuid": LIKE_EC2, "product_name": "Google Compute Engine"}, "gce"),
        ({"sys_vendor": "Google", "product_name": "Google Compute Engine"}, "gce"),
        ({"sys_vendor": "Microsoft Corporation", **AZURE}, "azure"),
        ({"sys_vendor": "Microsoft Corporation", "product_name": "Virtual Machine"}, "machine"),
        ({"sys_vendor": "DigitalOcean", "product_name": "Droplet"}, "digitalocean"),
        ({"sys_vendor": "Hetzner", "product_name": "vServer"}, "hetzner"),
        ({"sys_vendor": "Hetzner", "product_name": "B665D4U-1L"}, "machine"),
        ({"sys_vendor": "Vultr", "product_name": "VC2"}, "vultr"),
        ({"sys_vendor": "OpenStack Foundation", "product_name": "OpenStack Nova"}, "openstack"),
        ({"sys_vendor": "Red Hat", "product_name": "OpenStack Compute"}, "openstack"),
        ({"sys_vendor": "QEMU", "chassis_asset_tag": "HUAWEICLOUD"}, "openstack"),
        (VMWARE, "vmware"),
        ({"sys_vendor": "QEMU", "product_name": "Standard PC (Q35 + ICH9, 2009)"}, "machine"),
        ({"sys_vendor": "innotek GmbH", "product_name": "VirtualBox"}, "machine"),
        ({}, "machine"),
    ],
    ids=lambda value: value if isinstance(value, str) else " ".join(value.values()) or "none",
)
def test_detects_the_platform_from_dmi(tmp_path: Path, firmware: dict[str, str], name: str) -> None:
    assert platform(FakeSystem(tmp_path, firmware)).name == name


def test_machine_without_datasources(tmp_path: Path) -> None:
    assert collect(FakeSystem(tmp_path)) == Metadata("machine")


@pytest.mark.parametrize(
    "disk",
    [drives.config_drive(GIVEN), drives.no_cloud(GIVEN)],
    ids=["OpenStack's config drive", "a NoCloud seed"],
)
@pytest.mark.parametrize("device", ["sr0", "vdb"])
def test_drive_provides_keys_hostname_and_user_data(
    tmp_path: Path, disk: drives.Disk, device: str
) -> None:
    result = collect(FakeSystem(tmp_path, disks={device: disk}))
    assert result.keys == GIVEN.keys
    assert result.user_data == GIVEN.user_data
    assert result.hostname == GIVEN.hostname
    assert result.instance_id
    assert result.notes == ()


def test_proxmox_provides_a_static_address(tmp_path: Path) -> None:
    result = collect(FakeSystem(tmp_path, disks={"sr0": drives.proxmox(GIVEN)}))
    assert SSH_KEY.encode() in (result.user_data or b"")
    assert result.addresses == {"private_ipv4": GIVEN.private_ipv4}
    (file,) = result.files
    assert file.path == "/run/systemd/network/zy-eth0.network"
    assert file.content == (
        b"[Match]\nPermanentMACAddress=52:54:00:12:34:56\n\n"
        b"[Network]\nDHCP=no\nAddress=10.1.2.3/24\nDNS=192.0.2.53\nDomains=example.internal\n\n"
        b"[Route]\nDestination=0.0.0.0/0\nGateway=10.1.2.1\nGatewayOnLink=yes\n"
    )


def test_azure_provides_custom_data_on_the_first_boot_only(tmp_path: Path) -> None:
    first = collect(FakeSystem(tmp_path / "first", AZURE, disks={"sr0": drives.azure(GIVEN)}))
    assert (first.user_data, first.first_boot_only, first.hostname) == (
        GIVEN.user_data,
        True,
        "one",
    )
    assert collect(FakeSystem(tmp_path / "second", AZURE)).user_data is None


def test_the_disc_of_an_imported_ovf(tmp_path: Path) -> None:
    result = collect(FakeSystem(tmp_path, VMWARE, disks={"sr0": drives.ovf(GIVEN)}))
    assert (result.user_data, result.hostname) == (GIVEN.user_data, GIVEN.hostname)


def test_other_discs_are_ignored(tmp_path: Path) -> None:
    disk = drives.Disk("INSTALLER", {"user-data": b"#!/bin/sh\n", "ovf-env.xml": b"<a/>"})
    assert collect(FakeSystem(tmp_path, disks={"sr0": disk})) == Metadata("machine")


def test_first_drive_wins_and_duplicate_labels_are_ignored(tmp_path: Path) -> None:
    seed = drives.no_cloud(Instance(keys=(), user_data=b"seed"))
    copy = drives.no_cloud(Instance(user_data=b"copy"))
    disks = {"sda": seed, "sda1": copy, "sdb": drives.config_drive(GIVEN)}
    result = collect(FakeSystem(tmp_path, disks=disks))
    assert (result.user_data, result.keys) == (b"seed", GIVEN.keys)


COMPRESSED = base64.b64encode(gzip.compress(GIVEN.user_data)).decode()


@pytest.mark.parametrize(
    "variables",
    [
        pytest.param({"coreos.config.data": GIVEN.user_data.decode()}, id="CoreOS's name"),
        pytest.param(
            {
                "ignition.config.data": base64.b64encode(GIVEN.user_data).decode(),
                "ignition.config.data.encoding": "base64",
            },
            id="Ignition's name",
        ),
        pytest.param(
            {"userdata": COMPRESSED, "userdata.encoding": "gzip+base64"}, id="cloud-init's name"
        ),
        pytest.param({"userdata": COMPRESSED, "userdata.encoding": "gz+b64"}, id="short for gzip"),
        pytest.param({"ovfEnv": drives.ovf_environment(GIVEN)}, id="an OVF environment"),
    ],
)
def test_vmware_user_data(tmp_path: Path, variables: dict[str, str]) -> None:
    result = collect(FakeSystem(tmp_path, VMWARE, variables=variables))
    assert (result.user_data, result.notes) == (GIVEN.user_data, ())


def test_vmware_metadata_in_cloud_init_format(tmp_path: Path) -> None:
    metadata = f"""\
local-hostname: web
public-keys-data: |
  {SSH_KEY}
network:
  version: 2
  ethernets:
    nics:
      match:
        name: ens*
      addresses: [10.1.2.3/24]
      gateway4: 10.1.2.1
"""
    result = collect(FakeSystem(tmp_path, VMWARE, variables={"metadata": metadata}))
    assert (result.hostname, result.keys) == ("web", (SSH_KEY,))
    (file,) = result.files
    assert isinstance(file.content, bytes)
    assert b"Name=ens*\n" in file.content
    assert b"Gateway=10.1.2.1\n" in file.content


def test_vmware_static_address_in_coreos_variables(tmp_path: Path) -> None:
    variables = {
        "hostname": "web",
        "dns.server.0": "192.0.2.53",
        "interface.0.mac": MAC.upper(),
        "interface.0.ip.0.address": "10.1.2.3/24",
        "interface.0.route.0.destination": "0.0.0.0/0",
        "interface.0.route.0.gateway": "10.1.2.1",
    }
    result = collect(FakeSystem(tmp_path, VMWARE, variables=variables))
    assert (result.hostname, result.addresses) == ("web", {"private_ipv4": "10.1.2.3"})
    (file,) = result.files
    assert isinstance(file.content, bytes)
    assert b"Destination=0.0.0.0/0\nGateway=10.1.2.1\n" in file.content


@pytest.mark.parametrize(
    "path",
    [
        "/run/credentials/@system/strake.user-data",
        f"{FW_CFG}/com.coreos/config/raw",
        f"{FW_CFG}/org.flatcar-linux/config/raw",
        "/var/lib/coreos-vagrant/vagrantfile-user-data",
        "/var/lib/coreos-install/user_data",
        "/run/strake/boot/user-data",
        "/run/strake/oem/config.ign",
    ],
)
def test_user_data_from_a_local_file(tmp_path: Path, path: str) -> None:
    machine = FakeSystem(tmp_path, files={path: GIVEN.user_data})
    assert collect(machine).user_data == GIVEN.user_data


def test_hypervisor_data_takes_precedence_over_local_files(tmp_path: Path) -> None:
    files = {
        f"{FW_CFG}/com.coreos/config/raw": b"first",
        "/run/strake/boot/user-data": b"third",
        "/run/strake/oem/cloud-config.yml": b"vendor",
    }
    result = collect(FakeSystem(tmp_path, files=files, disks={"sr0": drives.no_cloud(GIVEN)}))
    assert (result.user_data, result.vendor_data, result.keys) == (b"first", b"vendor", GIVEN.keys)


def test_vmware_interface_role(tmp_path: Path) -> None:
    variables = {"interface.0.role": "public", "interface.0.ip.0.address": "10.1.2.3/24"}
    result = collect(FakeSystem(tmp_path, VMWARE, variables=variables))
    assert result.addresses["public_ipv4"] == "10.1.2.3"


def test_properties_of_other_vms_of_a_vapp_are_ignored(tmp_path: Path) -> None:
    section = '<PropertySection><Property key="hostname" value="{}"/></PropertySection>'.format
    text = f"<Environment>{section('own')}<Entity>{section('other')}</Entity></Environment>"
    assert collect(FakeSystem(tmp_path, VMWARE, variables={"ovfEnv": text})).hostname == "own"
