"""The Hetzner Cloud provider: YAML metadata, and the user data.

DHCP assigns only IPv4 addresses. The IPv6 address comes from the metadata.
"""

from __future__ import annotations

from services.config.sources import network_config
from services.config.sources.client import Provider, Request
from services.config.sources.decoding import get_str, get_strings, lookup, parse_yaml
from services.config.sources.metadata import (
    Metadata,
    nonempty_addresses,
    valid_hostname,
    valid_keys,
)
from services.config.sources.network_files import links_to_metadata

_METADATA = "hetzner/v1/metadata"


def provider() -> Provider:
    """Request the metadata, the user data and the list of private networks."""
    notes: list[str] = []
    document = parse_yaml((yield Request(_METADATA)), notes, "the metadata")
    user_data = yield Request("hetzner/v1/userdata")
    private = parse_yaml(
        (yield Request(f"{_METADATA}/private-networks")), notes, "private-networks"
    )
    keys, key_notes = valid_keys(get_strings(document, "public-keys"))
    addresses = nonempty_addresses(
        public_ipv4=get_str(document, "public-ipv4"),
        private_ipv4=get_str(private, 0, "ip"),
    )
    return Metadata(
        platform="hetzner",
        instance_id=get_str(document, "instance-id"),
        user_data=user_data or None,
        hostname=valid_hostname(get_str(document, "hostname")),
        keys=keys,
        addresses=addresses,
        notes=(*notes, *key_notes),
    ).merge(
        links_to_metadata(
            lambda notes: network_config.read(lookup(document, "network-config"), notes),
            [],
            "network-config",
        )
    )
