"""Mock config drives: the disks through which clouds and hypervisors pass instance metadata."""

from __future__ import annotations

import base64
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from xml.sax.saxutils import quoteattr

from tests.harness.mocks.clouds import iso, udf
from tests.harness.mocks.clouds.instance import Instance
from tests.harness.mocks.clouds.openstack import files as openstack_files

_PROXMOX_NETWORK = """\
version: 1
config:
    - type: physical
      name: eth0
      mac_address: '{mac}'
      subnets:
      - type: static
        address: '{address}'
        netmask: '255.255.255.0'
        gateway: '{gateway}'
    - type: nameserver
      address:
      - '192.0.2.53'
      search:
      - 'example.internal'
"""
_OVF = """\
<?xml version="1.0" encoding="UTF-8"?>
<Environment xmlns="http://schemas.dmtf.org/ovf/environment/1"
    xmlns:oe="http://schemas.dmtf.org/ovf/environment/1" oe:id="">
  <PlatformSection><Kind>VMware ESXi</Kind><Vendor>VMware, Inc.</Vendor></PlatformSection>
  <PropertySection>
{properties}  </PropertySection>
</Environment>
"""
_AZURE = """\
<?xml version="1.0" encoding="utf-8"?>
<ns0:Environment xmlns="http://schemas.dmtf.org/ovf/environment/1"
    xmlns:ns0="http://schemas.dmtf.org/ovf/environment/1"
    xmlns:ns1="http://schemas.microsoft.com/windowsazure">
  <ns1:ProvisioningSection>
    <ns1:Version>1.0</ns1:Version>
    <ns1:LinuxProvisioningConfigurationSet>
      <ns1:ConfigurationSetType>LinuxProvisioningConfiguration</ns1:ConfigurationSetType>
      <ns1:UserName>owner</ns1:UserName>
      <ns1:DisableSshPasswordAuthentication>true</ns1:DisableSshPasswordAuthentication>
      <ns1:HostName>{hostname}</ns1:HostName>
      <ns1:CustomData>{data}</ns1:CustomData>
    </ns1:LinuxProvisioningConfigurationSet>
  </ns1:ProvisioningSection>
</ns0:Environment>
"""


@dataclass(frozen=True, slots=True)
class Disk:
    """A labelled file system. `image` builds it, and is either `iso.image` or `udf.image`."""

    label: str
    files: Mapping[str, bytes]
    image: Callable[[str, Mapping[str, bytes]], bytes] = iso.image

    def write(self, path: Path) -> None:
        """Write the file system to a raw disk image."""
        path.write_bytes(self.image(self.label, self.files))


def config_drive(instance: Instance) -> Disk:
    """Return an OpenStack config drive."""
    return Disk("config-2", openstack_files(instance))


def proxmox(instance: Instance, user: str = "", password: str = "") -> Disk:
    """Return a Proxmox cloud-init drive, with a static IP and with SSH keys in the user data.

    `user` and `password` are the fields of the Cloud-Init tab. Proxmox stores a hashed password.
    """
    gateway = f"{instance.private_ipv4.rpartition('.')[0]}.1"
    network = _PROXMOX_NETWORK.format(
        mac=instance.mac, address=instance.private_ipv4, gateway=gateway
    )
    files = {
        "meta-data": b"instance-id: 15a9919cb91024fbd1d70fa07f0efa749cbba03b\n",
        "network-config": network.encode(),
        "user-data": _proxmox_user_data(instance, user, password).encode(),
        "vendor-data": b"",
    }
    return Disk("cidata", files)


def _proxmox_user_data(instance: Instance, user: str, password: str) -> str:
    lines = [
        "#cloud-config",
        f"hostname: {instance.hostname.partition('.')[0]}",
        "manage_etc_hosts: true",
        f"fqdn: {instance.hostname}",
        user and f"user: {user}",
        "disable_root: False" if user == "root" else "",
        password and f"password: {password}",
        "ssh_authorized_keys:" if instance.keys else "",
        *(f"  - {key}" for key in instance.keys),
        "chpasswd:\n  expire: False",
        "" if user == "root" else "users:\n  - default",
        "package_upgrade: true",
    ]
    return "".join(f"{line}\n" for line in lines if line)


def no_cloud(instance: Instance) -> Disk:
    """Return a NoCloud seed drive, as described in cloud-init's documentation."""
    keys = "".join(f"  - {key}\n" for key in instance.keys)
    metadata = f"instance-id: iid-1\nlocal-hostname: {instance.hostname}\npublic-keys:\n{keys}"
    return Disk("cidata", {"meta-data": metadata.encode(), "user-data": instance.user_data})


def azure(instance: Instance) -> Disk:
    """Return Azure's provisioning disk, which is attached until the machine reports ready."""
    data = base64.b64encode(instance.user_data).decode()
    hostname = instance.hostname.partition(".")[0]
    environment = _AZURE.format(hostname=hostname, data=data)
    return Disk("rd_rdfe_stable", {"ovf-env.xml": environment.encode()}, udf.image)


def ovf(instance: Instance) -> Disk:
    """Return VMware's OVF environment disk, which holds the properties of an imported OVF."""
    return Disk("OVF ENV", {"ovf-env.xml": ovf_environment(instance).encode()})


def ovf_environment(instance: Instance) -> str:
    """Return an OVF environment document. VMware also provides it as `guestinfo.ovfEnv`."""
    data = base64.b64encode(instance.user_data).decode()
    properties = {
        "guestinfo.hostname": instance.hostname,
        "guestinfo.coreos.config.data": data,
        "guestinfo.coreos.config.data.encoding": "base64",
    }
    return _OVF.format(
        properties="".join(
            f"    <Property oe:key={quoteattr(key)} oe:value={quoteattr(value)}/>\n"
            for key, value in properties.items()
        )
    )
