"""What all routes have in common: limits on requests, the shape of lists, and errors as JSON."""

from __future__ import annotations

import json
from collections.abc import Callable, Coroutine, Mapping, Sequence
from typing import Annotated, Any, Generic, TypeVar

import sqlalchemy as sa
from fastapi import APIRouter, Request, Response
from fastapi.exceptions import RequestValidationError
from fastapi.responses import JSONResponse
from fastapi.routing import APIRoute
from pydantic import AfterValidator, BaseModel, ConfigDict, Field
from sqlalchemy.ext.asyncio import AsyncConnection
from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect
from starlette.types import Message

from services.lib.errors import StrakeError
from services.lib.omaha import MAX_BODY_BYTES
from services.update_server.auth.oidc import LoginError, ProviderError
from services.update_server.auth.roles import ForbiddenError, UnauthenticatedError, app_id_of
from services.update_server.errors import (
    ConflictError,
    InvalidError,
    NotFoundError,
    UnavailableError,
)
from services.update_server.store.database import insert

PREFIX = "/api/v1"
MAX_INTEGER = 2**53

_NAME = r"^[A-Za-z0-9][A-Za-z0-9._-]*$"
_HEADERS = {"Cache-Control": "no-store", "X-Content-Type-Options": "nosniff"}
_STATUSES: dict[type[Exception], int] = {
    UnauthenticatedError: 401,
    ForbiddenError: 403,
    LoginError: 403,
    NotFoundError: 404,
    ConflictError: 409,
    ProviderError: 502,
    UnavailableError: 503,
}

_Item = TypeVar("_Item")

Text = Annotated[str, Field(max_length=1000)]
Name = Annotated[str, Field(pattern=_NAME, max_length=128)]
Time = Annotated[float, Field(ge=0, le=1e11, description="Seconds since the epoch.")]


class Input(BaseModel):
    """A request's body or query. An unknown key is an error."""

    model_config = ConfigDict(extra="forbid", allow_inf_nan=False)


class Scope(Input):
    """Limits a list to one application or group."""

    app_id: Annotated[str, AfterValidator(app_id_of)] | None = None
    group_id: str | None = None


class Paging(Input):
    limit: int = Field(default=100, ge=1, le=1000)
    offset: int = Field(default=0, ge=0, le=MAX_INTEGER)


class Items(BaseModel, Generic[_Item]):
    """A list. `total` also counts the items on other pages."""

    items: list[_Item]
    total: int


def items(found: list[_Item], total: int | None = None) -> Items[_Item]:
    return Items(items=found, total=len(found) if total is None else total)


async def page(
    conn: AsyncConnection, query: sa.Select[Any], paging: Paging, total: int | None = None
) -> tuple[Sequence[sa.Row[Any]], int]:
    """Return one page of an ordered query, and the number of all its rows."""
    rows = (await conn.execute(query.limit(paging.limit).offset(paging.offset))).all()
    # The last page gives the total without a count. An empty page may lie beyond the end.
    is_beyond_end = not rows and paging.offset > 0
    if total is None and len(rows) < paging.limit and not is_beyond_end:
        total = paging.offset + len(rows)
    if total is None:
        count = sa.select(sa.func.count()).select_from(query.order_by(None).subquery())
        total = (await conn.execute(count)).scalar_one()
    return rows, total


def matching(table: sa.Table, query: Input, *names: str) -> list[sa.ColumnElement[bool]]:
    """Return a condition for each of the named parameters that is given."""
    values = {name: getattr(query, name) for name in names}
    return [table.c[name] == value for name, value in values.items() if value is not None]


async def add(
    conn: AsyncConnection, table: sa.Table, values: Mapping[str, Any], name: str
) -> sa.Row[Any]:
    """Insert a row and return it. Raises ConflictError, which says that `name` exists."""
    statement = insert(conn, table).values(dict(values)).on_conflict_do_nothing().returning(table)
    row: sa.Row[Any] | None = (await conn.execute(statement)).first()
    if row is None:
        raise ConflictError(f"the {name} exists already")
    return row


class Error(BaseModel):
    """What failed, and what to do about it. The hint may be empty."""

    message: str
    hint: str


def router(tag: str, prefix: str = PREFIX) -> APIRouter:
    """Return a router whose routes appear under `tag` in the OpenAPI document."""
    return APIRouter(
        prefix=prefix,
        tags=[tag],
        route_class=_Route,
        responses={"default": {"model": Error, "description": "The request failed."}},
        generate_unique_id_function=lambda route: route.name,
    )


