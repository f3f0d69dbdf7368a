"""Amazon EC2: the instance metadata service, version 2.

A token that lasts six hours comes first, and all questions carry it. The service gives the token
to who is one hop away, unless the instance's owner allows more: a machine asks for itself, its
containers do not. Version 1 knows no token; it is never asked, as owners forbid it for a reason.
"""

from __future__ import annotations

from collections.abc import Generator

from services.config.sources.client import Conversation, Request
from services.config.sources.decoding import text
from services.config.sources.metadata import Metadata, host_name, known, valid_keys

_DATA = "latest/meta-data"


def conversation() -> Conversation:
    """Keys first: without them nobody gets in."""
    token = yield Request(
        "latest/api/token", "PUT", {"X-aws-ec2-metadata-token-ttl-seconds": "21600"}
    )
    if token is None:
        return Metadata("ec2", notes=("the metadata service gives no token: is it switched off?",))
    headers = {"X-aws-ec2-metadata-token": text(token)}

    def ask(path: str) -> Generator[Request, bytes | None, bytes | None]:
        return (yield Request(path, headers=headers))

    keys = []
    # Each line is `0=name`, for openssh-key below `0`.
    for line in text((yield from ask(f"{_DATA}/public-keys/"))).splitlines():
        number = line.partition("=")[0]
        keys += text((yield from ask(f"{_DATA}/public-keys/{number}/openssh-key"))).splitlines()
    good, notes = valid_keys(keys)
    user_data = yield from ask("latest/user-data")
    hostname = text((yield from ask(f"{_DATA}/hostname")))
    return Metadata(
        platform="ec2",
        user_data=user_data or None,
        hostname=host_name(hostname),
        keys=good,
        addresses=known(
            private_ipv4=text((yield from ask(f"{_DATA}/local-ipv4"))),
            public_ipv4=text((yield from ask(f"{_DATA}/public-ipv4"))),
            public_ipv6=text((yield from ask(f"{_DATA}/ipv6"))),
        ),
        notes=notes,
    )
