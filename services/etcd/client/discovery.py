"""A blocking client for etcd's v2 discovery protocol, which needs no gRPC.

The URL of a token is a directory in the v2 keys API. Its key `_config/size` holds the cluster size,
and each member creates a key with the value `NAME=PEER-URL,…`. The URL is a credential, so no
message quotes it. Every function raises DiscoveryError.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from http import HTTPStatus
from urllib.parse import parse_qs, urlencode, urlsplit

from services.etcd.client.errors import DiscoveryError
from services.lib.http.client import Client
from services.lib.http.errors import HttpError, StatusError, TooLargeError

_MAX_BYTES = 1 << 22
_FORM = {"Content-Type": "application/x-www-form-urlencoded"}


def check_url(url: str) -> str:
    """Return a discovery URL without a final slash."""
    url = url.strip().rstrip("/")
    try:
        parts = urlsplit(url)
        is_plain = (
            url.isascii() and url.isprintable() and " " not in url and "@" not in parts.netloc
        )
        if is_plain and parts.scheme in ("http", "https") and parts.hostname and parts.port != 0:
            return url
    except ValueError:
        pass
    raise DiscoveryError("the discovery URL is invalid", "expected http://HOST:PORT/TOKEN")


def has_token(url: str) -> bool:
    """Return False for the URL of the service itself, and for its `/new`."""
    return urlsplit(url).path.rpartition("/")[2] not in ("", "new")


class Discovery:
    """A client for the token at `url`. If `proxies` is None, the environment's proxies are used."""

    def __init__(
        self, url: str, *, timeout: float = 10.0, proxies: Mapping[str, str] | None = None
    ) -> None:
        self._url = url.rstrip("/")
        self._host = urlsplit(url).netloc.rpartition("@")[2]
        self._client = Client(timeout, proxies=proxies)

    def new_token(self, size: int = 0) -> str:
        """Create a token and return its URL.

        For this method, the object's URL must be that of the service itself, or its `/new`. If
        `size` is 0, the size in the URL's query applies, or else the service's default.
        """
        parts = urlsplit(self._url)
        sizes = [size] if size else parse_qs(parts.query).get("size", [])
        path = f"{parts.path.removesuffix('/new')}/new"
        query = urlencode({"size": sizes}, doseq=True)
        created = self._request(parts._replace(path=path, query=query).geturl())
        with self._decoding():
            return check_url(created.decode())

    def size(self) -> int:
        """Return the number of members that the token is for."""
        response = self._request(f"{self._url}/_config/size", missing="size key not found: ")
        with self._decoding():
            text = str(json.loads(response)["node"]["value"])
        return parse_size(text)

    def entries(self) -> dict[str, str]:
        """Return the value of each member's key, by the name of the key, oldest first."""
        response = self._request(self._url)
        with self._decoding():
            nodes = json.loads(response)["node"].get("nodes") or []
            members = [node for node in nodes if not node["key"].endswith("/_config")]
            members.sort(key=lambda node: int(node["createdIndex"]))
            return {node["key"].rpartition("/")[2]: str(node["value"]) for node in members}

    def register(self, key: str, entry: str) -> None:
        """Create a member's key, unless it exists."""
        self._request(f"{self._url}/{key}?prevExist=false", urlencode({"value": entry}).encode())

    def _request(self, url: str, form: bytes | None = None, missing: str = "") -> bytes:
        """GET a URL, or PUT `form` there. `missing` starts the error message for status 404."""
        service = f"the discovery service at {self._host}"
        try:
            if form is None:
                return self._client.read(url, _MAX_BYTES)
            return self._client.read(url, _MAX_BYTES, method="PUT", headers=_FORM, body=form)
        except StatusError as error:
            if form and error.status == HTTPStatus.PRECONDITION_FAILED:
                return b""  # The key that `register` creates exists already.
            if error.status == HTTPStatus.NOT_FOUND:
                hint = "the token may have expired, or was never created"
                raise DiscoveryError(f"{missing}{service} does not know this URL", hint) from None
            message = f"{service} responded with status {error.status}"
            busy = error.transient or error.status >= HTTPStatus.INTERNAL_SERVER_ERROR
            raise DiscoveryError(message, error.hint, transient=busy) from None
        except TooLargeError:
            raise self._bad_endpoint() from None
        except HttpError as error:
            message = f"cannot reach {service}: {error.reason}"
            raise DiscoveryError(message, error.hint, transient=True) from None

    @contextmanager
    def _decoding(self) -> Iterator[None]:
        try:
            yield
        except (ValueError, LookupError, TypeError, AttributeError, DiscoveryError):
            raise self._bad_endpoint() from None

    def _bad_endpoint(self) -> DiscoveryError:
        return DiscoveryError(
            f"bad discovery endpoint: {self._host} does not respond like a discovery service",
            "check the discovery URL",
        )


def parse_size(text: str) -> int:
    """Parse the value of a token's size key."""
    if not (text.isascii() and text.isdigit() and len(text) < 10 and int(text)):
        hint = "each new cluster needs a new discovery token"
        raise DiscoveryError(f"size key is bad: {text!r}", hint)
    return int(text)
