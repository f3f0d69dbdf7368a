"""What a request handler of the fleet API works with: routes, requests, callers and replies."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from services.fleet.api.access import Role
from services.lib.transport.http import HttpResponse

Json = dict[str, Any]

JSON_HEADERS = (("content-type", "application/json"),)


class RequestError(Exception):
    """An error that is returned to the client with an HTTP status code."""

    def __init__(self, status: int, message: str = "", hint: str = "") -> None:
        super().__init__(message)
        self.status = status
        self.message = message
        self.hint = hint


def worker_error(message: str) -> RequestError:
    """Return the error for a request that a worker may not make."""
    hint = "run the command on a member, or use the administrator's credentials"
    return RequestError(403, message, hint)


@dataclass(frozen=True, slots=True)
class Caller:
    """The client that sent a request."""

    role: Role
    name: str = ""
    """The common name of its certificate, if that is valid and has not been revoked."""
    machine: str = ""
    """The machine ID, if that certificate is a machine's."""
    address: str = ""
    """The IP address of a TCP client. It is empty on the Unix socket."""

    def require_own(self, machine_id: str, action: str) -> None:
        """Raise RequestError if the caller is a worker, and `machine_id` is another machine."""
        if self.machine and self.role < Role.ADMIN and machine_id != self.machine:
            raise worker_error(f"a worker may not {action} another machine")


@dataclass(frozen=True, slots=True)
class Request:
    """A request with its parsed query and its complete body."""

    caller: Caller
    names: tuple[str, ...]
    """The percent-decoded path segments that the route's `*` match."""
    query: Mapping[str, Sequence[str]]
    content_type: str
    body: bytes

    @property
    def name(self) -> str:
        """The path segment that the first `*` matches."""
        return self.names[0]

    def parameter(self, key: str) -> str:
        """Return a query parameter, or an empty string."""
        return self.query.get(key, [""])[0]

    def require_json(self) -> None:
        """Require a JSON content type. This prevents CSRF, because it forces a CORS preflight."""
        if self.content_type.partition(";")[0].strip().lower() != "application/json":
            raise RequestError(415, "only acceptable Content-Type is application/json")

    def json(self) -> Json:
        """Return the body, which must be a JSON object. Raises RequestError."""
        self.require_json()
        try:
            fields = json.loads(self.body)
        except (ValueError, RecursionError):
            raise RequestError(400, "unable to decode body: it is not JSON") from None
        if not isinstance(fields, dict):
            raise RequestError(400, "unable to decode body: it is not a JSON object")
        return fields


@dataclass(frozen=True, slots=True)
class Route:
    """A method and a path below `/fleet/v1/`, with its handler. A `*` matches one path segment."""

    method: str
    path: str
    role: Role
    """The role that a caller needs. `Role.NONE` admits anybody, even without a certificate."""
    call: Callable[[Request], Awaitable[HttpResponse]]
    machines: bool = False
    """Whether every machine of a secure cluster is admitted too. The handler must then limit it."""
    local: bool = False
    """Whether a worker serves the route itself. It forwards all other requests to a member."""
    diagnostic: bool = False
    """Whether the route is served even while this machine cannot join the cluster."""


def reply(value: Json, status: int = 200) -> HttpResponse:
    """Return a JSON response."""
    return HttpResponse(status, JSON_HEADERS, json.dumps(value, separators=(",", ":")).encode())


def no_content() -> HttpResponse:
    """Return the response for a change that has nothing to report."""
    return HttpResponse(204)
