"""Reads and watches a key together with the keys below it, as far as this machine may.

The templates in a group's config read keys from etcd, and are rendered again when those change. A
worker may read only the prefixes that `fleetctl grant` has opened to it. A *range* is a dict with
the fields `key` and `range_end` of a request to etcd's JSON gateway, which are in base64.
"""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import AsyncGenerator
from contextlib import aclosing

from services.etcd.client.errors import ResponseError
from services.etcd.client.gateway import GatewayClient
from services.etcd.client.json_api import Json
from services.fleet.registry import StoreError

_FORBIDDEN = 403


class DeniedError(StoreError):
    """This machine may read neither a key nor the keys below it."""


def covers(name: str, key: str) -> bool:
    """Return whether `key` is `name` or is below it."""
    return key == name or key.startswith(name.rstrip("/") + "/")


def single(key: str) -> Json:
    """Return the range of one key."""
    return {"key": _encode(key)}


def decode(data: str) -> str:
    """Decode a key or a value. Bytes that are not UTF-8 are preserved."""
    return b64decode(data).decode(errors="surrogateescape")


def _encode(text: str) -> str:
    return b64encode(text.encode(errors="surrogateescape")).decode()


async def read(etcd: GatewayClient, name: str, options: Json) -> tuple[Json, Json]:
    """Read the key `name` and the keys below it. Return the range that was used, and the response.

    etcd refuses a whole range if the machine may not read a part of it. So for `/app`, three ranges
    are tried in turn:

    1. `/app` and everything below it. This range also has keys such as `/app-2`, which the caller
       has to filter out with `covers`.
    2. Only the keys below `/app/`, which is what a grant of `/app/` permits.
    3. Only the key `/app`.

    `options` are further fields of the request.

    Raises:
        StoreError: etcd cannot be read. It is a DeniedError if no range is permitted.
    """
    stem = name.rstrip("/")
    end = {"range_end": _encode(f"{stem}0")}  # "0" follows "/"
    for candidate in (single(name) | end, single(f"{stem}/") | end, single(name)):
        try:
            return candidate, await etcd.call("kv/range", candidate | options)
        except ResponseError as error:
            if error.status != _FORBIDDEN:
                raise
    grant = f"fleetctl grant add --read-only {name}"
    raise DeniedError(f"this machine has no permission to read {name}: see `{grant}`")


async def changes(etcd: GatewayClient, keys: Json, revision: int) -> AsyncGenerator[list[str]]:
    """Yield the keys of a range that change after `revision`. It ends only with StoreError."""
    request = {"create_request": keys | {"start_revision": str(revision + 1)}}
    async with aclosing(etcd.stream("watch", request)) as responses:
        async for response in responses:
            if response.get("canceled"):
                raise StoreError(f"etcd: {response.get('cancel_reason') or 'the watch has ended'}")
            if events := response.get("events"):
                yield [decode(event["kv"]["key"]) for event in events]
