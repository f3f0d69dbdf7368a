"""One HTTP GET request, with its redirects.

Each request has a connection of its own, so a server cannot close an idle one under the client.
"""

from __future__ import annotations

import functools
import http.client
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from http import HTTPStatus
from urllib.parse import SplitResult, quote, unquote, urljoin, urlsplit

from tuf.api.exceptions import SlowRetrievalError

from services.lib.tls import client_context
from services.lib.trust.http_errors import (
    FetchError,
    StatusError,
    connection_error,
    printable,
    proxy_refusal,
)
from services.lib.trust.http_route import (
    PORTS,
    Response,
    Route,
    authority,
    basic,
    proxy_for,
    request,
)
from services.lib.trust.pacing import Progress

_MAX_REDIRECTS = 10
_REDIRECTS = frozenset({301, 302, 303, 307, 308})
_CONTENT = frozenset({200, 203, 206})
_URL_SAFE = "%/:?=&~#!$'()*+,;@[]"


class StalledError(SlowRetrievalError):
    """The server has sent nothing for the length of the timeout."""


class Client:
    """An HTTP client. `timeout` limits each socket operation, in seconds.

    As with curl, `login` follows a redirect only within the same server.
    """

    def __init__(
        self, timeout: float, agent: str, login: tuple[str, str] | None, proxies: Mapping[str, str]
    ) -> None:
        self._timeout = timeout
        self._agent = agent
        self._login = login
        self._proxies = proxies
        self._tls = functools.cache(client_context)

    @contextmanager
    def get(self, url: str, headers: Mapping[str, str], progress: Progress) -> Iterator[Response]:
        """Yield a response with content. Failures while it is read are translated as well.

        Raises:
            DownloadError: as `FetchError`, `StatusError` or `SlowRetrievalError`.
        """
        try:
            first, login = _parse(url)
            login = login or self._login
            place = first
            for _ in range(_MAX_REDIRECTS + 1):
                url = without_secrets(place.geturl())
                sent_login = login if _may_log_in(first, place) else None
                with self._exchange(place, headers, sent_login, progress) as response:
                    if response.status in _CONTENT:
                        yield response
                        return
                    location = response.getheader("Location")
                    if response.status not in _REDIRECTS or not location:
                        raise StatusError(
                            url, response, sent_login=bool(sent_login), has_login=bool(login)
                        )
                # http.client has decoded the header's bytes as Latin-1.
                place, _ = _parse(
                    urljoin(place.geturl(), quote(location.strip(), _URL_SAFE, "latin-1"))
                )
        except TimeoutError as error:
            raise StalledError(f"{url}: no response within {self._timeout:g} s") from error
        except (OSError, http.client.HTTPException, ValueError) as error:
            raise connection_error(without_secrets(url), error) from error
        raise FetchError(
            f"{url}: more than {_MAX_REDIRECTS} redirects",
            "the server redirects in a circle; it may expect a login in a browser",
        )

    @contextmanager
    def _exchange(
        self,
        url: SplitResult,
        extra: Mapping[str, str],
        login: tuple[str, str] | None,
        progress: Progress,
    ) -> Iterator[Response]:
        shown = urlsplit(without_secrets(url.geturl()))
        route = Route(shown, proxy_for(url, self._proxies), self._timeout, self._tls, progress)
        default_port = PORTS[url.scheme]
        host = authority(url.hostname or "", url.port or default_port)
        host = host.removesuffix(f":{default_port}")
        target = quote((url.path or "/") + (f"?{url.query}" if url.query else ""), _URL_SAFE)
        headers = {
            "Host": host,
            "User-Agent": self._agent,
            "Accept": "*/*",
            "Accept-Encoding": "identity",
            "Connection": "close",
            **extra,
            **({"Authorization": basic(login)} if login else {}),
        }
        if route.proxy is not None and route.is_forwarded:
            target = f"http://{host}{target}"
            headers |= route.proxy.headers
        with closing(route.connect()) as sock:
            sock.sendall(request(f"GET {target}", headers))
            with Response(sock, progress) as response:
                _begin(response)
                if response.status == HTTPStatus.PROXY_AUTHENTICATION_REQUIRED:
                    raise proxy_refusal(shown.geturl(), str(route.proxy or host), response)
                yield response


def without_secrets(url: str) -> str:
    """Return a URL for a message: without a login, and without a query, which may be a token."""
    scheme, separator, rest = url.partition("?")[0].partition("://")
    host, slash, path = rest.partition("/")
    return f"{scheme}{separator}{host.rpartition('@')[2]}{slash}{path}"


def _begin(response: Response) -> None:
    """Read the head of the final response. http.client skips only `100 Continue` by itself."""
    response.begin()
    while response.status in (HTTPStatus.PROCESSING, HTTPStatus.EARLY_HINTS):
        response.headers = None  # type: ignore[assignment]  # makes `begin` read another head
        response.begin()


def _parse(url: str) -> tuple[SplitResult, tuple[str, str] | None]:
    """Split a URL, and return the login in it separately. Raises FetchError or ValueError."""
    parts = urlsplit(url)
    if parts.scheme not in PORTS or not parts.hostname:
        shown = printable(without_secrets(url))
        raise FetchError(f"{shown} is not an HTTP or HTTPS URL", "check the URL")
    login = (unquote(parts.username), unquote(parts.password or "")) if parts.username else None
    return parts._replace(netloc=parts.netloc.rpartition("@")[2]), login


def _may_log_in(first: SplitResult, place: SplitResult) -> bool:
    """Return whether `place` is the server of `first`, or its HTTPS side on the standard ports."""
    before, after = ((url.scheme, url.port or PORTS[url.scheme]) for url in (first, place))
    upgraded = (before, after) == tuple(PORTS.items())
    return first.hostname == place.hostname and (before == after or upgraded)
