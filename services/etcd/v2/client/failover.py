"""Endpoint selection, failover and redirects."""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterable
from urllib.parse import urljoin

from services.etcd.client.errors import ALARM_HINTS
from services.etcd.v2.client import wire
from services.etcd.v2.client.errors import (
    ClientError,
    ClusterError,
    ConnectTimeoutError,
    DeadlineError,
    NoEndpointsError,
    TransportError,
)
from services.etcd.v2.client.transport import Body, Request, Transport
from services.lib.http import http1
from services.lib.http.http1 import Response

_MAX_REDIRECTS = 10


class FailoverClient:
    """The endpoints of a cluster, in random order. Requests stay with the last one that worked.

    Attributes:
        endpoints: the URLs of the members.
        transport: sends each request.
        trace: called with the URL and the request before each attempt.
    """

    def __init__(
        self,
        endpoints: Iterable[str],
        transport: Transport | None = None,
        credentials: tuple[str, str] | None = None,
        header_timeout: float = 2.0,
        total_timeout: float = 5.0,
    ) -> None:
        """Raise NoEndpointsError if `endpoints` is empty.

        Args:
            credentials: the user name and the password.
            header_timeout: the seconds that each endpoint has to begin its response, or 0.
            total_timeout: the seconds for one call of `send`, over all endpoints.
        """
        self.endpoints: list[str] = []
        self.transport = transport or Transport()
        self.trace: Callable[[str, Request], None] = lambda url, request: None
        self._authorization = http1.basic(credentials) if credentials else ""
        self._header_timeout = header_timeout
        self._total_timeout = total_timeout
        self._pinned = 0
        """The index of the endpoint that is tried first."""
        self.set_endpoints(endpoints)

    def set_endpoints(self, endpoints: Iterable[str]) -> None:
        """Replace the endpoints, unless they are the same. Raises NoEndpointsError."""
        shuffled = sorted(endpoints, key=lambda _: os.urandom(4))
        if not shuffled:
            raise NoEndpointsError
        if sorted(shuffled) != sorted(self.endpoints):
            self.endpoints = shuffled
            self._pinned = 0

    def send(self, request: Request, *, once: bool = False) -> Response:
        """Send a request to each endpoint in turn, until one responds without a server error.

        Args:
            once: never repeat a request that a server may have received.

        Raises:
            ClusterError: all endpoints failed. With `once`, the error is a TransportError.
            DeadlineError: the total timeout has passed.
        """
        response, _ = self._failing_over(request, once, time.monotonic() + self._total_timeout)
        return response

    def wait(self, request: Request) -> tuple[Response, Body]:
        """Start a watch, to which the timeouts do not apply. Raises ClusterError.

        With status 200, the body is still to be read, which can raise TransportError.
        """
        return self._failing_over(request, once=False, deadline=None)

    def leave(self) -> None:
        """Turn to the next endpoint."""
        self._pinned = (self._pinned + 1) % len(self.endpoints)

    def _failing_over(
        self, request: Request, once: bool, deadline: float | None
    ) -> tuple[Response, Body]:
        """Try each endpoint once, from the pinned one on. Only a watch has no `deadline`."""
        failures = []
        for _ in self.endpoints:
            try:
                return self._send_to(self.endpoints[self._pinned], request, deadline)
            except TransportError as error:
                self.leave()
                if once and error.sent:
                    raise
                failures.append(error)
        raise failures[0] if once else ClusterError(failures)

    def _send_to(
        self, endpoint: str, request: Request, deadline: float | None
    ) -> tuple[Response, Body]:
        url = endpoint.rstrip("/") + request.target
        for _ in range(_MAX_REDIRECTS + 1):
            response, body = self._attempt(endpoint, url, request, deadline)
            if response.status >= 500:
                raise _server_error(endpoint, response)
            is_redirect = 300 <= response.status < 400
            if not is_redirect:
                return response, body
            url = _redirect_target(url, response)
        raise TransportError("client: too many redirects")

    def _attempt(
        self, endpoint: str, url: str, request: Request, deadline: float | None
    ) -> tuple[Response, Body]:
        self.trace(url, request)
        header_deadline = deadline
        if deadline is not None and self._header_timeout > 0:
            header_deadline = min(deadline, time.monotonic() + self._header_timeout)
        # A redirect must not make us send the password without TLS.
        downgraded = endpoint.startswith("https:") and not url.startswith("https:")
        authorization = "" if downgraded else self._authorization
        try:
            response, body = self.transport.open(
                url, request, authorization, header_deadline, deadline
            )
            is_open_watch = deadline is None and response.status == 200
            if not is_open_watch:
                response = response._replace(body=b"".join(body))
            return response, body
        except TimeoutError as error:
            if deadline is not None and time.monotonic() >= deadline:
                raise DeadlineError from error
            raise TransportError(
                f"client: endpoint {endpoint} exceeded header timeout",
                sent=not isinstance(error, ConnectTimeoutError),
            ) from error


def _server_error(endpoint: str, response: Response) -> TransportError:
    if cause := _cause(response):
        hint = ALARM_HINTS.get(cause, "")
        return TransportError(f"client: etcd member {endpoint} failed: {cause}", hint=hint)
    if response.status in (500, 503):
        return TransportError(f"client: etcd member {endpoint} has no leader")
    return TransportError(
        f"client: etcd member {endpoint} returns server error [{response.reason}]"
    )


def _cause(response: Response) -> str:
    """Return the cause that a server error names, or "" for a timeout or a missing leader."""
    try:
        document = wire.decode(response)
        cause = wire.field(document, "cause", "") or wire.field(document, "message", "")
    except ClientError:
        return ""
    return "" if "timed out" in cause or "no leader" in cause else cause


def _redirect_target(url: str, response: Response) -> str:
    location = response.headers.get("location")
    if not location:
        raise TransportError("location header not set")
    try:
        return urljoin(url, location)
    except ValueError as error:
        raise TransportError(f"location header not valid URL: {location}") from error
