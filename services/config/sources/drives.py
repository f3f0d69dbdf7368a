"""The OpenStack config drive and cloud-init's NoCloud datasource.

OpenStack, Rackspace and KubeVirt label the drive `config-2`. Proxmox, libvirt's tools, and
hand-made ISO images or USB sticks use `cidata`.
"""

from __future__ import annotations

from collections.abc import Iterable

from services.config.sources import interfaces, network_config, network_data, openstack
from services.config.sources.decoding import (
    as_text,
    get_list,
    get_str,
    get_strings,
    lookup,
    parse_json,
    parse_yaml,
)
from services.config.sources.links import Link
from services.config.sources.metadata import (
    Metadata,
    nonempty_addresses,
    valid_hostname,
    valid_keys,
)
from services.config.sources.network_files import links_to_metadata
from services.config.sources.system import Files


def config_drive(read: Files, macs: list[str]) -> Metadata:
    """Read a config drive. Without network_data.json, use its Debian `interfaces` file, if any."""
    metadata = read(f"{openstack.LATEST}/meta_data.json")
    result = openstack.read(metadata, read(f"{openstack.LATEST}/user_data"))
    notes: list[str] = []
    ec2 = parse_json(read("ec2/latest/meta-data.json"), notes)
    addresses = nonempty_addresses(
        private_ipv4=get_str(ec2, "local-ipv4"), public_ipv4=get_str(ec2, "public-ipv4")
    )
    vendor = parse_json(read(f"{openstack.LATEST}/vendor_data.json"), notes)
    network = parse_json(read(f"{openstack.LATEST}/network_data.json"), notes)
    content_path = get_str(parse_json(metadata, []), "network_config", "content_path")

    def links(notes: list[str]) -> Iterable[Link]:
        if network:
            return network_data.read(network, notes)
        text = as_text(read(f"openstack/{content_path.strip('/')}")) if content_path else ""
        return interfaces.read(text, notes)

    return result.merge(
        Metadata(
            vendor_data=get_str(vendor, "cloud-init").encode() or None,
            addresses=addresses,
            notes=tuple(notes),
        )
    ).merge(links_to_metadata(links, macs, "network settings"))


def no_cloud(read: Files, macs: list[str]) -> Metadata:
    """Read a NoCloud drive. Any one of its files is sufficient."""
    notes: list[str] = []
    metadata = parse_yaml(read("meta-data"), notes, "meta-data")
    keys, key_notes = valid_keys(public_keys(metadata))
    network = parse_yaml(read("network-config"), notes, "network-config")
    debian_interfaces = get_str(metadata, "network-interfaces")

    def links(notes: list[str]) -> Iterable[Link]:
        if network:
            return network_config.read(network, notes)
        return interfaces.read(debian_interfaces, notes)

    return Metadata(
        platform="nocloud",
        instance_id=get_str(metadata, "instance-id"),
        user_data=read("user-data") or None,
        vendor_data=read("vendor-data") or None,
        hostname=valid_hostname(
            get_str(metadata, "local-hostname") or get_str(metadata, "hostname")
        ),
        keys=keys,
        notes=(*notes, *key_notes),
    ).merge(links_to_metadata(links, macs, "network-config"))


def public_keys(metadata: object) -> Iterable[str]:
    """Yield the SSH keys of cloud-init's metadata, under any of the names that it accepts.

    A value is a string, a list, or a flat or EC2-style mapping.
    """
    for name in ("public-keys", "public_keys", "public-keys-data", "public_keys_data"):
        found = lookup(metadata, name)
        entries: list[object] = [found] if isinstance(found, str) else get_list(found)
        for entry in entries:
            nested = lookup(entry, "openssh-key")
            yield from get_strings(nested if nested else entry)
