"""geard's locators: `[KIND://][HOST/]NAME`, where HOST is `[USER@]ADDRESS[:PORT]`."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import NamedTuple

from services.containers.api.errors import Invalid

TLS_PORT = 43273
_HOST = re.compile(
    r"(?:(?P<user>\w[\w.@-]*)@)?"
    r"(?:(?:(?P<name>\w[\w.-]*)|\[(?P<bracketed>[^\]]+)\])(?::(?P<port>\d{1,5})?)?|(?P<bare>.+))",
    re.ASCII,
)
"""A host with an optional user and port. `bracketed` and `bare` must also match `_IPV6`."""
_IPV6 = re.compile(r"[0-9a-fA-F]*:[0-9a-fA-F]*:[0-9a-fA-F:.]*(%[\w.-]+)?", re.ASCII)
_HOST_HINT = "write [USER@]HOST[:PORT], with an IPv6 address in brackets"


class Host(NamedTuple):
    """A machine, as the user named it. `parse_host(str(host))` returns an equal host."""

    name: str = ""
    """A host name, an alias in the ssh configuration, or an address without brackets."""
    user: str = ""
    port: int = 0
    scheme: str = ""
    """`ssh`, `https`, or empty for the client's default."""

    @property
    def is_local(self) -> bool:
        """Whether the name means the machine on which the command runs."""
        return self == LOCAL

    def __str__(self) -> str:
        scheme = f"{self.scheme}://" if self.scheme else ""
        user = f"{self.user}@" if self.user else ""
        name = f"[{self.name}]" if ":" in self.name else self.name
        port = f":{self.port}" if self.port else ""
        return f"{scheme}{user}{name}{port}"


LOCAL = Host("localhost")


class Locator(NamedTuple):
    """A container, or another kind of object, on a host."""

    host: Host
    name: str
    kind: str = "ctr"

    def __str__(self) -> str:
        return self.name if self.host.is_local else f"{self.host}/{self.name}"


def parse_host(text: str) -> Host:
    """Parse `[ssh://|https://][USER@]HOST[:PORT]`. `local` and `localhost` are this machine."""
    if text in ("", "local"):
        return LOCAL
    scheme, _, rest = text.rpartition("://")
    if scheme not in ("", "ssh", "https"):
        raise Invalid(f"cannot reach a host over {scheme}://", "use ssh:// or https://")
    match = _HOST.fullmatch(rest.removesuffix("/") if scheme else rest)
    if not match or not (match["name"] or _IPV6.fullmatch(match["bracketed"] or match["bare"])):
        raise Invalid(f"{text!r} is not a valid host", _HOST_HINT)
    if match["port"] and not 0 < int(match["port"]) < 65536:
        raise Invalid(f"the port of {text!r} is not between 1 and 65535")
    if scheme == "https" and match["user"]:
        raise Invalid(f"{text!r} has a user name, but over TLS the certificate names the user")
    name = match["name"] or match["bracketed"] or match["bare"]
    return Host(name, match["user"] or "", int(match["port"] or 0), scheme)


def parse_locator(text: str, kinds: Sequence[str] = ("ctr",)) -> Locator:
    """Parse `[KIND://][HOST/]NAME`. The first of `kinds` is the default.

    The handler that receives the name checks it.
    """
    kind, separator, rest = text.partition("://")
    if not separator or kind in ("ssh", "https", "http"):
        kind = kinds[0]
        rest = text
    elif kind not in kinds:
        allowed = " or ".join(f"{kind}://" for kind in kinds)
        raise Invalid(f"{text!r} is not of a kind that this command accepts", f"use {allowed}")
    host, slash, name = rest.rpartition("/")
    lacks_host = (slash and not host) or host.endswith(":/")  # As in /web and ssh://web.
    if not name or lacks_host:
        raise Invalid(f"{text!r} is not of the form NAME or HOST/NAME")
    return Locator(parse_host(host), name, kind)
