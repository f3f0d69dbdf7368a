"""The OpenStack provider. The config drive and the metadata service have the same files.

The files are under `openstack/latest/`. IP addresses come from the service's EC2-compatible API,
which may be unavailable.
"""

from __future__ import annotations

from services.config.sources import network_data
from services.config.sources.client import Provider, Request
from services.config.sources.decoding import as_text, get_str, get_strings, parse_json
from services.config.sources.metadata import (
    Metadata,
    nonempty_addresses,
    valid_hostname,
    valid_keys,
)
from services.config.sources.network_files import links_to_metadata

LATEST = "openstack/latest"


def provider() -> Provider:
    """Request the metadata, the user data, the network configuration and the IP addresses."""
    metadata = yield Request(f"{LATEST}/meta_data.json")
    result = read(metadata, (yield Request(f"{LATEST}/user_data")))
    notes: list[str] = []
    network = parse_json((yield Request(f"{LATEST}/network_data.json")), notes)
    private = yield Request("latest/meta-data/local-ipv4", is_optional=True)
    public = yield Request("latest/meta-data/public-ipv4", is_optional=True)
    addresses = nonempty_addresses(private_ipv4=as_text(private), public_ipv4=as_text(public))
    return result.merge(Metadata(addresses=addresses, notes=tuple(notes))).merge(
        links_to_metadata(lambda notes: network_data.read(network, notes), [], "network settings")
    )


def read(metadata: bytes | None, user_data: bytes | None) -> Metadata:
    """Build the metadata from the contents of `meta_data.json` and `user_data`."""
    notes: list[str] = []
    document = parse_json(metadata, notes)
    keys, key_notes = valid_keys(
        line for value in get_strings(document, "public_keys") for line in value.splitlines()
    )
    return Metadata(
        platform="openstack",
        instance_id=get_str(document, "uuid"),
        user_data=user_data or None,
        hostname=valid_hostname(get_str(document, "hostname") or get_str(document, "name")),
        keys=keys,
        notes=(*notes, *key_notes),
    )
