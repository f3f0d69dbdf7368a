"""Hetzner Cloud: metadata in YAML, and the user data beside it.

DHCP gives addresses of IPv4 alone; that of IPv6 is in the metadata.
"""

from __future__ import annotations

from services.config.sources import network_config
from services.config.sources.client import Conversation, Request
from services.config.sources.decoding import at, word, words, yaml
from services.config.sources.drives import with_links
from services.config.sources.metadata import Metadata, host_name, known, valid_keys

_METADATA = "hetzner/v1/metadata"


def conversation() -> Conversation:
    """Addresses of private networks have a document of their own."""
    notes: list[str] = []
    found = yaml((yield Request(_METADATA)), notes, "the metadata")
    user_data = yield Request("hetzner/v1/userdata")
    private = yaml((yield Request(f"{_METADATA}/private-networks")), notes, "private-networks")
    keys, wrong = valid_keys(words(found, "public-keys"))
    addresses = known(
        public_ipv4=word(found, "public-ipv4"),
        private_ipv4=word(private, 0, "ip"),
    )
    return Metadata(
        platform="hetzner",
        user_data=user_data or None,
        hostname=host_name(word(found, "hostname")),
        keys=keys,
        addresses=addresses,
        notes=(*notes, *wrong),
    ).then(
        with_links(lambda: network_config.read(at(found, "network-config")), [], "network-config")
    )