class _Route(APIRoute):
    """Checks a request's size and text before FastAPI parses it."""

    def get_route_handler(self) -> Callable[[Request], Coroutine[Any, Any, Response]]:
        handler = super().get_route_handler()

        async def handle(request: Request) -> Response:
            response = await handler(await self._checked(request))
            response.headers.update(_HEADERS)
            return response

        return handle

    async def _checked(self, request: Request) -> Request:
        body = await _read(request)
        _require_text([request.scope["path"], *request.query_params.values()])
        if body.strip():
            try:
                document = json.loads(body)
                _require_text(document)
            except (ValueError, RecursionError) as error:
                raise InvalidError(f"the request's body is not valid JSON: {error}") from None
            if document and not self.body_field:
                raise InvalidError("this request takes no body")
        if request.query_params and not self.dependant.query_params:
            raise InvalidError(f"unknown query parameter {next(iter(request.query_params))}")
        return _replayed_as_json(request, body)


def _replayed_as_json(request: Request, body: bytes) -> Request:
    # The body has been consumed, so it is replayed for FastAPI.
    pending = [{"type": "http.request", "body": body}]

    async def receive() -> Message:
        return pending.pop() if pending else await request.receive()

    # The body is JSON whatever its label, because `curl -d` labels it as a form.
    headers = [pair for pair in request.scope["headers"] if pair[0] != b"content-type"]
    request.scope["headers"] = [*headers, (b"content-type", b"application/json")]
    return Request(request.scope, receive)


async def _read(request: Request) -> bytes:
    too_large = HTTPException(413, "the request's body is larger than 64 KiB")
    if int(request.headers.get("Content-Length", 0)) > MAX_BODY_BYTES:
        raise too_large
    body = bytearray()
    try:
        async for chunk in request.stream():
            body += chunk
            if len(body) > MAX_BODY_BYTES:
                raise too_large
    except ClientDisconnect:
        raise InvalidError("the request's body is incomplete") from None
    return bytes(body)


def _require_text(value: object) -> None:
    """Refuse NUL and surrogates anywhere in a JSON value: PostgreSQL cannot store them."""
    if isinstance(value, dict):
        for inner in [*value, *value.values()]:
            _require_text(inner)
    elif isinstance(value, list):
        for inner in value:
            _require_text(inner)
    elif isinstance(value, str) and any(c == "\0" or "\ud800" <= c <= "\udfff" for c in value):
        raise InvalidError("the request contains a NUL character or invalid Unicode")


def for_callers(error: StrakeError) -> StrakeError:
    """Return an error without the database's location. The caller may have no token."""
    if isinstance(error, UnavailableError):
        return UnavailableError("the database is not available", "the server's log has the cause")
    return error


def status_of(error: StrakeError) -> int:
    return next((code for kind, code in _STATUSES.items() if isinstance(error, kind)), 400)


async def error_response(request: Request, error: Exception) -> Response:
    """Return the response for a StrakeError, an HTTPException or a validation error."""
    headers = dict(_HEADERS)
    hint = ""
    if isinstance(error, StrakeError):
        shown = for_callers(error)
        status = status_of(shown)
        message = shown.message
        hint = shown.hint
    elif isinstance(error, RequestValidationError):
        status = 400
        message = "; ".join(map(_problem, error.errors()[:5]))
    else:
        assert isinstance(error, HTTPException)
        status = error.status_code
        message = error.detail
        headers |= error.headers or {}
        hint = "/openapi.json lists the routes" if status in (404, 405) else ""
    if status == 401:
        headers["WWW-Authenticate"] = "Bearer"
    elif status == 503:
        headers["Retry-After"] = "5"
    return JSONResponse({"message": message, "hint": hint}, status, headers)


def _problem(error: dict[str, Any]) -> str:
    """Describe a validation error. Its `loc` is like ("body", "policy", "percent")."""
    part, *keys = error["loc"]
    name = ".".join(map(str, keys)) or f"the {part}"
    if error["type"] in ("extra_forbidden", "unexpected_keyword_argument"):
        return f"unknown {'query parameter' if part == 'query' else 'key'} {name}"
    if error["type"] == "missing":
        return f"{name} is missing"
    if error["type"] == "string_pattern_mismatch" and error["ctx"]["pattern"] == _NAME:
        return (
            f"{error['input']!r} is not a valid name: use letters, digits, dots, hyphens and"
            " underscores, and begin with a letter or a digit"
        )
    text = error["msg"].removeprefix("Value error, ")
    return f"{name}: {text[:1].lower()}{text[1:]}"
