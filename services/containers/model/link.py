"""A network link, in geard's formats for the command line and for JSON. There is no I/O."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import NamedTuple, TypeGuard

from services.lib.errors import StrakeError

HOOK_DIRECTORY = "/var/lib/gear/links"
ANNOTATION = "gear.links"
_STANDARD_HOOK_DIRECTORIES = ("/usr/share/containers/oci/hooks.d", "/etc/containers/oci/hooks.d")
_FORM = "write [LOCAL_ADDRESS:]LOCAL_PORT:HOST:PORT, as in 127.0.0.2:5432:db-host:5432"
_OCTET = r"(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)"
_IPV4 = rf"{_OCTET}(?:\.{_OCTET}){{3}}"
_FIRST_MULTICAST_OCTET = 224
_HOST_NAME = r"(?=.{1,253}\Z)\w[\w-]{0,62}(?:\.\w[\w-]{0,62})*\.?"
_FIELDS = ("FromHost", "FromPort", "ToHost", "ToPort")


class LinkError(StrakeError):
    """A link is invalid, or cannot be set."""

    http_status = 400


class Link(NamedTuple):
    """TCP connections to `from_host:from_port` in the container go to `to_host:to_port`.

    If `to_port` is 0, `to_host` is the name of an SRV record, which gives the address and the port.
    """

    from_host: str
    from_port: int
    to_host: str
    to_port: int

    def __str__(self) -> str:
        target = f"{self.to_host}:{self.to_port}" if self.to_port else self.to_host
        return f"{self.from_host}:{self.from_port} -> {target}"

    @property
    def compact(self) -> str:
        """The link as it is written on the command line."""
        return ":".join(map(str, self))

    def to_json(self) -> dict[str, str | int]:
        """Return the link as an element of `NetworkLinks`."""
        return dict(zip(_FIELDS, self, strict=True))


def parse_links(texts: Iterable[str]) -> tuple[Link, ...]:
    """Parse the values of `-n`, each a list of links separated by commas. Raises LinkError."""
    parts = (part.strip() for text in texts for part in text.split(","))
    return _distinct(_parse(part) for part in parts if part)


def links_from_json(value: object) -> tuple[Link, ...]:
    """Parse `NetworkLinks`. As in geard, the case of keys does not matter. Raises LinkError."""
    if value is None:
        return ()
    if not isinstance(value, list) or not all(isinstance(item, dict) for item in value):
        raise LinkError(f"NetworkLinks must be a list of objects with {', '.join(_FIELDS)}")
    return _distinct(map(_from_json, value))


def podman_arguments(links: Sequence[Link]) -> list[str]:
    """Return the options of `podman run` that give a container its links."""
    if not links:
        return []
    return [*hook_options(links), f"--annotation={ANNOTATION}={compact(links)}"]


def hook_options(links: Sequence[Link]) -> list[str]:
    """Return the options with which podman finds the hook when it starts a container."""
    # The option replaces podman's list of directories, which may hold the owner's hooks.
    directories = (*_STANDARD_HOOK_DIRECTORIES, HOOK_DIRECTORY) if links else ()
    return [f"--hooks-dir={directory}" for directory in directories]


def compact(links: Sequence[Link]) -> str:
    """Return links as one word. podman would split an annotation at commas."""
    return "+".join(link.compact for link in links)


def is_ipv4(text: str) -> bool:
    """Return whether `text` is an IPv4 address in dotted decimal form."""
    return re.fullmatch(_IPV4, text, re.ASCII) is not None


def _parse(text: str) -> Link:
    if "[" in text or "::" in text:
        raise LinkError(f"the link {text!r} is invalid: links are IPv4 only", _FORM)
    fields = text.split(":")
    if len(fields) not in (3, 4):
        raise LinkError(f"the link {text!r} is invalid", _FORM)
    from_host = fields[0] if len(fields) == 4 else ""
    from_port, to_host, to_port = fields[-3:]
    return _checked(text, from_host, _number(from_port), to_host, _number(to_port or "0"))


def _number(text: str) -> int | str:
    """Return `text` as a number if it is one. Other text is left for `_checked` to refuse."""
    return int(text) if text.isascii() and text.isdecimal() and len(text) < 10 else text


def _from_json(item: dict[str, object]) -> Link:
    values = {key.lower(): value for key, value in item.items()}
    for key in item:
        if key.lower() not in map(str.lower, _FIELDS):
            raise LinkError(f"a link has the unknown field {key!r}", f"use {', '.join(_FIELDS)}")
    from_host, from_port, to_host, to_port = (values.get(key.lower()) for key in _FIELDS)
    fields = (from_host or "", from_port or 0, to_host or "", to_port or 0)
    return _checked(":".join(map(str, fields)), *fields)


def _checked(
    text: str, from_host: object, from_port: object, to_host: object, to_port: object
) -> Link:
    def invalid(reason: str) -> LinkError:
        return LinkError(f"the link {text!r} is invalid: {reason}", _FORM)

    local = "127.0.0.1" if from_host in ("", "localhost") else from_host
    if not isinstance(local, str) or not _is_unicast_ipv4(local):
        raise invalid("its local address must be one IPv4 address, such as 127.0.0.2")
    if not isinstance(to_host, str) or not _is_host(to_host):
        raise invalid("its target must be a host name or an IPv4 address")
    is_srv_name = to_host.startswith("_")
    if not _is_port(from_port, lowest=1) or not _is_port(to_port, lowest=0 if is_srv_name else 1):
        raise invalid("ports are numbers from 1 to 65535")
    return Link(local, from_port, to_host, to_port)


def _is_unicast_ipv4(text: str) -> bool:
    return is_ipv4(text) and 0 < int(text.split(".")[0]) < _FIRST_MULTICAST_OCTET


def _is_port(value: object, lowest: int) -> TypeGuard[int]:
    return isinstance(value, int) and not isinstance(value, bool) and lowest <= value < 65536


def _is_host(text: str) -> bool:
    if text.replace(".", "").isdecimal():
        return is_ipv4(text)
    return re.fullmatch(_HOST_NAME, text, re.ASCII) is not None


def _distinct(links: Iterable[Link]) -> tuple[Link, ...]:
    by_address: dict[tuple[str, int], Link] = {}
    for link in links:
        other = by_address.setdefault((link.from_host, link.from_port), link)
        if other != link:
            message = f"the links {other.compact} and {link.compact} have the same local address"
            raise LinkError(message, "give one of them another address, such as 127.0.0.3")
    return tuple(by_address.values())
