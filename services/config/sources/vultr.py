"""The Vultr provider: one JSON metadata document, and the user data.

Only the first interface has DHCP. The addresses of VPC interfaces, and additional addresses of any
interface, come from the document.
"""

from __future__ import annotations

from collections.abc import Iterator

from services.config.sources import link_values
from services.config.sources.client import Provider, Request
from services.config.sources.decoding import get_list, get_str, get_strings, parse_json
from services.config.sources.link_values import Entry
from services.config.sources.links import Link, address
from services.config.sources.metadata import (
    Metadata,
    nonempty_addresses,
    valid_hostname,
    valid_keys,
)
from services.config.sources.network_files import links_to_metadata
from services.config.sources.network_v1 import read_routes


def provider() -> Provider:
    """Request the metadata document and the user data."""
    notes: list[str] = []
    document = parse_json((yield Request("v1.json")), notes)
    user_data = yield Request("latest/user-data")
    keys, key_notes = valid_keys(get_strings(document, "public-keys"))
    # Older documents have `networktype`, newer ones `network-type`. The first of a type wins.
    interfaces = {
        get_str(interface, "network-type") or get_str(interface, "networktype"): interface
        for interface in reversed(get_list(document, "interfaces"))
    }
    public = interfaces.get("public")
    private = interfaces.get("private")
    network = links_to_metadata(lambda notes: _links(document, notes), [], "network settings")
    return Metadata(
        platform="vultr",
        instance_id=get_str(document, "instance-v2-id") or get_str(document, "instanceid"),
        user_data=user_data or None,
        hostname=valid_hostname(get_str(document, "hostname")),
        keys=keys,
        addresses=nonempty_addresses(
            public_ipv4=get_str(public, "ipv4", "address"),
            public_ipv6=get_str(public, "ipv6", "address"),
            private_ipv4=get_str(private, "ipv4", "address"),
        ),
        files=network.files,
        notes=(*notes, *key_notes, *network.notes),
    )


def _links(document: object, notes: list[str]) -> Iterator[Link]:
    for index, entry in enumerate(Entry(document, "", notes).children("interfaces")):
        is_first = index == 0
        if not is_first and entry.flag("unconfigured"):
            continue
        link = Link(
            name=f"eth{index}",
            mac=entry.require("mac", link_values.mac_address),
            dhcp4=is_first,
            accept_ra=entry.flag("accept-ra"),
            routes=tuple(read_routes(entry)),
            options=entry.options({"mtu": ("Link.MTUBytes", link_values.mtu)}),
        )
        ipv4 = entry.child("ipv4")
        ipv6 = entry.child("ipv6")
        static = [] if is_first else [ipv4]
        for item in (*static, *ipv4.children("additional"), *ipv6.children("additional")):
            if host := item.text("address", "network"):
                link.addresses += (address(host, item.text("netmask", "prefix")),)
                link.routes += tuple(read_routes(item))
        yield link
