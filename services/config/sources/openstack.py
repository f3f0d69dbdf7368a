"""OpenStack: the same files on a config drive and from the metadata service.

`openstack/latest/` has them; the machine's addresses are known to the part of the service that
speaks as EC2 does, which may be missing.
"""

from __future__ import annotations

from services.config.sources.client import Conversation, Request
from services.config.sources.decoding import document, text, word, words
from services.config.sources.metadata import Metadata, host_name, known, valid_keys

LATEST = "openstack/latest"


def conversation() -> Conversation:
    """The metadata service."""
    metadata = yield Request(f"{LATEST}/meta_data.json")
    found = read(metadata, (yield Request(f"{LATEST}/user_data")))
    private = yield Request("latest/meta-data/local-ipv4")
    public = yield Request("latest/meta-data/public-ipv4")
    addresses = known(private_ipv4=text(private), public_ipv4=text(public))
    return found.then(Metadata(addresses=addresses))


def read(metadata: bytes | None, user_data: bytes | None) -> Metadata:
    """What the files say."""
    notes: list[str] = []
    found = document(metadata, notes)
    keys, wrong = valid_keys(
        line for value in words(found, "public_keys") for line in value.splitlines()
    )
    return Metadata(
        platform="openstack",
        user_data=user_data or None,
        hostname=host_name(word(found, "hostname") or word(found, "name")),
        keys=keys,
        notes=(*notes, *wrong),
    )
