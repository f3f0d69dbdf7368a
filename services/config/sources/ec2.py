"""The Amazon EC2 provider, using IMDSv2.

The provider first gets a session token that is valid for six hours, and sends it with every
request. The default hop limit of 1 lets the machine get a token, but not its containers. There is
no fallback to IMDSv1, which users disable for security reasons.
"""

from __future__ import annotations

from collections.abc import Generator

from services.config.sources.client import Provider, Request
from services.config.sources.decoding import as_text
from services.config.sources.metadata import (
    Metadata,
    nonempty_addresses,
    valid_hostname,
    valid_keys,
)

_DATA = "latest/meta-data"


def provider() -> Provider:
    """Request the metadata. SSH keys come first, because login depends on them."""
    token = yield Request(
        "latest/api/token", "PUT", {"X-aws-ec2-metadata-token-ttl-seconds": "21600"}
    )
    if token is None:
        return Metadata("ec2", notes=("the metadata service returned no token: is it disabled?",))
    headers = {"X-aws-ec2-metadata-token": as_text(token)}

    def get(path: str) -> Generator[Request, bytes | None, bytes | None]:
        return (yield Request(path, headers=headers))

    keys = []
    # Each line is `INDEX=name`, and the key is at `INDEX/openssh-key`.
    for line in as_text((yield from get(f"{_DATA}/public-keys/"))).splitlines():
        index = line.partition("=")[0]
        keys += as_text((yield from get(f"{_DATA}/public-keys/{index}/openssh-key"))).splitlines()
    usable_keys, notes = valid_keys(keys)
    user_data = yield from get("latest/user-data")
    hostname = as_text((yield from get(f"{_DATA}/hostname")))
    return Metadata(
        platform="ec2",
        instance_id=as_text((yield from get(f"{_DATA}/instance-id"))),
        user_data=user_data or None,
        hostname=valid_hostname(hostname),
        keys=usable_keys,
        addresses=nonempty_addresses(
            private_ipv4=as_text((yield from get(f"{_DATA}/local-ipv4"))),
            public_ipv4=as_text((yield from get(f"{_DATA}/public-ipv4"))),
            public_ipv6=as_text((yield from get(f"{_DATA}/ipv6"))),
        ),
        notes=notes,
    )
