"""Pagination with fleet 1.0's tokens: the page size and the page number, 16 bits each."""

from __future__ import annotations

import binascii
import struct
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Callable, Mapping, Sequence
from typing import TypeVar

from services.fleet.api.routes import Json, Request, reply
from services.fleet.api.schema import BodyError
from services.lib.transport.http import HttpResponse

DEFAULT_SIZE = 100
MAX_SIZE = 10_000
_TOKEN = struct.Struct("<HH")

T = TypeVar("T")


def paginate(rows: Sequence[T], query: Mapping[str, Sequence[str]]) -> tuple[Sequence[T], str]:
    """Return the requested page of `rows` and the next page's token, which is empty at the end.

    The `pageSize` parameter is an extension. Raises BodyError if it or the token is invalid.
    """
    size = _size(query)
    page = _page(query.get("nextPageToken", ()), size)
    more = len(rows) > page * size
    token = urlsafe_b64encode(_TOKEN.pack(size, page + 1)).decode() if more else ""
    return rows[(page - 1) * size : page * size], token


def _size(query: Mapping[str, Sequence[str]]) -> int:
    requested = query.get("pageSize", ("",))[0]
    if not requested:
        return DEFAULT_SIZE
    if not requested.isdecimal() or not 0 < int(requested) <= MAX_SIZE:
        raise BodyError(f"pageSize must be a number from 1 to {MAX_SIZE}")
    return int(requested)


def _page(tokens: Sequence[str], size: int) -> int:
    if not tokens:
        return 1
    if len(tokens) > 1:
        raise BodyError("too many values for nextPageToken")
    try:
        token_page_size, page = _TOKEN.unpack(urlsafe_b64decode(tokens[0].encode()))
    except (struct.error, binascii.Error, ValueError) as error:
        raise BodyError("invalid nextPageToken") from error
    if token_page_size != size or page == 0:
        raise BodyError("nextPageToken does not match this request")
    return int(page)


def page(
    request: Request, name: str, rows: Sequence[T], encode: Callable[[T], Json]
) -> HttpResponse:
    """Respond with the requested page of `rows`, in the field `name`."""
    selected, token = paginate(rows, request.query)
    body: Json = {name: [encode(row) for row in selected]} if selected else {}
    if token:
        body["nextPageToken"] = token
    return reply(body)
