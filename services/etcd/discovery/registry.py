"""The tokens in a v2 store, and the limits on what anonymous callers can store in them.

Callers never choose a key or a parameter freely. `http_api` and `grpc_api` pass only names that
match `TOKEN` and `ENTRY`, and each operation here forwards only the parameters that it lists.
"""

from __future__ import annotations

import asyncio
import json
import math
import secrets
import time
from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Any, Protocol
from urllib.parse import urlencode

from services.lib.errors import StrakeError
from services.lib.transport.errors import HttpError
from services.lib.transport.http import HttpResponse

ROOT = "/_etcd/registry"
TOKEN = r"[0-9a-f]{32}"
V3_DIRECTORY = "members/"
NAME = r"[0-9A-Za-z][0-9A-Za-z_.-]{0,127}"
ENTRY = rf"(?:{V3_DIRECTORY})?{NAME}"
"""The key of a member, relative to its token. It cannot be hidden, or lead out of the token."""

MAX_SIZE = 255
MAX_VALUE_BYTES = 2048
SPARE_ENTRIES = 64
"""How many entries a token may have beyond its cluster size.

Machines that start together may all register before any of them sees that the cluster is full.
"""

_RECOUNT_INTERVAL = 2.0
"""The least number of seconds between two listings of all tokens."""
# The parameters that each kind of request may pass on to the store.
_READ = ("recursive", "sorted", "wait", "waitIndex", "stream")
_WRITE = ("value", "ttl", "prevExist", "prevValue", "prevIndex")
_DELETE = ("prevValue", "prevIndex")
_UNAUTHORIZED = 401

Parameters = Mapping[str, str]
"""Request parameters. Values are Latin-1 text, so that any bytes pass through unchanged."""


class StoreError(StrakeError):
    """The store is unreachable or refuses the service. The message is not meant for callers."""


class Store(Protocol):
    """The v2 keys API of etcd."""

    async def send(self, method: str, target: str, waits: bool) -> HttpResponse:
        """Send a request without a body. `waits` marks a watch. Raises StoreError."""


