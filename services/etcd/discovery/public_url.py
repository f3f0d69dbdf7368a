"""The URL under which a caller reaches the service, also through a reverse proxy.

The headers come from the caller, but the result goes only to that same caller. They are therefore
checked for syntax, and need no list of trusted proxies.
"""

from __future__ import annotations

import re

from services.lib.transport.errors import HttpError
from services.lib.transport.http import HttpRequest

_URL = re.compile(r"https?://([\w.-]+|\[[\w:.]+\])(:\d{1,5})?(/[\w.~%-]+)*", re.ASCII)
_HAS_PORT = re.compile(r".*:\d+")
_DEFAULT_PORTS = {"http": "80", "https": "443"}


def is_base_url(url: str) -> bool:
    """Return whether a token can be appended to `url`."""
    return _URL.fullmatch(url) is not None


def public_url(request: HttpRequest) -> str:
    """Return the base URL from Forwarded (RFC 7239), X-Forwarded-* or Host. Raises HttpError."""

    def first(name: str) -> str:
        return request.header(name).partition(",")[0].strip()

    pairs = (pair.partition("=") for pair in first("forwarded").split(";"))
    forwarded = {name.strip().lower(): value.strip().strip('"') for name, _, value in pairs}
    own_scheme = "https" if request.peer.tls else "http"
    scheme = (forwarded.get("proto") or first("x-forwarded-proto") or own_scheme).lower()
    host = forwarded.get("host") or first("x-forwarded-host") or first("host")
    port = first("x-forwarded-port")
    if port and port != _DEFAULT_PORTS.get(scheme) and not _HAS_PORT.fullmatch(host):
        host += f":{port}"
    url = f"{scheme}://{host}{first('x-forwarded-prefix').rstrip('/')}"
    if not is_base_url(url):
        raise HttpError(400, "the Host or forwarding headers do not name this service")
    return url
