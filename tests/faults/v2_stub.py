"""A minimal client for `/v2/keys` on one member. It never retries a request."""

import asyncio
import json
import ssl
from collections.abc import AsyncIterator, Mapping
from typing import Any
from urllib.parse import urlencode

from services.lib.http.http1 import AsyncConnection, encode_request

Document = dict[str, Any]


class V2Stub:
    """One connection at a time to `host:port`. The methods raise OSError, including timeouts."""

    def __init__(self, endpoint: str, certificate: bytes = b"") -> None:
        self._tls = ssl.create_default_context(cadata=certificate.decode()) if certificate else None
        self._endpoint = endpoint
        self._connection: AsyncConnection | None = None

    def close(self) -> None:
        """Close the connection. The next request opens a new one."""
        if self._connection is not None:
            self._connection.close()
            self._connection = None

    async def call(
        self, method: str, key: str, parameters: Mapping[str, str], timeout: float
    ) -> tuple[Document, int]:
        """Return the event or the error that the member responds with, and its index."""
        try:
            async with asyncio.timeout(timeout):
                connection, index = await self._send(method, key, parameters)
                return json.loads(await connection.read_body()), index
        except OSError:
            self.close()
            raise

    async def stream(self, key: str, since: int, idle: float) -> AsyncIterator[Document]:
        """Yield the events below `key`, until there has been none for `idle` seconds."""
        query = {"wait": "true", "stream": "true", "recursive": "true", "waitIndex": str(since)}
        try:
            connection, _ = await asyncio.wait_for(self._send("GET", key, query), idle)
            parts = connection.body()
            rest = b""
            while (part := await asyncio.wait_for(anext(parts, None), idle)) is not None:
                *lines, rest = (rest + part).split(b"\n")
                for line in lines:
                    yield json.loads(line)
        finally:
            self.close()

    async def _send(
        self, method: str, key: str, parameters: Mapping[str, str]
    ) -> tuple[AsyncConnection, int]:
        if self._connection is None or not self._connection.usable:
            self.close()
            host, _, port = self._endpoint.rpartition(":")
            self._connection = AsyncConnection(
                *await asyncio.open_connection(host, int(port), ssl=self._tls)
            )
        target = f"/v2/keys{key}?{urlencode(parameters)}"
        request = encode_request(method, target, {"Host": self._endpoint}, b"")
        response = await self._connection.send(request, max_body_bytes=None)
        return self._connection, int(response.headers.get("x-etcd-index", 0))
