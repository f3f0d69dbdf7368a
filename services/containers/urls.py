"""URLs that may contain a password: how to show them, and how to use them without showing it."""

from __future__ import annotations

import re
from typing import NamedTuple
from urllib.parse import unquote

from services.containers.api.errors import Invalid
from services.lib.text.redaction import without_password, without_secrets

_HTTP = re.compile(r"(https?://)(?:([^/]*)@)?([^/?#]*)(.*)", re.IGNORECASE | re.DOTALL)
_AUTHORITY = re.compile(r"([\w.-]+|\[[\w:.%]+\])(:\d{1,5})?")
_MAX_DOWNLOAD_BYTES = 64 << 20


class HttpUrl(NamedTuple):
    """An HTTP or HTTPS URL, with the user name and the password taken out of it."""

    origin: str
    rest: str
    user: str = ""
    password: str = ""

    @property
    def bare(self) -> str:
        return self.origin + self.rest


def parse_http(url: str) -> HttpUrl | None:
    """Return the parts of an HTTP or HTTPS URL, or None for anything else."""
    if not (match := _HTTP.fullmatch(url)):
        return None
    scheme, userinfo, authority, rest = match.groups("")
    if not _AUTHORITY.fullmatch(authority) or not url.isprintable():
        # The message leaves out the URL, because a password with a slash in it looks like a host.
        raise Invalid("the URL has no valid host", "percent-encode / and # in a password: %2F, %23")
    user, _, password = userinfo.partition(":")
    return HttpUrl(scheme.lower() + authority, rest, unquote(user), unquote(password))


def shown(url: str) -> str:
    """Return a URL or a path without the parts that can hold a secret."""
    if http := parse_http(url):
        return without_secrets(http.bare)
    return without_password(url)


def download(url: str, json_body: bytes | None = None) -> bytes | None:
    """GET a URL, or POST to it. Return the body, or None for a 404. Raises StrakeError."""
    # These take longer to import than most commands run.
    from services.lib.http.client import Client
    from services.lib.http.errors import StatusError

    if not parse_http(url):
        raise Invalid(f"{shown(url)} is not an http:// or https:// URL")
    headers = {} if json_body is None else {"Content-Type": "application/json"}
    try:
        return Client().read(url, _MAX_DOWNLOAD_BYTES, headers=headers, body=json_body)
    except StatusError as error:
        if error.status == 404:
            return None
        raise
