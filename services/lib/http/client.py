"""One HTTP request, with its login and its redirects.

Each request has a connection of its own, so a server cannot close an idle one under the client.
As with curl, credentials follow a redirect only within the same server. A redirect from HTTPS to
HTTP is refused, unless the caller allows it.
"""

from __future__ import annotations

import copy
import functools
import re
import socket
import ssl
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager, suppress
from http import HTTPStatus
from typing import NamedTuple
from urllib.parse import SplitResult, quote, unquote, urljoin, urlsplit

from services.lib.http import proxies as proxy_settings
from services.lib.http.errors import HttpError, StatusError, proxy_refusal, translated
from services.lib.http.http1 import basic
from services.lib.http.pacing import Progress
from services.lib.http.proxies import PORTS, authority
from services.lib.http.route import Connect, Response, Route
from services.lib.http.tls import client_context
from services.lib.text.controls import excerpt
from services.lib.text.redaction import shown_invalid_url, without_secrets

_MAX_REDIRECTS = 10
_MAX_ERROR_BYTES = 4096
_REDIRECTS = frozenset({301, 302, 303, 307, 308})
_URL_SAFE = "%/:?=&~#!$'()*+,;@[]"
_HEADER_NAME = re.compile(r"[!-9;-~]+")
_HEADER_VALUE = re.compile(r"[^\0\r\n\u0100-\U0010ffff]*")
_NOT_IN_HOST = re.compile(r"[\0- \x7f]")


class Body(NamedTuple):
    """A request body that is streamed. `chunks` is called again if the request is repeated."""

    size: int
    chunks: Callable[[], Iterable[bytes]]