class Registry:
    """The operations on tokens. They raise StoreError, or HttpError if a limit is exceeded.

    Other outcomes, such as an unknown token, are returned as the store's v2 response.
    """

    def __init__(self, store: Store, token_ttl: int, max_tokens: int) -> None:
        self._store = store
        self._token_ttl = token_ttl
        self._max_tokens = max_tokens
        self._tokens = max_tokens
        """An upper bound of the number of tokens. It starts at the limit, to force a count."""
        self._counted_at = -math.inf
        self._counting = asyncio.Lock()
        self._creating = 0
        """The number of tokens that are being written, and that a listing may therefore miss."""
        self._writing: Counter[str] = Counter()
        """The number of writes in flight, by token."""

    async def create(self, size: int) -> str:
        """Create a token for a cluster of `size` members."""
        if not 1 <= size <= MAX_SIZE:
            raise HttpError(400, f"size must be between 1 and {MAX_SIZE}")
        await self._reserve_token()
        token = secrets.token_hex(16)
        ttl = {"ttl": str(self._token_ttl)} if self._token_ttl else {}
        self._creating += 1
        try:
            await self._put(token, {"dir": "true", "prevExist": "false", **ttl})
            await self._put(f"{token}/_config/size", {"value": str(size)})
        finally:
            self._creating -= 1
        return token

    async def check_health(self) -> None:
        """Check that the store accepts writes."""
        await self._put("_health", {"value": "", "ttl": "60"})

    async def read(self, token: str, key: str, parameters: Parameters) -> HttpResponse:
        """Read or watch a key of a token. An empty key is the token's directory."""
        parameters = _only(_READ, parameters)
        if parameters.get("wait", "").lower() not in ("1", "t", "true"):
            return await self._send("GET", f"{token}/{key}", {**parameters, "quorum": "true"})
        size_response = await self._size(token)  # Only a token that exists can be watched.
        if size_response.status != 200:
            return size_response
        return await self._send("GET", f"{token}/{key}", parameters, waits=True)

    async def write(self, token: str, entry: str, parameters: Parameters) -> HttpResponse:
        """Set a member's entry."""
        if len(parameters.get("value", "")) > MAX_VALUE_BYTES:
            raise HttpError(413, f"the value is longer than {MAX_VALUE_BYTES} bytes")
        in_flight = self._writing[token]
        self._writing[token] += 1
        try:
            return await self._write(token, entry, _only(_WRITE, parameters), in_flight)
        finally:
            self._writing -= Counter([token])  # This also removes the token when it reaches 0.

    async def delete(self, token: str, entry: str, parameters: Parameters) -> HttpResponse:
        """Delete a member's entry."""
        return await self._send("DELETE", f"{token}/{entry}", _only(_DELETE, parameters))

    async def _write(
        self, token: str, entry: str, parameters: Parameters, in_flight: int
    ) -> HttpResponse:
        """Write an entry. `in_flight` other writes to the token may be missing from a listing."""
        size_response = await self._size(token)
        if size_response.status != 200:
            return size_response
        listing = await self.read(token, "", {"recursive": "true"})
        if listing.status != 200:
            return listing
        entries = {key.removeprefix(f"{ROOT}/{token}/") for key in _files(_node(listing))}
        is_v3 = entry.startswith(V3_DIRECTORY)
        if any(other.startswith(V3_DIRECTORY) != is_v3 for other in entries):
            raise HttpError(409, "all members must use the same version of the discovery protocol")
        size_text = _node(size_response).get("value", "")
        limit = (int(size_text) if size_text.isdecimal() else 0) + SPARE_ENTRIES
        if entry not in entries and len(entries) + in_flight >= limit:
            raise HttpError(429, "too many members have registered with this token")
        response = await self._send("PUT", f"{token}/{entry}", parameters)
        if response.status != 201:
            return response
        # The entry is new, so check that its token still exists.
        size_response = await self._size(token)
        if size_response.status == 404:
            # The token expired meanwhile, and the write has created its directory without a TTL.
            await self._send("DELETE", token, {"recursive": "true"})
            return size_response
        return response

    async def _reserve_token(self) -> None:
        """Count one more token. The store is listed only when the limit seems to be reached."""
        async with self._counting:
            if self._at_limit() and time.monotonic() - self._counted_at >= _RECOUNT_INTERVAL:
                creating = self._creating
                listing = await self._send("GET", "", {"quorum": "true"})
                stored = len(_node(listing).get("nodes", ())) if listing.status == 200 else 0
                self._tokens = stored + creating
                self._counted_at = time.monotonic()
        if self._at_limit():
            raise HttpError(429, "Unable to generate token: there are too many tokens")
        self._tokens += 1

    def _at_limit(self) -> bool:
        return 0 < self._max_tokens <= self._tokens

    async def _size(self, token: str) -> HttpResponse:
        return await self._send("GET", f"{token}/_config/size", {"quorum": "true"})

    async def _put(self, key: str, parameters: Parameters) -> None:
        response = await self._send("PUT", key, parameters)
        if response.status not in (200, 201):
            raise _refusal(response)

    async def _send(
        self, method: str, key: str, parameters: Parameters, waits: bool = False
    ) -> HttpResponse:
        target = f"/v2/keys{ROOT}/{key}".rstrip("/")
        query = urlencode(parameters, encoding="latin-1")
        response = await self._store.send(method, f"{target}?{query}", waits)
        is_json = ("content-type", "application/json") in response.headers
        if not is_json or response.status == _UNAUTHORIZED or response.status >= 500:
            raise _refusal(response)
        return response


def _only(names: tuple[str, ...], parameters: Parameters) -> dict[str, str]:
    return {name: parameters[name] for name in names if name in parameters}


def _node(response: HttpResponse) -> Mapping[str, Any]:
    assert isinstance(response.body, bytes), "only watches are streamed"
    node: Mapping[str, Any] = json.loads(response.body)["node"]
    return node


def _files(node: Mapping[str, Any]) -> Iterator[str]:
    """Yield the keys below a directory, except those of directories."""
    for child in node.get("nodes", ()):
        if child.get("dir"):
            yield from _files(child)
        else:
            yield child["key"]


def _refusal(response: HttpResponse) -> StoreError:
    body = response.body if isinstance(response.body, bytes) else b""
    hints = {
        _UNAUTHORIZED: f"set --etcd-user to a user that may read and write {ROOT}*",
        404: "start the cluster's members with --enable-v2",
    }
    return StoreError(
        f"the store responded with status {response.status}: {body[:200].strip()!r}",
        hints.get(response.status, ""),
    )
