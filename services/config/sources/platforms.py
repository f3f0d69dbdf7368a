"""Detects the platform from DMI fields, and lists each platform's metadata service.

Only the platforms in this table have a metadata service, and only the detected platform's URLs are
ever contacted. Local datasources (`local` in this package) work on all platforms.
"""

from __future__ import annotations

from dataclasses import dataclass

from services.config.sources.system import System

_LINK_LOCAL = "http://169.254.169.254"


@dataclass(frozen=True, slots=True)
class Platform:
    """A cloud or hypervisor.

    `dmi_prefixes` are pairs of a DMI field and a lowercase prefix of its value. One must match.
    `metadata_urls` are alternative base URLs of the metadata service. `time_servers` are NTP
    servers that need no route to the internet. If there is a `product`, the DMI field
    `product_name` must begin with it too.
    """

    name: str
    dmi_prefixes: tuple[tuple[str, str], ...] = ()
    metadata_urls: tuple[str, ...] = ()
    time_servers: tuple[str, ...] = ()
    product: str = ""


PLATFORMS = (
    Platform(
        "ec2",
        # The Xen types have the vendor Xen, and a BIOS version such as 4.11.amazon.
        (
            ("sys_vendor", "amazon ec2"),
            ("bios_version", "4.2.amazon"),
            ("bios_version", "4.11.amazon"),
        ),
        (_LINK_LOCAL, "http://[fd00:ec2::254]"),
        ("169.254.169.123", "fd00:ec2::123"),
    ),
    Platform(
        "gce",
        (("product_name", "google compute engine"), ("product_serial", "googlecloud-")),
        (_LINK_LOCAL, "http://[fd20:ce::254]"),
        ("169.254.169.254", "fd20:ce::254"),
    ),
    Platform("azure", (("chassis_asset_tag", "7783-7084-3265-9085-8269-3286-77"),), (_LINK_LOCAL,)),
    Platform("digitalocean", (("sys_vendor", "digitalocean"),), (_LINK_LOCAL,)),
    # Hetzner's dedicated servers can have the same vendor, and have no metadata service.
    Platform("hetzner", (("sys_vendor", "hetzner"),), (_LINK_LOCAL,), product="vServer"),
    Platform("vultr", (("sys_vendor", "vultr"),), (_LINK_LOCAL,)),
    Platform(
        "openstack",
        (
            ("product_name", "openstack nova"),
            ("product_name", "openstack compute"),
            ("chassis_asset_tag", "openstack nova"),
            ("chassis_asset_tag", "openstack compute"),
            ("chassis_asset_tag", "huaweicloud"),
            ("chassis_asset_tag", "opentelekomcloud"),
            ("chassis_asset_tag", "samsung cloud platform"),
            ("chassis_asset_tag", "sap ccloud vm"),
        ),
        (_LINK_LOCAL, "http://[fe80::a9fe:a9fe]"),
    ),
    Platform("vmware", (("sys_vendor", "vmware"),)),
)

MACHINE = Platform("machine")
"""The fallback for all other platforms, such as QEMU, Proxmox, VirtualBox and bare metal."""


def platform(system: System) -> Platform:
    """Detect the platform from DMI fields, without any network request."""
    for row in PLATFORMS:
        matches = (system.dmi(field).lower().startswith(start) for field, start in row.dmi_prefixes)
        if any(matches) and system.dmi("product_name").startswith(row.product):
            return row
    return MACHINE
