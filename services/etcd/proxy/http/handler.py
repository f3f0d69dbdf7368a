"""The proxy's HTTP handler. Statuses and error texts are those of upstream etcd's v2 proxy."""

from __future__ import annotations

import json
import re
import string
import time
from http import HTTPStatus
from urllib.parse import quote_from_bytes, unquote_to_bytes

from services.etcd.ports.http_access import AccessRules, host_name, with_access_control
from services.etcd.proxy.http.connections import Connections
from services.etcd.proxy.http.credentials import Credentials
from services.etcd.proxy.http.endpoints import Endpoints
from services.etcd.proxy.http.forwarder import Forwarder, ForwardError, Outgoing, end_to_end
from services.etcd.proxy.http.metrics import Metrics
from services.etcd.proxy.http.read_only import is_http_read
from services.etcd.v2.responses import message_response, method_not_allowed
from services.lib.transport.http import HttpRequest, HttpResponse, call_handler, text_response

_MAX_V2_BODY = 11 << 20
"""A little more than the largest form that members accept, so that they report the excess."""
_METHOD = re.compile(r"[!#$%&'*+\-.^_`|~0-9A-Za-z]+")


class HttpProxy:
    """Serves the proxy's own routes and forwards all other requests.

    `name` identifies this proxy in Via headers, where it reveals a forwarding loop.
    """

    def __init__(
        self,
        name: str,
        read_only: bool,
        rules: AccessRules,
        max_body: int,
        credentials: Credentials,
        endpoints: Endpoints,
        connections: Connections,
        metrics: Metrics,
    ) -> None:
        self._name = name
        self._read_only = read_only
        self._credentials = credentials
        self._endpoints = endpoints
        self._metrics = metrics
        self._max_body = max(max_body, _MAX_V2_BODY)
        self._forwarder = Forwarder(
            endpoints, connections, lambda request: metrics.attempt_failed(request.method)
        )
        # A proxy has no users, so only the rules for origins and hosts apply.
        self._guarded = with_access_control(rules, lambda: False, self._route)

    async def handle(self, request: HttpRequest) -> HttpResponse:
        """Handle a request to a client URL."""
        if self._read_only and not is_http_read(request.method, request.target):
            return HttpResponse(501)
        return await call_handler(self._guarded, request)

    async def handle_monitoring(self, request: HttpRequest) -> HttpResponse:
        """Handle a request to a metrics URL."""
        if request.target.partition("?")[0] in ("/metrics", "/health", "/livez", "/readyz"):
            return await self._route(request)
        return text_response(404, "404 page not found")

    async def _route(self, request: HttpRequest) -> HttpResponse:
        if request.path == "/metrics":
            kind = ("content-type", "text/plain; version=0.0.4; charset=utf-8")
            return HttpResponse(200, (kind,), self._metrics.registry.render().encode())
        if request.path == "/v2/config/local/proxy":
            if request.method != "GET":
                return method_not_allowed("GET")
            text = json.dumps({"endpoints": self._endpoints.available()}, separators=(",", ":"))
            return text_response(200, text)
        if not _METHOD.fullmatch(request.method):  # HTTP/2 allows any text here
            return text_response(400, "400 Bad Request")
        if any(name == "via" and self._name in value for name, value in request.headers):
            return message_response(HTTPStatus.LOOP_DETECTED, "httpproxy: proxy loop detected")
        return await self._forward(request)

    async def _forward(self, request: HttpRequest) -> HttpResponse:
        method = request.method
        metrics = self._metrics
        began = time.monotonic()
        metrics.received(method)
        body = await request.body.read_up_to(self._max_body + 1)
        if len(body) > self._max_body:
            return message_response(413, "httpproxy: the request body is too large")
        # The server decodes as Latin-1. Percent-encode the bytes that are not visible ASCII.
        target = quote_from_bytes(request.target.encode("latin-1"), string.punctuation)
        repeatable = is_repeatable(method, target, body)
        outgoing = Outgoing(method, target, self._headers(request), body, repeatable)
        try:
            response = await self._forwarder.send(outgoing)
        except ForwardError as error:
            metrics.gave_up(method, had_endpoints=error.status == HTTPStatus.BAD_GATEWAY)
            return message_response(error.status, f"httpproxy: {error.message}")
        metrics.handled(method, response.status, time.monotonic() - began)
        # The proxy adds its own CORS headers, and browsers reject duplicates.
        headers = tuple(
            (name, value)
            for name, value in response.headers
            if not name.startswith("access-control-")
        )
        return HttpResponse(response.status, headers, response.body, response.tunnel)

    def _headers(self, request: HttpRequest) -> dict[str, str]:
        """Return the headers to forward. Repeated ones are joined, and values are read as UTF-8."""
        received: dict[str, str] = {}
        for name, value in request.headers:
            _append(received, name, value.encode("latin-1").decode(errors="replace"))
        headers = end_to_end(received)
        headers.pop("expect", None)  # The body has been read, and is sent at once.
        _append(headers, "via", f"{request.version} {self._name}")
        # With this header, a member does not take the proxy's certificate for the client's.
        if not self._credentials.identifies(request.peer):
            address = request.peer.address
            _append(headers, "x-forwarded-for", host_name(address) if ":" in address else "unknown")
        return headers


def is_repeatable(method: str, target: str, body: bytes) -> bool:
    """Return whether a request has the same outcome if it is applied twice.

    Among the writes, only a v2 set without conditions does. A repeated compare-and-swap or delete
    would report a failure although it succeeded.
    """
    if method == "PUT" and target.startswith("/v2/keys/"):
        query = target.partition("?")[2]
        parameters = unquote_to_bytes(query.encode() + body)
        return b"prev" not in parameters  # the conditions are prevExist, prevIndex and prevValue
    return method == "HEAD" or is_http_read(method, target)


def _append(headers: dict[str, str], name: str, value: str) -> None:
    headers[name] = f"{headers[name]}, {value}" if name in headers else value
