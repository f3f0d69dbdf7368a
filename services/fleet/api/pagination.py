"""Long lists in pages, with the tokens of fleet 1.0: page size and page, 16 bits each."""

from __future__ import annotations

import binascii
import struct
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Mapping, Sequence
from typing import TypeVar

from services.fleet.api.schema import BodyError

SIZE = 100
LARGEST = 10_000
_TOKEN = struct.Struct("<HH")

T = TypeVar("T")


def cut(rows: Sequence[T], query: Mapping[str, Sequence[str]]) -> tuple[Sequence[T], str]:
    """The page that a query asks for, and the token of the next one, if there is one.

    `pageSize` is ours. Raises BodyError: the token is not one of this list.
    """
    size = _size(query)
    page = _page(query.get("nextPageToken", ()), size)
    more = len(rows) > page * size
    token = urlsafe_b64encode(_TOKEN.pack(size, page + 1)).decode() if more else ""
    return rows[(page - 1) * size : page * size], token


def _size(query: Mapping[str, Sequence[str]]) -> int:
    asked = query.get("pageSize", ("",))[0]
    if not asked:
        return SIZE
    if not asked.isdecimal() or not 0 < int(asked) <= LARGEST:
        raise BodyError(f"pageSize wants a number up to {LARGEST}")
    return int(asked)


def _page(tokens: Sequence[str], size: int) -> int:
    if not tokens:
        return 1
    if len(tokens) > 1:
        raise BodyError("too many values for nextPageToken")
    try:
        limit, page = _TOKEN.unpack(urlsafe_b64decode(tokens[0].encode()))
    except (struct.error, binascii.Error, ValueError) as error:
        raise BodyError("invalid nextPageToken") from error
    if limit != size or page == 0:
        raise BodyError("nextPageToken is of another list")
    return int(page)
