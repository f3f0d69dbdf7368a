"""The DigitalOcean provider: one JSON metadata document, and the user data.

If DHCP is not enabled, the document contains the static network configuration. The service is still
reachable, because an interface without a DHCP lease falls back to a link-local address while it
keeps retrying.
"""

from __future__ import annotations

from collections.abc import Iterator

from services.config.sources.client import Provider, Request
from services.config.sources.decoding import (
    get_list,
    get_str,
    get_strings,
    is_true,
    lookup,
    parse_json,
)
from services.config.sources.link_values import mac_address
from services.config.sources.links import Link, address, plain_address, route
from services.config.sources.metadata import (
    Metadata,
    nonempty_addresses,
    valid_hostname,
    valid_keys,
)
from services.config.sources.network_files import links_to_metadata


def provider() -> Provider:
    """Request the metadata document and the user data."""
    notes: list[str] = []
    document = parse_json((yield Request("metadata/v1.json")), notes)
    user_data = yield Request("metadata/v1/user-data")
    keys, key_notes = valid_keys(get_strings(document, "public_keys"))
    public, private = (lookup(document, "interfaces", kind, 0) for kind in ("public", "private"))
    result = Metadata(
        platform="digitalocean",
        instance_id=get_str(document, "droplet_id"),
        user_data=user_data or None,
        hostname=valid_hostname(get_str(document, "hostname")),
        keys=keys,
        addresses=nonempty_addresses(
            public_ipv4=get_str(public, "ipv4", "ip_address"),
            public_ipv6=get_str(public, "ipv6", "ip_address"),
            private_ipv4=get_str(private, "ipv4", "ip_address"),
        ),
        notes=(*notes, *key_notes),
    )
    if document is None or is_true(document, "features", "dhcp_enabled"):
        return result
    return result.merge(links_to_metadata(lambda _: _links(document), [], "network settings"))


def _links(document: object) -> Iterator[Link]:
    """Yield the static configuration of each interface. Only public ones get a default route."""
    for kind in ("public", "private"):
        for index, interface in enumerate(get_list(document, "interfaces", kind)):
            ipv4 = lookup(interface, "ipv4")
            ipv6 = lookup(interface, "ipv6")
            anchor = lookup(interface, "anchor_ipv4")
            routed = (ipv4, ipv6) if kind == "public" else ()
            gateways = [get_str(item, "gateway") for item in routed if item]
            yield Link(
                name=f"{kind}{index}",
                mac=mac_address(get_str(interface, "mac")),
                addresses=tuple(_address(item) for item in (ipv4, ipv6, anchor) if item),
                routes=tuple(route("default", gateway) for gateway in gateways if gateway),
                nameservers=tuple(map(plain_address, get_strings(document, "dns", "nameservers"))),
            )


def _address(item: object) -> str:
    return address(get_str(item, "ip_address"), get_str(item, "netmask") or get_str(item, "cidr"))