class Client:
    """An HTTP client, which threads may share. Its methods raise only `HttpError`.

    Args:
        timeout: the limit for each socket operation, in seconds, or None for no limit.
        connect_timeout: the limit for making the connection. By default, it is `timeout`.
        login: a user and a password for basic authentication. A login in the URL replaces it.
        proxies: the proxy variables, as `proxies.environment` returns them, which is the default.
            With `{}`, no proxy is used.
        tls: returns the TLS context. It is called once, for the first HTTPS connection.
        redirects: whether redirects are followed. If not, they count as error statuses.
        allow_downgrade: whether a redirect may lead from HTTPS to HTTP. It is meant for content
            that the caller verifies itself, and for Ignition's downloads. Even then, such a
            redirect is refused for a request with a body, because the body may hold a credential.
        connect: opens the TCP connections, in place of `socket.create_connection`.
    """

    def __init__(
        self,
        timeout: float | None = 30.0,
        *,
        connect_timeout: float | None = None,
        agent: str = "Python",
        login: tuple[str, str] | None = None,
        proxies: Mapping[str, str] | None = None,
        tls: Callable[[], ssl.SSLContext] = client_context,
        redirects: bool = True,
        allow_downgrade: bool = False,
        connect: Connect | None = None,
    ) -> None:
        self.login = login
        self._timeout = timeout
        self._connect_timeout = connect_timeout or timeout
        self._agent = agent
        self._proxies = proxies
        self._tls = functools.cache(tls)
        self._redirects = redirects
        self._allow_downgrade = allow_downgrade
        self._connect = connect

    def with_tls(self, tls: Callable[[], ssl.SSLContext]) -> Client:
        """Return a client without a login, whose TLS context comes from `tls`."""
        other = copy.copy(self)
        other.login = None
        other._tls = functools.cache(tls)
        return other

    def read(
        self,
        url: str,
        limit: int,
        *,
        method: str = "",
        headers: Mapping[str, str] | None = None,
        body: bytes | None = None,
    ) -> bytes:
        """Return the whole body of a successful response, of at most `limit` bytes. See `open`."""
        with self.open(url, method=method, headers=headers, body=body) as response:
            return response.read_all(limit)

    @contextmanager
    def open(
        self,
        url: str,
        *,
        method: str = "",
        headers: Mapping[str, str] | None = None,
        secret_headers: Mapping[str, str] | None = None,
        body: bytes | Body | None = None,
        any_status: bool = False,
        progress: Progress | None = None,
    ) -> Iterator[Response]:
        """Send a request, and yield the response. Read it with `chunks` or `read_all`.

        Args:
            method: by default GET, or POST if there is a body.
            secret_headers: like `Authorization`, these are not sent to another server.
            any_status: yield the response whatever its status is.
            progress: sets the lowest and the highest rate.

        Raises:
            StatusError: the status is not 2xx.
            HttpError: there is no response.
        """
        method = method or ("GET" if body is None else "POST")
        first_url, login = _parse(url)
        public = _checked(url, headers or {})
        secret = _authorization(login or self.login) | _checked(url, secret_headers or {})
        if "Authorization" in public:
            secret["Authorization"] = public.pop("Authorization")
        # `secret` is sent only to the first server. A redirect may bring a login of its own, as in
        # `Location: https://user:password@mirror/`. That one is sent only to the server it names.
        current_url = first_url
        redirect_login: tuple[str, str] | None = None
        for _ in range(_MAX_REDIRECTS + 1):
            fields = (
                public
                | _authorization(redirect_login)
                | (secret if _is_same(first_url, current_url) else {})
            )
            with self._exchange(method, current_url, fields, body, progress) as response:
                location = response.getheader("Location")
                if not (self._redirects and response.status in _REDIRECTS and location):
                    is_success = 200 <= response.status < 300
                    if not is_success and not any_status:
                        raise refusal(
                            response,
                            has_login="Authorization" in secret,
                            sent_login="Authorization" in fields,
                        )
                    yield response
                    return
            if response.status == HTTPStatus.SEE_OTHER and method != "HEAD":
                method = "GET"
                body = None
            allow_downgrade = self._allow_downgrade and body is None
            previous = current_url
            current_url, new_login = _redirected(
                previous, location, allow_downgrade=allow_downgrade
            )
            if new_login:
                redirect_login = new_login
            elif not _is_same(previous, current_url):
                redirect_login = None
        raise HttpError(
            current_url.geturl(),
            f"more than {_MAX_REDIRECTS} redirects",
            "the server redirects in a circle; it may expect a login in a browser",
        )

    @contextmanager
    def _exchange(
        self,
        method: str,
        url: SplitResult,
        given: Mapping[str, str],
        body: bytes | Body | None,
        progress: Progress | None,
    ) -> Iterator[Response]:
        """Send one request on a new connection, and yield the response once its header is read."""
        variables = proxy_settings.environment() if self._proxies is None else self._proxies
        proxy = proxy_settings.select(url, variables)
        connect = self._connect or socket.create_connection
        route = Route(url, proxy, self._connect_timeout, self._tls, progress, connect)
        with ExitStack() as stack:
            with translated(url.geturl(), self._connect_timeout, connected=False):
                header = self._header(method, route, given, body)
                sock = stack.enter_context(closing(route.connect()))
            with translated(url.geturl(), self._timeout):
                sock.settimeout(self._timeout)
                _send(sock, header, body)
                response = stack.enter_context(Response(sock, url.geturl(), progress, method))
                response.read_header()
            if response.status == HTTPStatus.PROXY_AUTHENTICATION_REQUIRED:
                offered = response.getheader("Proxy-Authenticate")
                name = str(proxy or url.netloc)
                raise proxy_refusal(url.geturl(), name, response.status, response.reason, offered)
            yield response

    def _header(
        self, method: str, route: Route, given: Mapping[str, str], body: bytes | Body | None
    ) -> bytes:
        url = route.url
        default_port = PORTS[url.scheme]
        host = authority(url.hostname or "", url.port or default_port)
        host = host.removesuffix(f":{default_port}")
        target = quote((url.path or "/") + (f"?{url.query}" if url.query else ""), _URL_SAFE)
        fields = {
            "Host": host,
            "User-Agent": self._agent,
            "Accept": "*/*",
            "Accept-Encoding": "identity",
            **given,
            "Connection": "close",
        }
        if body is not None:
            fields["Content-Length"] = str(body.size if isinstance(body, Body) else len(body))
        # A proxy that forwards plain HTTP needs the whole URL, and its own login.
        if route.proxy is not None and route.is_forwarded:
            target = f"http://{host}{target}"
            fields |= route.proxy.headers
        lines = [f"{method} {target} HTTP/1.1", *(f"{key}: {text}" for key, text in fields.items())]
        return "\r\n".join((*lines, "", "")).encode("latin-1")


