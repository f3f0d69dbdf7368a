"""Datasources: get SSH keys, hostname, addresses and user data from the platform.

    system = System()
    current = platform(system)             # detected from DMI, without network requests
    metadata = local(current, system)      # config drives, files, hypervisor interfaces
    metadata = metadata.merge(network(current, system, Client(current.metadata_urls)))
    azure.report_ready(Client(azure.WIRE_SERVER))    # on Azure

User data comes from the first datasource that has any. SSH keys from all datasources are merged. If
a datasource fails, `Metadata.complete` is False and `notes` has the reason, so a retry may help.

The parts, from top to bottom:

    offline, online                      the order of the datasources, without and with a network
    brand_default                        the config in the image, for a machine that gets no other
    erase                                erases an applied first-boot config from VMware's guestinfo
    guestinfo, drives                    VMware's guestinfo; the OpenStack config drive and NoCloud
    azure, digitalocean, ec2, gce, hetzner, openstack, vultr
                                         one provider for each cloud
    client                               runs a provider against its metadata service, with retries
    platforms, locations                 detect the platform; the paths and URLs of user data
    network_config, network_v1, network_v2, network_data, interfaces
                                         parse the network configuration of cloud-init, OpenStack
                                         and Debian
    key_files                            parses NetworkManager's connection profiles
    network_files, networkd              turn parsed links into metadata, and into networkd's files
    link_parameters, link_values, links  what those parsers share, and the model that they produce
    system                               the kernel's view of the machine: files, DMI fields, drives
                                         and interfaces
    vmware_rpc, ovf, volume_labels       VMware's guest RPC; `ovf-env.xml`; the labels of drives
    metadata, decoding                   what datasources return; lenient access to their documents
"""

from __future__ import annotations

from services.config.sources import offline, online
from services.config.sources.client import Client
from services.config.sources.erase import erase_applied_config
from services.config.sources.metadata import Metadata, SourceError
from services.config.sources.platforms import MACHINE, PLATFORMS, Platform, platform
from services.config.sources.system import System

__all__ = [
    "MACHINE",
    "PLATFORMS",
    "Metadata",
    "Platform",
    "SourceError",
    "System",
    "erase_applied_config",
    "is_online",
    "local",
    "network",
    "platform",
]


def local(current: Platform, system: System) -> Metadata:
    """Return the metadata that is available without a network."""
    return offline.collect(current, system)


def is_online(current: Platform, system: System) -> bool:
    """Return whether there is a metadata service or a config URL to query."""
    return bool(current.metadata_urls) or online.has_config_urls(current, system)


def network(
    current: Platform, system: System, client: Client, progress: online.Progress | None = None
) -> Metadata:
    """Return the metadata from the platform's metadata service and from config URLs.

    `client` connects to the metadata service: `Client(current.metadata_urls)` on a machine, or a
    client for a mock in tests.

    If `progress` is given, an unavailable config URL is retried without end, as in Ignition, and
    `progress` receives messages about the wait. On a machine with a metadata service, the retries
    are limited even then, because they hold up the SSH keys from that service.
    """
    return online.collect(current, system, client, progress)
