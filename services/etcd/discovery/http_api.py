"""The HTTP routes of the discovery service, which are those of discovery.etcd.io."""

from __future__ import annotations

import logging
import re
from collections.abc import Awaitable, Callable
from urllib.parse import parse_qsl

from services.etcd.daemon import process_metrics
from services.etcd.discovery.public_url import public_url
from services.etcd.discovery.registry import ENTRY, ROOT, TOKEN, Parameters, Registry, StoreError
from services.etcd.v2.responses import json_response, method_not_allowed
from services.lib import metrics
from services.lib.text.gotext import GoError, parse_int
from services.lib.transport.errors import HttpError
from services.lib.transport.http import HttpRequest, HttpResponse, Reply, shielded, text_response

log = logging.getLogger("strake.etcd.discovery")

_TOKEN_PATH = re.compile(rf"/({TOKEN})(?:/|/(_config|_config/size)|/({ENTRY}))?")
"""Its groups are the token, a key of the token's configuration, and a member's entry."""
_METHODS = ("GET", "HEAD", "PUT", "POST", "DELETE")
_DEFAULT_SIZE = 3
_NO_STORE = ("cache-control", "no-store")
_UNAVAILABLE = {
    "new": "Unable to generate token",
    "health": "health failed to setupToken",
    "token": "the store is unavailable",
}
"""The response of each endpoint when the store fails."""
_HELP = """\
This is an etcd discovery service. It lets the members of a new cluster find each other.

1. Create a token for the cluster:  curl '{url}/new?size=3'
2. Start each member with the URL that you get:  etcd --discovery URL ...

Keep the URL secret, and use it for one cluster only.
"""


class HttpApi:
    """The HTTP handler. `host` is the prefix of token URLs, or empty to follow the request."""

    def __init__(self, registry: Registry, host: str) -> None:
        self._registry = registry
        self._host = host
        self._metrics = metrics.Registry()
        process_metrics.register(self._metrics)
        self._requests = {
            endpoint: self._metrics.observable(
                f"endpoint_{endpoint}_requests_total",
                metrics.COUNTER,
                f"Requests to the {endpoint} endpoint, by status code and method.",
                ("code", "method"),
            )
            for endpoint in _UNAVAILABLE
        }

    def handle(self, request: HttpRequest) -> Reply:
        """Handle a request. Implements `http.HttpHandler`."""
        match request.path:
            case "/new":
                return shielded(self._serve("new", self._new, request))
            case "/health":
                return self._serve("health", self._health, request)
            case "/metrics":
                return _plain(self._metrics.render(), "text/plain; version=0.0.4; charset=utf-8")
            case "/robots.txt":
                return _plain("User-agent: *\nDisallow: /")
            case "/":
                return HttpResponse(301, (("location", "help"),))
            case "/help":
                return _plain(_HELP.format(url=self._host or public_url(request)))
        if _TOKEN_PATH.fullmatch(request.path) is None:
            return text_response(404, "404 page not found")
        reply = self._serve("token", self._token, request)
        # A write takes several steps, which must not stop halfway if the client disconnects.
        if request.method == "PUT":
            return shielded(reply)
        return reply

    async def _serve(
        self,
        endpoint: str,
        handler: Callable[[HttpRequest], Awaitable[HttpResponse]],
        request: HttpRequest,
    ) -> HttpResponse:
        """Call a handler, turn its errors into responses, and count the request."""
        try:
            response = await handler(request)
        except HttpError as error:
            response = text_response(error.status, error.message)
        except StoreError as error:
            log_store_error(error)
            response = text_response(503, _UNAVAILABLE[endpoint])
        method = request.method if request.method in _METHODS else "OTHER"
        self._requests[endpoint].observe(1, (str(response.status), method))
        return HttpResponse(response.status, (*response.headers, _NO_STORE), response.body)

    async def _new(self, request: HttpRequest) -> HttpResponse:
        if request.method not in ("GET", "PUT", "POST"):
            return method_not_allowed("GET", "PUT", "POST")
        url = self._host or public_url(request)
        text = (await _parameters(request)).get("size")
        try:
            size = parse_int(text) if text else _DEFAULT_SIZE
        except GoError as error:
            # discovery.etcd.io parses the size with Go's Atoi, whose name is in its message.
            return text_response(400, str(error).replace("ParseInt", "Atoi", 1))
        token = await self._registry.create(size)
        log.info("created a token for %d members", size)  # the token itself is a secret
        return _plain(f"{url}/{token}")

    async def _health(self, request: HttpRequest) -> HttpResponse:
        await self._registry.check_health()
        return _plain("OK")

    async def _token(self, request: HttpRequest) -> HttpResponse:
        path = _TOKEN_PATH.fullmatch(request.path)
        assert path is not None
        token, setting, entry = path.groups("")
        allowed: tuple[str, ...]
        if setting:
            allowed = ("GET",)
        elif entry:
            allowed = ("GET", "PUT", "DELETE")
        else:
            allowed = ("GET", "PUT")
        if request.method not in allowed:
            return method_not_allowed(*allowed)
        parameters = await _parameters(request)
        if request.method == "GET":
            return await self._registry.read(token, setting or entry, parameters)
        if not entry:  # A PUT to the token's directory gets the v2 API's error.
            error = {"errorCode": 102, "message": "Not a file", "cause": f"{ROOT}/{token}"}
            return json_response(403, {**error, "index": 0})
        if request.method == "PUT":
            return await self._registry.write(token, entry, parameters)
        return await self._registry.delete(token, entry, parameters)


def log_store_error(error: StoreError) -> None:
    """Log a failure of the store, of which callers learn no details."""
    log.error("%s", error.message, extra={"fields": {"hint": error.hint} if error.hint else {}})


async def _parameters(request: HttpRequest) -> Parameters:
    """Return the form and query parameters. As in Go, the first value of a name counts."""
    form = ""
    if request.header("content-type").lower().startswith("application/x-www-form-urlencoded"):
        form = (await request.body.read()).decode("latin-1")
    pairs = parse_qsl(f"{form}&{request.query}", keep_blank_values=True, encoding="latin-1")
    return dict(reversed(pairs))


def _plain(text: str, kind: str = "text/plain; charset=utf-8") -> HttpResponse:
    """Return a text without adding a newline, because scripts use a token's URL as it is."""
    return HttpResponse(200, (("content-type", kind),), text.encode())
