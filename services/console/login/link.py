"""Login links, and the address on which the web console listens."""

from __future__ import annotations

import ipaddress
import re
from dataclasses import dataclass
from urllib.parse import urlencode

_PAGE = "/cockpit/static/token.html"
_TCP = re.compile(r"^\[?([0-9a-f.:]+?)\]?:(\d+)(?:%\S+)? \(Stream\)$", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class Listener:
    """A TCP socket. `address` is empty if it listens on all addresses."""

    address: str
    port: int

    @property
    def local(self) -> str:
        """The `HOST:PORT` at which the machine itself reaches the socket."""
        return authority(self.address or "127.0.0.1", self.port)


def listener(listen: str) -> Listener | None:
    """Return the first TCP socket in the property `Listen` of a socket unit, if there is one."""
    match = _TCP.search(listen)
    if match is None:
        return None
    return Listener(
        "" if ipaddress.ip_address(match[1]).is_unspecified else match[1], int(match[2])
    )


def authority(host: str, port: int) -> str:
    """Return `HOST:PORT`, with an IPv6 address in brackets."""
    return f"[{host.strip('[]')}]:{port}" if ":" in host else f"{host}:{port}"


def login_path(user: str, token: str) -> str:
    """Return a login link without its origin. The token is in the fragment, so no log has it."""
    return f"{_PAGE}#{urlencode({'user': user, 'token': token})}"
