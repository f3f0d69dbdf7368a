"""Parsing of member URLs: `http://host:port`, `unix://path`, and with TLS `https` and `unixs`.

All flags, environment variables, config files and RPCs parse their URLs here, so they accept the
same syntax. `check_bindable` and `check_advertisable` add the rules for listen and advertise URLs.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable
from dataclasses import dataclass

_UNIX = re.compile(r"(unixs?):(?://)?([^?#]*)", re.IGNORECASE)
_HTTP = re.compile(r"(https?):(?://([^/?#]*))?([^?#]*)", re.IGNORECASE)
"""Its groups are the scheme, the authority (`user@host:port`) and the path."""
_HOST_PORT = re.compile(r"(\[[^\[\]\s%]*(?:%25[^\[\]\s]+)?\]|[^\[\]:%\s\\^`{|}]*):([0-9]*)")
"""Matches `host:2379`, `[::1]:2379`, and with a zone `[fe80::1%25eth0]:2379`."""
_AUTHORITY = re.compile(r"[^:]*:(?://)?(?:[^/?#]*@)?([^/?#]*).*")
"""Its group is the `host:port` of a URL with any scheme."""
_CONTROL = re.compile(r"[\0-\x1f\x7f]")
_MAX_PORT = 65535


@dataclass(frozen=True, slots=True)
class Address:
    """A socket address to dial or listen on: a host and port, or the path of a Unix socket."""

    host: str
    port: int
    tls: bool
    path: str = ""


def parse_url(text: str) -> tuple[str, Address]:
    """Parse a URL and return its normalized form and its socket address.

    The port range is not checked, because a URL that is only advertised is never dialed here.

    Raises:
        ValueError: the URL is malformed.
    """
    url = text.strip()
    if _CONTROL.search(url):
        raise ValueError(f"URL contains a control character: {url!r}")
    if unix := _UNIX.fullmatch(url):
        scheme = unix[1].lower()
        return scheme + url[len(scheme) :], Address("", 0, tls=scheme == "unixs", path=unix[2])
    parts = _HTTP.match(url)
    if parts is None:
        raise ValueError(f"URL scheme must be http, https, unix, or unixs: {url}")
    scheme, authority, path = parts.groups("")
    without_login = authority.rpartition("@")[2]
    host_port = _HOST_PORT.fullmatch(without_login)
    if host_port is None:
        raise ValueError(f'URL address does not have the form "host:port": {url}')
    if path:
        raise ValueError(f"URL must not contain a path: {url}")
    scheme = scheme.lower()
    host = host_port[1].strip("[]").replace("%25", "%")
    port = int(host_port[2] or 0)
    return scheme + url[len(scheme) :], Address(host, port, tls=scheme == "https")


def parse_urls(texts: Iterable[str]) -> tuple[str, ...]:
    """Validate and normalize URLs, and sort them so that all members store the same list.

    Raises:
        ValueError: the list is empty, or a URL is malformed.
    """
    urls = tuple(sorted(parse_url(text)[0] for text in texts))
    if not urls:
        raise ValueError("no URL is given")
    return urls


def address_of(url: str) -> Address:
    """Return the socket address of a URL.

    A trailing slash is tolerated, because earlier versions accepted and stored such URLs.

    Raises:
        ValueError: the URL is malformed, or its port is out of range.
    """
    address = parse_url(url.rstrip("/") if url.lower().startswith("http") else url)[1]
    if address.port > _MAX_PORT:
        raise ValueError(f"port {address.port} is out of range: {url}")
    return address


def check_bindable(urls: Iterable[str]) -> None:
    """Validate listen URLs.

    Host names are rejected, because a name may resolve to several addresses, or to none yet.

    Raises:
        ValueError: a host is neither an IP address nor `localhost`, or a port is out of range.
    """
    for url in urls:
        address = address_of(url)
        if not address.path and address.host != "localhost" and not _is_ip(address.host):
            raise ValueError(f"expected IP in URL for binding ({url})")


def check_advertisable(urls: Iterable[str]) -> None:
    """Validate advertise URLs.

    Raises:
        ValueError: a URL has no host or no port. Unix socket URLs need both as well.
    """
    for url in urls:
        host_port = _HOST_PORT.fullmatch(_AUTHORITY.sub(r"\1", url))
        if host_port is None or host_port[1] in ("", "[]"):
            raise ValueError(f'expected "host:port" to advertise ({url})')


def _is_ip(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return "%" not in host
