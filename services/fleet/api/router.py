"""Routing and authorization of the API's requests, and the conversion of errors to responses."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from typing import Protocol
from urllib.parse import parse_qs, unquote_to_bytes

from services.fleet.api.access import Role
from services.fleet.api.backend import MachineTimeout, Unavailable
from services.fleet.api.routes import Caller, Request, RequestError, Route, reply
from services.fleet.metrics import Metrics
from services.fleet.model import VERSION
from services.fleet.registry.store import StoreError
from services.lib.errors import StrakeError
from services.lib.transport.errors import CallEnded, HttpError
from services.lib.transport.http import HttpRequest, HttpResponse

PREFIXES = ("/fleet/v1", "/v1-alpha")
_MAX_BODY_BYTES = 4 << 20
"""Large enough for the largest unit file encoded as JSON."""
_MAX_STRANGER_BYTES = 16 << 10
"""The limit for a caller without a role, such as a machine that joins."""
_MAX_DRAIN_BYTES = 64 << 20
"""An unread body is drained up to this size, so that the client can receive the error."""

_METHODS = frozenset(("GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"))
"""A client chooses the method, so any other is counted under one label."""

Fallback = Callable[[HttpRequest], Awaitable[HttpResponse]]
"""Handles a request whose path has no route."""


class Gate(Protocol):
    """The authentication and authorization of requests."""

    async def admit(self, request: HttpRequest, role: Role, machines: bool = False) -> Caller:
        """Return the caller if it has `role`, or raise RequestError.

        With `machines`, any machine of a secure cluster is admitted too.
        """

    def supervise(self, request: HttpRequest, route: Route, response: HttpResponse) -> HttpResponse:
        """Return `response`, such that a stream ends when its caller loses access."""


class Router:
    """An HTTP handler for `services.lib.transport.Server`.

    A route's handler may raise RequestError. A StoreError becomes status 503, and any other
    StrakeError status 400.
    """

    def __init__(
        self,
        routes: Iterable[Route],
        gate: Gate,
        fallback: Fallback,
        metrics: Metrics,
        join_error: Callable[[], str] = lambda: "",
    ) -> None:
        """Create the handler. `join_error` returns a reason to respond with 503, or "" to serve."""
        self._gate = gate
        self._fallback = fallback
        self._metrics = metrics
        self._join_error = join_error
        self._routes: dict[tuple[str, ...], dict[str, Route]] = {}
        for route in routes:
            self._routes.setdefault(tuple(route.path.split("/")), {})[route.method] = route
        self._patterns: dict[tuple[str, int], list[tuple[str, ...]]] = {}
        """The paths by their first segment and their length. Those with fewer `*` come first."""
        for pattern in sorted(self._routes, key=lambda parts: parts.count("*")):
            self._patterns.setdefault((pattern[0], len(pattern)), []).append(pattern)

    async def __call__(self, request: HttpRequest) -> HttpResponse:
        """Handle one request, and convert errors to JSON error responses."""
        try:
            response = await self._dispatch(request)
        except RequestError as error:
            response = _error_response(error.status, error.message, error.hint)
        except HttpError as error:
            response = _error_response(error.status, error.message)
        except CallEnded:
            raise
        except (Unavailable, StoreError) as error:
            response = _unavailable(error)
        except StrakeError as error:
            hint = f" ({error.hint})" if error.hint else ""
            status = 504 if isinstance(error, MachineTimeout) else 400
            response = _error_response(status, f"{error.message}{hint}")
        await _drain(request)
        method = request.method if request.method in _METHODS else "OTHER"
        self._metrics.add("fleet_api_requests_total", method=method, code=str(response.status))
        headers = (*response.headers, ("server", f"fleetd/{VERSION}"))
        return HttpResponse(response.status, headers, response.body)

    async def _dispatch(self, request: HttpRequest) -> HttpResponse:
        routes, names = self._match(_segments(request.target))
        if not routes:
            return await self._fallback(request)
        route = routes.get(request.method)
        if route is None:
            message = f"only {_join_words(list(routes))} supported against this resource"
            is_discovery = any(other.path == "discovery" for other in routes.values())
            raise RequestError(400 if is_discovery else 405, message)
        caller = await self._gate.admit(request, route.role, route.machines)
        body = await read_body(request, _MAX_BODY_BYTES if caller.role else _MAX_STRANGER_BYTES)
        needs_cluster = bool(route.role) and not route.diagnostic
        if needs_cluster and (join_error := self._join_error()):
            raise Unavailable(join_error)
        query = parse_qs(request.query)
        content_type = request.header("content-type")
        response = await route.call(Request(caller, names, query, content_type, body))
        return self._gate.supervise(request, route, response)

    def _match(self, segments: Sequence[str]) -> tuple[dict[str, Route], tuple[str, ...]]:
        """Return the routes of a path by method, and the segments that their `*` match."""
        for pattern in self._patterns.get((segments[0], len(segments)), ()):
            pairs = list(zip(pattern, segments, strict=True))
            if all(_segment_matches(wanted, actual) for wanted, actual in pairs):
                names = tuple(actual for wanted, actual in pairs if wanted == "*")
                return self._routes[pattern], names
        return {}, ()


def _segment_matches(wanted: str, actual: str) -> bool:
    if wanted == "*":
        return actual != ""
    return actual == wanted


def _segments(target: str) -> list[str]:
    """Split a request's path into decoded segments. Outside of the API, the first one is empty."""
    path = target.partition("?")[0]
    for prefix in PREFIXES:
        if path.startswith(f"{prefix}/") and not path.startswith(f"{prefix}//"):
            path = path.removeprefix(f"{prefix}/").removesuffix("/")
            break
    return [
        unquote_to_bytes(part.encode("latin-1")).decode(errors="replace")
        for part in path.split("/")
    ]


def _join_words(words: Sequence[str]) -> str:
    """Join words as in `GET, PUT and DELETE`."""
    *first, last = words
    return f"{', '.join(first)} and {last}" if first else last


def _unavailable(error: StrakeError) -> HttpResponse:
    cause = "etcd is full; " if "database space exceeded" in error.message else ""
    message = f"fleet server unable to communicate with etcd: {error.message}"
    return _error_response(503, message, f"{cause}`fleetctl health` says why, and what to do")


def _error_response(status: int, message: str, hint: str = "") -> HttpResponse:
    fields = {"code": status, "message": message} | ({"hint": hint} if hint else {})
    response = reply({"error": fields}, status)
    if status == 401:
        response.headers += (("www-authenticate", "Bearer"),)
    return response


async def read_body(request: HttpRequest, limit: int = _MAX_BODY_BYTES) -> bytes:
    """Read the whole body. Raises RequestError if it has more than `limit` bytes."""
    body = await request.body.read_up_to(limit + 1)
    if len(body) > limit:
        raise RequestError(413, f"request body larger than {limit} bytes")
    return body


async def _drain(request: HttpRequest) -> None:
    size = 0
    with suppress(HttpError):
        async for chunk in request.body:
            size += len(chunk)
            if size > _MAX_DRAIN_BYTES:
                return
