"""The IP addresses of this machine."""

from __future__ import annotations

import re
from ipaddress import IPv6Address, ip_address
from pathlib import Path

_LOCAL_IPV4 = re.compile(r"-- ([\d.]+)\n\s+/32 host LOCAL")


def own_addresses() -> tuple[str, ...]:
    """Return the addresses of all interfaces, IPv4 first, without loopback and link-local ones."""
    found = [ip_address(text) for text in _LOCAL_IPV4.findall(_read("fib_trie"))]
    found += [IPv6Address(int(line.split()[0], 16)) for line in _read("if_inet6").splitlines()]
    usable = (str(ip) for ip in found if not (ip.is_loopback or ip.is_link_local))
    return tuple(dict.fromkeys(usable))


def _read(name: str) -> str:
    try:
        return Path("/proc/net", name).read_text()
    except FileNotFoundError:  # The kernel was booted without this protocol.
        return ""
