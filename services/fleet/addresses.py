"""The addresses of members: IP addresses or host names, without a port or brackets."""

from __future__ import annotations

import re
from ipaddress import ip_address

from services.lib.errors import StrakeError

_LABEL = r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?"
_HOST_NAME = re.compile(rf"(?=.{{1,253}}$)({_LABEL}\.)*(?![0-9]+$){_LABEL}")
"""Up to 253 characters of labels with dots between them. The last label is not a number."""


class AddressError(StrakeError):
    """A text is neither an IP address nor a host name."""


def parse(text: str) -> str:
    """Return the canonical form of an IP address or a host name. Raises AddressError."""
    host = text.strip().lower()
    bare = host.removeprefix("[").removesuffix("]")
    has_zone = "%" in bare  # As in fe80::1%eth0.
    if is_ip(bare) and not has_zone:
        return str(ip_address(bare))
    name = host.removesuffix(".")
    if _HOST_NAME.fullmatch(name):
        return name
    raise AddressError(
        f"{text.strip()!r} is not an IP address or a host name",
        "write it without a scheme or a port, such as 10.0.0.1 or one.example.com",
    )


def is_ip(host: str) -> bool:
    try:
        ip_address(host)
    except ValueError:
        return False
    return True
