"""The FleetLock protocol: https://coreos.github.io/zincati/development/fleetlock/protocol/

Both requests may be repeated in any order. The status 200 means success. An error is an object with
a `kind`, of which there are few because Zincati labels its metrics with it, and a sentence.
"""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable

from starlette.requests import ClientDisconnect, Request
from starlette.responses import JSONResponse, Response
from starlette.routing import Route

from services.lib.omaha import MAX_BODY_BYTES
from services.update_server.errors import InvalidError, UnavailableError
from services.update_server.locks.semaphore import FullError, Locks

Admit = Callable[[Request, str], Awaitable[bool]]
"""Returns whether a request's credentials, or its lack of them, allow it to act for a client ID."""

_MAX_ID = 255


class _RefusedError(Exception):
    """A refusal. The arguments are those of `_error`."""


def routes(locks: Locks, admit: Admit) -> list[Route]:
    """Return the routes of the two operations."""

    async def respond(request: Request) -> Response:
        try:
            group, client = await _parameters(request)
            if not await admit(request, client):
                return _error(
                    401, "unauthorized", "a credential of the machine's group is required"
                )
            if request.url.path.endswith("/pre-reboot"):
                await locks.acquire(group, client, request.client.host if request.client else "")
            else:
                await locks.steady(group, client)
        except _RefusedError as error:
            return _error(*error.args)
        except InvalidError as error:
            return _error(400, "invalid_group", error.message)
        except FullError as error:
            return _error(423, "failed_lock_semaphore_full", error.message)
        except UnavailableError:
            return _error(503, "unavailable", "the server's database is not available")
        return Response()

    return [
        Route(f"/v1/{operation}", respond, methods=["POST"], include_in_schema=False)
        for operation in ("pre-reboot", "steady-state")
    ]


async def _parameters(request: Request) -> tuple[str, str]:
    """Return the group and the client's ID. Zincati sends no Content-Type, so it is ignored."""
    if request.headers.get("fleet-lock-protocol") != "true":
        raise _RefusedError(
            400, "missing_header", "the header 'fleet-lock-protocol: true' is required"
        )
    body = b""
    try:
        async for chunk in request.stream():
            body += chunk
            if len(body) > MAX_BODY_BYTES:
                raise _RefusedError(413, "invalid_body", "the body is larger than 64 KiB")
        parameters = json.loads(body)["client_params"]
        group = parameters["group"]
        client = parameters["id"]
    except (ValueError, KeyError, TypeError, RecursionError, ClientDisconnect) as error:
        expected = '{"client_params": {"id": "...", "group": "..."}}'
        raise _RefusedError(400, "invalid_body", f"the body must be {expected}") from error
    if not (isinstance(client, str) and 0 < len(client) <= _MAX_ID and client.isprintable()):
        raise _RefusedError(400, "invalid_id", f"an ID has 1 to {_MAX_ID} printable characters")
    if not isinstance(group, str):
        raise _RefusedError(400, "invalid_group", "the group must be a string")
    return group, client


def _error(status: int, kind: str, value: str) -> Response:
    return JSONResponse({"kind": kind, "value": value}, status)
