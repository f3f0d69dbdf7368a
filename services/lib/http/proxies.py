"""Proxy selection that interprets the proxy variables like curl and Go.

A proxy that is configured but cannot be used is an error. A request never bypasses it.
"""

from __future__ import annotations

import ipaddress
import os
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from urllib.parse import SplitResult, unquote, urlsplit

from services.lib.http import socks
from services.lib.http.errors import HttpError
from services.lib.http.http1 import basic

PORTS = {"http": 80, "https": 443}

_SOCKS_PORT = 1080
_SYNTAX = "write it as SCHEME://HOST:PORT, with http, https, socks4, socks4a, socks5 or socks5h"


@dataclass(frozen=True, slots=True)
class Proxy:
    """A proxy server. Its string form does not include the login."""

    scheme: str
    host: str
    port: int
    login: tuple[str, str] | None = field(repr=False)

    @property
    def headers(self) -> dict[str, str]:
        """The headers for a request to an HTTP proxy."""
        return {"Proxy-Authorization": basic(self.login)} if self.login else {}

    def __str__(self) -> str:
        return f"{self.scheme}://{authority(self.host, self.port)}"


def environment() -> dict[str, str]:
    """Return the proxy variables by scheme: `http`, `https`, `all`, and `no` for `no_proxy`.

    A lowercase variable takes precedence over an uppercase one, even if it is empty.
    """
    variables = {}
    lowercase_last = sorted(os.environ, key=lambda name: name.endswith("_proxy"))
    for name in lowercase_last:
        if name.lower().endswith("_proxy"):
            variables[name.lower().removesuffix("_proxy")] = os.environ[name]
    return {scheme: value for scheme, value in variables.items() if value}


def select(url: SplitResult, variables: Mapping[str, str]) -> Proxy | None:
    """Return the proxy for a URL. Raises HttpError if the variable names none that can be used."""
    name = url.scheme if variables.get(url.scheme) else "all"
    text = variables.get(name, "").strip()
    if not text or is_direct(url.geturl(), variables.get("no", "")):
        return None
    lacks_a_slash = "://" not in text and re.match(r"(?i)(https?|socks\w*):/", text)
    if lacks_a_slash:
        # The message does not quote the value, because it may hold a password.
        raise HttpError(url.geturl(), f"the proxy in {name}_proxy cannot be used", _SYNTAX)
    scheme, _, rest = (text if "://" in text else f"http://{text}").partition("://")
    login, has_login, address = rest.rpartition("@")
    scheme = scheme.lower()
    try:
        parts = urlsplit(f"//{address}")
        host = parts.hostname
        port = parts.port or PORTS.get(scheme, _SOCKS_PORT)
    except ValueError:
        host = None
        port = 0
    if not host or scheme not in (*PORTS, *socks.SCHEMES):
        raise HttpError(
            url.geturl(),
            f"the proxy in {name}_proxy cannot be used: {scheme}://{address}",
            _SYNTAX,
        )
    user, _, password = login.partition(":")
    return Proxy(scheme, host, port, (unquote(user), unquote(password)) if has_login else None)


def authority(host: str, port: int) -> str:
    """Return `host:port` in ASCII, with brackets around an IPv6 address."""
    return f"[{host}]:{port}" if ":" in host else f"{host.encode('idna').decode()}:{port}"


def is_direct(url: str, no_proxy: str) -> bool:
    """Return whether `no_proxy` matches the host of a URL.

    Entries are separated by commas or spaces. An entry is one of:

    - `*`, which matches every host.
    - A domain, which includes its subdomains: `example.org`, `.example.org`, `*.example.org`.
    - An IP address, or a CIDR range such as `10.0.0.0/8` or `fd00::/8`.

    Domains and IP addresses can have a port: `example.org:8080`, `[::1]:8080`.
    """
    parts = urlsplit(url)
    host = (parts.hostname or "").rstrip(".")
    port = parts.port or PORTS.get(parts.scheme)
    return any(
        _entry_matches(entry, host, port) for entry in re.split(r"[\s,]+", no_proxy) if entry
    )


def _entry_matches(entry: str, host: str, port: int | None) -> bool:
    if entry == "*":
        return True
    name, entry_port = _split_port(entry.lower())
    if entry_port and int(entry_port) != port:
        return False
    try:
        network = ipaddress.ip_network(name, strict=False)
    except ValueError:
        name = name.removeprefix("*").strip(".")
        return bool(name) and f".{host}".endswith(f".{name}")
    try:
        address = ipaddress.ip_address(host.partition("%")[0])
    except ValueError:
        return False
    return address in network


def _split_port(entry: str) -> tuple[str, str]:
    """Split `host:1` or `[::1]:1` into host and port. The port of a bare `::1` is empty."""
    if bracketed := re.fullmatch(r"\[(.*)\](?::(\d+))?", entry):
        return bracketed[1], bracketed[2] or ""
    if plain := re.fullmatch(r"([^:]*):(\d+)", entry):
        return plain[1], plain[2]
    return entry, ""
