"""An HTTP client for metadata services, with retries and exponential backoff.

A service that is starting, migrating or throttling responds with a retryable status. Connection
errors are retried too, because the network may not be up yet. Proxies are never used, because the
service identifies the machine by its connection.
"""

from __future__ import annotations

import socket
import time
from collections.abc import Callable, Generator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from errno import EADDRNOTAVAIL, ENETUNREACH
from urllib.parse import urlsplit

from services.config.sources.metadata import LIMIT, Metadata, SourceError
from services.config.sources.system import System
from services.lib.http import http1
from services.lib.runtime.retry import Backoff

RETRYABLE = frozenset({408, 429, 500, 502, 503, 504})
_NOT_FOUND = 404
_BACKOFF = Backoff(0.25, 5.0)
_MAX_RETRY_AFTER_S = 60.0
_OPTIONAL_TIMEOUT_S = 15.0


@dataclass(frozen=True, slots=True)
class Request:
    """A request to a metadata service. It is retried if the status is in `retryable`.

    The metadata is complete without the response to an optional request, which is retried briefly.
    """

    path: str
    method: str = "GET"
    headers: Mapping[str, str] = field(default_factory=dict)
    body: bytes | None = None
    retryable: frozenset[int] = RETRYABLE
    is_optional: bool = False


Provider = Generator[Request, bytes | None, Metadata]
"""A generator that yields requests and returns the metadata.

It is sent the body of each response, or None if the resource is missing.
"""


class _RetryableError(Exception):
    """An attempt failed and can be retried.

    `retry_after` is the delay that the service requested. `is_offline` means that the network is
    unreachable, so retries load no server and need no backoff.
    """

    def __init__(self, reason: str, retry_after: float = 0.0, *, is_offline: bool = False) -> None:
        super().__init__(reason)
        self.retry_after = retry_after
        self.is_offline = is_offline


class Client:
    """A client for one metadata service, which may have several base URLs.

    `total_timeout` limits all requests together, and `timeout` limits one attempt. `system`
    provides the interfaces on which link-local addresses are tried.
    """

    def __init__(
        self,
        urls: Sequence[str],
        *,
        total_timeout: float = 300.0,
        timeout: float = 10.0,
        now: Callable[[], float] = time.monotonic,
        sleep: Callable[[float], None] = time.sleep,
        system: System | None = None,
    ) -> None:
        self._system = system or System()
        self._failures = dict.fromkeys(urls, 0)
        self._urls = list(urls)
        self._timeout = timeout
        self._now = now
        self._sleep = sleep
        self._total_timeout = total_timeout
        self._deadline = now() + total_timeout

    def send(self, request: Request) -> bytes | None:
        """Send a request with retries, and return the response body, or None for a 404.

        Raises:
            SourceError: the service rejected the request, or `total_timeout` expired.
        """
        delays = _BACKOFF.delays()
        deadline = self._deadline
        allowed = self._total_timeout
        if request.is_optional and self._now() + _OPTIONAL_TIMEOUT_S < deadline:
            deadline = self._now() + _OPTIONAL_TIMEOUT_S
            allowed = _OPTIONAL_TIMEOUT_S
        while True:
            try:
                return self._try(request)
            except _RetryableError as failure:
                delay = max(next(delays), min(failure.retry_after, _MAX_RETRY_AFTER_S))
                if self._now() + delay >= deadline:
                    raise SourceError(
                        f"{self._urls[0]} did not respond within {allowed:.0f} s: {failure}"
                    ) from failure
                self._sleep(delay)
                if failure.is_offline:
                    delays = _BACKOFF.delays()

    def _try(self, request: Request) -> bytes | None:
        """Make one attempt. Raises `_RetryableError` or `SourceError`."""
        url = self._urls[0]
        try:
            reply = self._exchange(url, request)
        except http1.BodyTooLargeError as error:
            raise SourceError(f"{url}/{request.path}: {error}") from error
        except OSError as error:
            # Try the service's next URL, which may be the one for IPv6-only machines.
            self._urls.append(self._urls.pop(0))
            self._failures[url] += 1
            raise _RetryableError(
                str(error) or type(error).__name__,
                is_offline=error.errno in (ENETUNREACH, EADDRNOTAVAIL),
            ) from error
        if reply.status in request.retryable:
            header = reply.headers.get("retry-after", "")
            seconds = float(header) if header.isdecimal() else 0.0
            raise _RetryableError(f"{reply.status} {reply.reason}", seconds)
        if reply.status == _NOT_FOUND:
            return None
        if reply.status // 100 != 2:
            raise SourceError(f"{url}/{request.path}: {reply.status} {reply.reason}")
        return reply.body

    def _exchange(self, url: str, request: Request) -> http1.Response:
        """Send one request on a new connection. Raises OSError, or SourceError for a bad URL."""
        try:
            parts = urlsplit(url)
            port = parts.port or 80
        except ValueError as error:
            raise SourceError(f"{url} is not a valid URL: {error}") from error
        if parts.scheme != "http" or not parts.hostname or parts.path:
            raise SourceError(f"{url} is not of the form http://HOST[:PORT]")
        headers = {"Host": parts.netloc, "Connection": "close", **request.headers}
        data = http1.encode_request(request.method, f"/{request.path}", headers, request.body)
        deadline = self._now() + self._timeout
        with self._connect(parts.hostname, port, self._failures[url]) as connection:
            connection.sendall(data)
            return http1.read_response(connection, LIMIT, lambda: self._now() > deadline)

    def _connect(self, host: str, port: int, failures: int) -> socket.socket:
        """Connect. A link-local address is tried on another interface after each failure."""
        if host.startswith("fe80:"):
            zones = self._system.interface_indexes
            if not zones:
                raise OSError(ENETUNREACH, "the machine has no network interface")
            host += f"%{zones[failures % len(zones)]}"
        elif host.startswith("169.254.") and failures % 2:
            # An interface without a DHCP server gives itself an address in this network, and its
            # route then hides the service, which is behind the default route. So every second
            # attempt is bound to the interface that has the default route.
            if interfaces := self._system.default_interfaces():
                return _connect_through(interfaces[0], (host, port), self._timeout)
        return socket.create_connection((host, port), self._timeout)


def _connect_through(interface: str, address: tuple[str, int], timeout: float) -> socket.socket:
    with ExitStack() as stack:
        connection = stack.enter_context(socket.socket())
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, interface.encode())
        connection.settimeout(timeout)
        connection.connect(address)
        stack.pop_all()
    return connection


def run_provider(provider: Provider, client: Client) -> Metadata:
    """Run a provider to completion. A failed request counts as missing data, with a warning."""
    notes: list[str] = []
    is_complete = True
    response = None
    while True:
        try:
            request = provider.send(response)
        except StopIteration as end:
            metadata: Metadata = end.value
            break
        try:
            response = client.send(request)
        except SourceError as error:
            response = None
            notes.append(error.message)
            if not request.is_optional:
                is_complete = False
    return replace(
        metadata,
        complete=metadata.complete and is_complete,
        notes=(*dict.fromkeys(notes), *metadata.notes),
    )
