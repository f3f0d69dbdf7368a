"""DigitalOcean: one document, and the user data beside it.

Where the document does not promise DHCP, it has the addresses. The service is found without one: a
port that gets no answer gives itself a link-local address, and tries on.
"""

from __future__ import annotations

from collections.abc import Iterator

from services.config.sources.client import Conversation, Request
from services.config.sources.decoding import at, document, is_on, items, word, words
from services.config.sources.metadata import Metadata, host_name, known, valid_keys

TYPE_CHECKING = False  # `typing` takes long to load
if TYPE_CHECKING:
    from services.config.sources.networkd import Link


def conversation() -> Conversation:
    """Asks for the metadata document and the user data."""
    notes: list[str] = []
    found = document((yield Request("metadata/v1.json")), notes)
    user_data = yield Request("metadata/v1/user-data")
    keys, wrong = valid_keys(words(found, "public_keys"))
    public, private = (at(found, "interfaces", kind, 0) for kind in ("public", "private"))
    result = Metadata(
        platform="digitalocean",
        user_data=user_data or None,
        hostname=host_name(word(found, "hostname")),
        keys=keys,
        addresses=known(
            public_ipv4=word(public, "ipv4", "ip_address"),
            public_ipv6=word(public, "ipv6", "ip_address"),
            private_ipv4=word(private, "ipv4", "ip_address"),
        ),
        notes=(*notes, *wrong),
    )
    if found is None or is_on(found, "features", "dhcp_enabled"):
        return result
    from services.config.sources.drives import with_links

    return result.then(with_links(lambda: _links(found), [], "network settings"))


def _links(found: object) -> Iterator[Link]:
    """Public ports have the way to everywhere, private ones their own network."""
    from services.config.sources.networkd import Link, address, default_route

    for kind in ("public", "private"):
        for number, port in enumerate(items(found, "interfaces", kind)):
            settings = [at(port, name) for name in ("ipv4", "ipv6", "anchor_ipv4")]
            there = [one for one in settings if one]
            gateways = [word(one, "gateway") for one in settings[:2] if one and kind == "public"]
            yield Link(
                name=f"{kind}{number}",
                mac=word(port, "mac").lower(),
                addresses=tuple(
                    address(word(one, "ip_address"), word(one, "netmask") or word(one, "cidr"))
                    for one in there
                ),
                routes=tuple(map(default_route, filter(None, gateways))),
                nameservers=tuple(words(found, "dns", "nameservers")),
            )
