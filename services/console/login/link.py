"""Login links, and the address on which the web console listens."""

from __future__ import annotations

import ipaddress
import re
from dataclasses import dataclass
from urllib.parse import quote, urlencode

_PAGE = "/cockpit/static/token.html"
_TCP = re.compile(r"^\[?([0-9a-f.:]+?)\]?:(\d+)(?:%\S+)? \(Stream\)$", re.MULTILINE)
"""A TCP socket as `systemctl show` prints it, such as `[::]:9090 (Stream)`."""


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


def setting(config: str, name: str) -> str:
    """Return a key of the section WebService in cockpit.conf(5), whose names ignore case."""
    section = value = ""
    for line in map(str.strip, config.splitlines()):
        key, _, text = line.partition("=")
        if line.startswith("["):
            section = line.lower()
        elif section == "[webservice]" and key.strip().lower() == name.lower():
            value = text.strip()
    return value


def origin(config: str) -> str:
    """Return the first HTTPS or HTTP origin that Cockpit accepts, if the owner has limited them."""
    allowed = setting(config, "Origins").split()
    return next((url for url in allowed if re.fullmatch(r"https?://[\w.:-]+", url)), "")


def login_path(user: str, token: str, url_root: str = "") -> str:
    """Return a login link without its origin. The token is in the fragment, so no log has it."""
    prefix = quote(f"/{url_root.strip('/')}".rstrip("/"), safe="/%")
    return f"{prefix}{_PAGE}#{urlencode({'user': user, 'token': token})}"
