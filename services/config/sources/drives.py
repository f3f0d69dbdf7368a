"""Drives that a hypervisor adds to a machine: OpenStack's config drive, and cloud-init's NoCloud.

OpenStack, Rackspace and KubeVirt label theirs `config-2`; Proxmox, libvirt's tools and people with
`genisoimage` or a USB stick take `cidata`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from services.config.sources import openstack
from services.config.sources.decoding import at, document, items, text, word, words, yaml
from services.config.sources.metadata import Metadata, host_name, known, valid_keys
from services.config.sources.networkd import Link, counted, files, known_addresses
from services.config.sources.system import Files


def config_drive(read: Files, macs: list[str]) -> Metadata:
    """What OpenStack's files say, and Debian's where the drive has them for the network."""
    metadata = read(f"{openstack.LATEST}/meta_data.json")
    found = openstack.read(metadata, read(f"{openstack.LATEST}/user_data"))
    notes: list[str] = []
    ec2 = document(read("ec2/latest/meta-data.json"), notes)
    addresses = known(private_ipv4=word(ec2, "local-ipv4"), public_ipv4=word(ec2, "public-ipv4"))
    vendor = document(read(f"{openstack.LATEST}/vendor_data.json"), notes)
    network = document(read(f"{openstack.LATEST}/network_data.json"), notes)
    place = word(document(metadata, []), "network_config", "content_path")

    def links() -> Iterable[Link]:
        from services.config.sources import interfaces, network_data

        if network:
            return network_data.read(network)
        return interfaces.read(text(read(f"openstack/{place.strip('/')}")) if place else "")

    return found.then(
        Metadata(
            vendor_data=word(vendor, "cloud-init").encode() or None,
            addresses=addresses,
            notes=tuple(notes),
        )
    ).then(with_links(links, macs, "network settings"))


def no_cloud(read: Files, macs: list[str]) -> Metadata:
    """Files at the top of the drive; only `user-data` or `meta-data` has to be there."""
    notes: list[str] = []
    metadata = yaml(read("meta-data"), notes, "meta-data")
    keys, wrong = valid_keys(_keys(metadata))
    network = yaml(read("network-config"), notes, "network-config")
    old = word(metadata, "network-interfaces")

    def links() -> Iterable[Link]:
        from services.config.sources import interfaces, network_config

        return network_config.read(network) if network else interfaces.read(old)

    return Metadata(
        platform="nocloud",
        user_data=read("user-data") or None,
        vendor_data=read("vendor-data") or None,
        hostname=host_name(word(metadata, "local-hostname") or word(metadata, "hostname")),
        keys=keys,
        notes=(*notes, *wrong),
    ).then(with_links(links, macs, "network-config"))


def with_links(links: Callable[[], Iterable[Link]], macs: list[str], name: str) -> Metadata:
    """Network settings as files and addresses; a note says why they cannot be."""
    try:
        found = tuple(counted(links(), macs))
        return Metadata(files=files(found), addresses=known_addresses(found))
    except ValueError as error:
        return Metadata(notes=(f"{name}: {error}: the network is set up by DHCP",))


def _keys(metadata: object) -> Iterable[str]:
    """`public-keys` is a text, a list, or a mapping from names to either, also as EC2 nests it."""
    found = at(metadata, "public-keys") or at(metadata, "public_keys")
    entries: list[object] = [found] if isinstance(found, str) else items(found)
    for entry in entries:
        nested = at(entry, "openssh-key")
        yield from words(nested if nested else entry)
