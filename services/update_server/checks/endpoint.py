"""The Omaha endpoint. It is plain ASGI, because a framework would double the cost of a check."""

from __future__ import annotations

import random
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping
from http import HTTPStatus

from starlette.types import Receive, Scope, Send

from services.lib import omaha
from services.update_server.auth.roles import Caller
from services.update_server.checks import messages
from services.update_server.checks.batches import Batches
from services.update_server.checks.transaction import Answer, Refusal, Submission
from services.update_server.context import Server
from services.update_server.errors import UnavailableError
from services.update_server.model import Report

Credentials = Callable[[str | None], Awaitable[Caller | None]]
"""Returns the owner of the machine credential in an Authorization header, if it is valid."""

_XML = [(b"content-type", omaha.CONTENT_TYPE.encode())]
_MAX_ADDRESS_LENGTH = 64


class _HttpError(Exception):
    """A refusal. In the names of `headers`, an underscore stands for a hyphen."""

    def __init__(self, status: HTTPStatus, text: str, **headers: str) -> None:
        self.status = status
        self.text = text
        self.headers = headers


class OmahaEndpoint:
    """Answers `POST /v1/update/`."""

    def __init__(
        self, server: Server, batches: Batches, credentials: Credentials, public_url: str = ""
    ) -> None:
        self._statistics = server.statistics
        self._clock = server.clock
        self._batches = batches
        self._credentials = credentials
        self._public_url = public_url.rstrip("/")

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handle one request."""
        started = time.perf_counter()
        try:
            status = 200
            headers = _XML
            body = await self._respond(scope, receive)
        except _HttpError as error:
            self._statistics.refused[error.status.value] += 1
            status = error.status.value
            body = f"{error.text}\n".encode()
            fields = {
                "content_type": "text/plain; charset=utf-8",
                "x_content_type_options": "nosniff",
                **error.headers,
            }
            headers = [
                (name.replace("_", "-").encode(), value.encode()) for name, value in fields.items()
            ]
        headers = [*headers, (b"content-length", b"%d" % len(body))]
        await send({"type": "http.response.start", "status": status, "headers": headers})
        await send({"type": "http.response.body", "body": body})
        self._statistics.seconds.observe(time.perf_counter() - started)

    async def _respond(self, scope: Scope, receive: Receive) -> bytes:
        if scope["method"] != "POST":
            raise _HttpError(HTTPStatus.METHOD_NOT_ALLOWED, "POST an Omaha request", allow="POST")
        headers: dict[bytes, bytes] = dict(scope["headers"])
        try:
            request = omaha.parse_request(await _read_body(headers, receive))
        except omaha.ProtocolError as error:
            raise _HttpError(HTTPStatus.BAD_REQUEST, error.message) from error
        address = scope["client"][0][:_MAX_ADDRESS_LENGTH] if scope.get("client") else ""
        authorization = headers.get(b"authorization", b"").decode("latin-1")
        host = headers.get(b"host", b"").decode("latin-1") or "{}:{}".format(*scope["server"])
        repository_url = (self._public_url or f"{scope['scheme']}://{host}") + omaha.REPOSITORY_PATH
        apps = []
        for app in request.apps:
            report = messages.to_report(app, address, request.arch)
            apps.append(
                messages.to_response(app, await self._submit(report, authorization), repository_url)
            )
        seconds_since_midnight = int(self._clock()) % 86400
        return omaha.render_response(omaha.Response(tuple(apps), seconds_since_midnight))

    async def _submit(self, report: Report, authorization: str) -> Answer | Refusal:
        try:
            credential = await self._credentials(authorization) if authorization else None
            result = await self._batches.submit(Submission(report, credential))
        except UnavailableError as error:
            raise _HttpError(
                HTTPStatus.SERVICE_UNAVAILABLE,
                "the update server cannot store the request now",
                retry_after=str(random.randint(5, 30)),  # spreads the retries
            ) from error
        if result is Refusal.NO_CREDENTIAL:
            raise _HttpError(
                HTTPStatus.UNAUTHORIZED,
                "the machine's group, or the group that it leaves, requires a valid machine"
                " credential",
                www_authenticate='Basic realm="updates"',
            )
        if result is Refusal.TOO_MANY_NEW_MACHINES:
            raise _HttpError(
                HTTPStatus.TOO_MANY_REQUESTS,
                "too many new machines have registered from this address, or in all",
                retry_after="60",
            )
        self._count(result, (event.kind for event in report.events))
        return result

    def _count(self, result: Answer | Refusal, events: Iterable[str]) -> None:
        if isinstance(result, Refusal):
            self._statistics.checks[result.name.lower().replace("_", "-")] += 1
            return
        for kind in events:
            self._statistics.events[str(kind)] += 1
        if result.decision:
            wait = result.decision.wait
            self._statistics.checks[wait.reason.value if wait else "granted"] += 1


async def _read_body(headers: Mapping[bytes, bytes], receive: Receive) -> bytes:
    body = b""
    declared_size = int(headers.get(b"content-length", 0))
    while max(declared_size, len(body)) <= omaha.MAX_BODY_BYTES:
        message = await receive()
        body += bytes(message.get("body", b""))
        if not message.get("more_body") and len(body) <= omaha.MAX_BODY_BYTES:
            return body
    raise _HttpError(
        HTTPStatus.REQUEST_ENTITY_TOO_LARGE,
        f"the request is larger than {omaha.MAX_BODY_BYTES // 1024} KiB",
    )
