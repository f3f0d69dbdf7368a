"""The URL of a repository in a registry. Names and tags follow the OCI distribution spec."""

from __future__ import annotations

import re
from dataclasses import dataclass
from urllib.parse import unquote

from services.lib.errors import StrakeError

DEFAULT_TAG = "latest"

_SCHEME = "oci://"
_PLAIN_SCHEME = "oci+http://"
_WORD = r"[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*"
_REFERENCE = re.compile(
    r"(?P<host>(?:[A-Za-z0-9_][A-Za-z0-9_.-]*|\[[0-9A-Fa-f:.]+\])(?::(?P<port>\d{1,5}))?)"
    rf"/(?P<name>{_WORD}(?:/{_WORD})*)(?::(?P<tag>\w[\w.-]{{0,119}}))?",
    re.ASCII,
)
_MAX_PORT = 65535


class OciError(StrakeError):
    """A registry's URL, podman's settings or an artifact is not valid."""


@dataclass(frozen=True, slots=True)
class Reference:
    """A tag in a registry. `host` includes any port, and `plain` selects HTTP without TLS."""

    host: str
    name: str
    tag: str = DEFAULT_TAG
    plain: bool = False

    @property
    def repository(self) -> str:
        """The name with its host, as podman's settings spell it."""
        return f"{self.host}/{self.name}"

    def __str__(self) -> str:
        tag = "" if self.tag == DEFAULT_TAG else f":{self.tag}"
        return f"{_PLAIN_SCHEME if self.plain else _SCHEME}{self.repository}{tag}"


def is_registry(url: str) -> bool:
    """Return whether `url` has the scheme of a registry."""
    return url.lower().startswith((_SCHEME, _PLAIN_SCHEME))


def split_login(url: str) -> tuple[str, str, str]:
    """Split `oci://user:password@host/name` into the URL without the login, user and password."""
    scheme, _, rest = url.partition("://")
    login, _, place = rest.rpartition("@")
    if place.startswith("sha256:"):  # That `@` comes before a digest, and not after a login.
        return url, "", ""
    user, _, password = login.partition(":")
    return f"{scheme}://{place}", unquote(user), unquote(password)


def parse(url: str) -> Reference:
    """Parse a registry's URL, and leave out any login. Raises OciError."""
    url = split_login(url)[0]
    match = _REFERENCE.fullmatch(url.partition("://")[2].rstrip("/"))
    if not is_registry(url) or not match or not 0 < int(match["port"] or 1) <= _MAX_PORT:
        raise OciError(
            f"{url} is not a valid URL of a repository in a registry",
            "write oci://HOST[:PORT]/NAME[:TAG], with NAME in lowercase and without a digest",
        )
    plain = url.lower().startswith(_PLAIN_SCHEME)
    return Reference(match["host"].lower(), match["name"], match["tag"] or DEFAULT_TAG, plain)
