"""Vultr: one document, and the user data beside it."""

from __future__ import annotations

from services.config.sources.client import Conversation, Request
from services.config.sources.decoding import document, items, word, words
from services.config.sources.metadata import Metadata, host_name, known, valid_keys


def conversation() -> Conversation:
    """Asks for the metadata document and the user data."""
    notes: list[str] = []
    found = document((yield Request("v1.json")), notes)
    user_data = yield Request("latest/user-data")
    keys, wrong = valid_keys(words(found, "public-keys"))
    # Older documents have `networktype`, newer ones `network-type`.
    ports = {
        word(port, "network-type") or word(port, "networktype"): port
        for port in reversed(items(found, "interfaces"))
    }
    public, private = ports.get("public"), ports.get("private")
    return Metadata(
        platform="vultr",
        user_data=user_data or None,
        hostname=host_name(word(found, "hostname")),
        keys=keys,
        addresses=known(
            public_ipv4=word(public, "ipv4", "address"),
            public_ipv6=word(public, "ipv6", "address"),
            private_ipv4=word(private, "ipv4", "address"),
        ),
        notes=(*notes, *wrong),
    )