def refusal(
    response: Response, *, has_login: bool = False, sent_login: bool = False
) -> StatusError:
    """Return the error for a response's status. It includes the body, if that is short JSON."""
    error = StatusError(response, has_login=has_login, sent_login=sent_login)
    if response.headers.get_content_subtype() == "json":
        with suppress(HttpError):
            error.body = response.read_all(_MAX_ERROR_BYTES)
    return error


def is_same_server(first: str, second: str) -> bool:
    """Return whether credentials for the URL `first` may be sent to the URL `second`."""
    try:
        return _is_same(_parse(first)[0], _parse(second)[0])
    except HttpError:
        return False


def _is_same(first: SplitResult, second: SplitResult) -> bool:
    """Return whether credentials for the URL `first` may be sent to the URL `second`.

    The scheme, the host and the port must be equal. The one exception is a redirect from HTTP on
    port 80 to HTTPS on port 443 of the same host.
    """
    before, after = ((url.scheme, url.port or PORTS[url.scheme]) for url in (first, second))
    upgraded = (before, after) == (("http", PORTS["http"]), ("https", PORTS["https"]))
    return first.hostname == second.hostname and (before == after or upgraded)


def _send(sock: socket.socket, header: bytes, body: bytes | Body | None) -> None:
    sock.sendall(header + body if isinstance(body, bytes) else header)
    if not isinstance(body, Body):
        return
    # A server that refuses the body may close early. Its response then says why.
    with suppress(ConnectionError, ssl.SSLEOFError):
        for chunk in body.chunks():
            sock.sendall(chunk)


def _authorization(login: tuple[str, str] | None) -> dict[str, str]:
    return {"Authorization": basic(login)} if login else {}


def _checked(url: str, headers: Mapping[str, str]) -> dict[str, str]:
    """Validate headers, and return them with their names in title case. Raises HttpError.

    In that form, `authorization` and `Authorization` are the same key of a dictionary.
    """
    for name, value in headers.items():
        if not (_HEADER_NAME.fullmatch(name) and _HEADER_VALUE.fullmatch(value)):
            raise HttpError(url, "an HTTP header is malformed", "check the headers and the token")
    return {name.title(): value for name, value in headers.items()}


def _parse(url: str) -> tuple[SplitResult, tuple[str, str] | None]:
    """Split a URL, and return the login in it separately. Raises HttpError."""
    try:
        parts = urlsplit(url)
        valid = parts.scheme in PORTS and parts.hostname and parts.port != 0
    except ValueError:  # Its message may quote a part of the password.
        valid = False
    if not valid or _NOT_IN_HOST.search(parts.hostname or ""):
        # A password with / or # in it looks like a host, so nothing before an @ is shown.
        shown = excerpt(shown_invalid_url(url))
        hint = "percent-encode /, ? and # in a password" if "@" in url else "check the URL"
        raise HttpError(shown, "not an HTTP or HTTPS URL", hint)
    user, password = (
        unquote(text or "", errors="surrogateescape") for text in (parts.username, parts.password)
    )
    bare = parts._replace(netloc=parts.netloc.rpartition("@")[2], fragment="")
    return bare, (user, password) if user or password else None


def _redirected(
    place: SplitResult, location: str, *, allow_downgrade: bool
) -> tuple[SplitResult, tuple[str, str] | None]:
    """Return the URL to which `place` redirects, and any login in that URL. Raises HttpError."""
    with translated(place.geturl(), None):
        # http.client has decoded the header's bytes as Latin-1.
        url = urljoin(place.geturl(), quote(location.strip(), _URL_SAFE, "latin-1"))
    target, login = _parse(url)
    if (place.scheme, target.scheme) == ("https", "http") and not allow_downgrade:
        raise HttpError(
            place.geturl(),
            f"it redirects to {without_secrets(url)}, which is not HTTPS",
            "correct the server's redirect, or use that URL if plain HTTP is acceptable",
        )
    return target, login
