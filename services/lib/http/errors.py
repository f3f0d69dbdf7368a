"""The ways in which an HTTP request fails, with hints that name the cause."""

from __future__ import annotations

import email.utils
import errno
import http.client
import socket
import ssl
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http import HTTPStatus

from services.lib.errors import StrakeError
from services.lib.http.http1 import ProtocolError
from services.lib.text.controls import excerpt
from services.lib.text.redaction import without_secrets

BUSY_STATUSES = frozenset({408, 429, 500, 502, 503, 504})

_NOT_YET_VALID = 9
_EXPIRED = 10
_HOST_MISMATCH = 62
_IP_MISMATCH = 64
_UNKNOWN_AUTHORITY = frozenset({2, 18, 19, 20, 21})
"""OpenSSL's codes for a chain that does not end at a trusted certificate."""


class HttpError(StrakeError):
    """A request failed. The message is `URL: REASON`. `__cause__` is the system's error, if any.

    Attributes:
        url: the URL without its login and its query.
        transient: whether the connection broke or the server is busy, so that a retry may help.
        connected: False if the request cannot have reached the server.
    """

    connected = True

    def __init__(self, url: str, reason: str, hint: str = "", *, transient: bool = False) -> None:
        self.url = without_secrets(url)
        self.reason = reason
        self.transient = transient
        super().__init__(f"{self.url}: {reason}", hint)


class StatusError(HttpError):
    """The server responded with an error status. `retry_after_s` is 0 unless it named a pause."""

    def __init__(
        self, response: http.client.HTTPResponse, *, has_login: bool, sent_login: bool
    ) -> None:
        self.status = response.status
        self.headers = response.headers
        self.body = b""
        self.has_login = has_login
        self.retry_after_s = _retry_after(response.headers)
        hint = ""
        if self.status == HTTPStatus.UNAUTHORIZED and has_login and not sent_login:
            hint = "the login is not sent to another server after a redirect; use that server's URL"
        elif self.status == HTTPStatus.NETWORK_AUTHENTICATION_REQUIRED:
            hint = "the network requires a login, as a captive portal does"
        reason = f"{self.status} {excerpt(response.reason)}".rstrip()
        super().__init__(response.url, reason, hint, transient=self.status in BUSY_STATUSES)


class ProxyRefusedError(HttpError):
    """A proxy responded with the error `status` in place of the server."""

    connected = False
    status = 0


class StalledError(HttpError):
    """The server has sent nothing for the length of the timeout."""


class TooSlowError(HttpError):
    """A download is below its minimum rate."""


class TooLargeError(HttpError):
    """A response body exceeds the caller's limit."""


class NoRangesError(HttpError):
    """The server does not respond with the byte range that was requested."""


@contextmanager
def translated(url: str, timeout: float | None, *, connected: bool = True) -> Iterator[None]:
    """Raise the errors of sockets, TLS and `http.client` as `HttpError`.

    Every HttpError from the block, including one that it raises itself, gets `connected`.
    """
    try:
        try:
            yield
        except TimeoutError as error:
            reason = f"no response within {timeout:g} s" if timeout else "timed out"
            hint = "check the server, firewalls on the way, and whether a proxy is required"
            raise StalledError(url, reason, hint) from error
        except (OSError, http.client.HTTPException, ValueError) as error:
            raise connection_error(url, error) from error
    except HttpError as error:
        error.connected = connected
        raise


def connection_error(url: str, error: Exception, proxy: str = "") -> HttpError:
    """Describe a failed connection. `proxy` names the proxy, if the failure is on the way to it."""
    reason = excerpt(str(getattr(error, "strerror", None) or error))
    peer = "the proxy" if proxy else "the server"
    hint = "check the URL"
    transient = False
    match error:
        case ssl.SSLCertVerificationError():
            reason = f"{error.reason}: {error.verify_message}"
            hint = _certificate(error)
        case ConnectionRefusedError():
            hint = f"nothing listens there; check that {peer} runs, and its address and port"
        case http.client.IncompleteRead():
            reason = "the response is truncated"
            hint = "the connection was reset; try again"
            transient = True
        case ConnectionError() | ssl.SSLEOFError():
            hint = "the connection was reset; try again"
            transient = True
        case ssl.SSLError():
            hint = f"TLS failed; check that {peer} expects https:// on that port, and not http://"
        case socket.gaierror():
            hint = f"the name of {peer} does not resolve; check its spelling and the DNS servers"
        case TimeoutError():
            hint = f"{peer} does not answer; check firewalls, and whether a proxy is required"
        case OSError(errno=errno.ENETUNREACH | errno.EHOSTUNREACH):
            hint = f"there is no route to {peer}; check the network, and whether it needs a proxy"
        case http.client.HTTPException():
            reason = f"the answer is not HTTP: {reason}"
            hint = f"check the port of {peer}"
        case ProtocolError():
            hint = f"check the port of {peer}"
        case OSError() if proxy:
            hint = "check the proxy's scheme, port and login in the proxy variable"
    through = f"proxy {proxy}: " if proxy else ""
    return HttpError(url, through + reason, hint, transient=transient)


def proxy_refusal(url: str, proxy: str, status: int, reason: str, offered: str | None) -> HttpError:
    """Describe an error status that a proxy has given in place of the server's answer.

    `offered` is the header Proxy-Authenticate, if there is one.
    """
    hint = "the proxy cannot reach the server, or its rules forbid that"
    if status == HTTPStatus.PROXY_AUTHENTICATION_REQUIRED:
        hint = "write the proxy's login into its URL, as in http://USER:PASSWORD@HOST:PORT"
        if offered and "basic" not in offered.lower():
            hint = f"the proxy wants {excerpt(offered)}, but only a basic login is supported"
    problem = f"proxy {proxy}: {status} {excerpt(reason)}"
    error = ProxyRefusedError(url, problem, hint, transient=status in BUSY_STATUSES)
    error.status = status
    return error


def _certificate(error: ssl.SSLCertVerificationError) -> str:
    if error.verify_code in _UNKNOWN_AUTHORITY:
        return (
            "the certificate authority is unknown; to trust it, put its certificate into"
            " /etc/ssl/certs as a .pem file, and run: sudo update-ca-certificates"
        )
    if error.verify_code in (_NOT_YET_VALID, _EXPIRED):
        return (
            f"check the clock, which says {time.strftime('%Y-%m-%d %H:%M', time.gmtime())} UTC;"
            " if it is right, the server needs a new certificate"
        )
    if error.verify_code in (_HOST_MISMATCH, _IP_MISMATCH):
        return "the certificate is for another name; use a host name that it lists"
    return "the server's owner must replace its certificate"


def _retry_after(headers: http.client.HTTPMessage) -> float:
    """Parse Retry-After. A date is compared with the server's own clock, if that is known."""
    text = headers.get("Retry-After", "").strip()
    if text.isascii() and text.isdecimal():
        return float(text[:12])
    retry_at = email.utils.parsedate_tz(text)
    server_now = email.utils.parsedate_tz(headers.get("Date", ""))
    try:
        start = email.utils.mktime_tz(server_now) if server_now else time.time()
        return max(email.utils.mktime_tz(retry_at) - start, 0.0) if retry_at else 0.0
    except (ValueError, OverflowError):
        return 0.0
