"""Single requests to one etcd member over HTTP, blocking or with asyncio.

This is the protocol of the v3 JSON gateway, and it also serves for `/v2/keys`, `/health` and
`/metrics`. `gateway` adds pooling, logins and failover. Short commands use this module, so it loads
neither asyncio nor OpenSSL unless a request needs them.

A server is a URL such as `https://10.0.0.1:2379`. A failure to reach it raises OSError.
"""

from __future__ import annotations

import json
import socket
from binascii import a2b_base64, b2a_base64
from collections.abc import Mapping
from contextlib import ExitStack
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.parse import urlsplit

from services.etcd.client.errors import ResponseError
from services.lib.http.http1 import AsyncConnection, Response, encode_request, read_response

if TYPE_CHECKING:
    import asyncio
    import ssl

    from services.lib.http.reloading_tls import ClientTls

Json = dict[str, Any]

_PORT = 2379
_STATUS_BY_GRPC_CODE = {3: 400, 5: 404, 7: 403, 16: 401}
"""The HTTP statuses of the gRPC errors that are caused by the request and not by the member."""
_UNAVAILABLE = 503


class Request(NamedTuple):
    """A GET of `target`, or a POST if it has a `body`.

    Attributes:
        authorization: a token of the v3 API, or the result of `basic_login`.
        needs_leader: whether a member without a leader fails the request instead of waiting.
    """

    target: str
    body: Mapping[str, object] | None = None
    authorization: str = ""
    needs_leader: bool = False

    def encode(self, server: str) -> bytes:
        headers = {"Host": urlsplit(server).netloc}
        if self.authorization:
            headers["Authorization"] = self.authorization
        if self.needs_leader:
            headers["Grpc-Metadata-Hasleader"] = "true"
        if self.body is None:
            return encode_request("GET", self.target, headers)
        headers["Content-Type"] = "application/json"
        body = json.dumps(self.body, separators=(",", ":")).encode()
        return encode_request("POST", self.target, headers, body)


def send(
    server: str,
    request: Request,
    context: ssl.SSLContext | None,
    *,
    connect_timeout_s: float,
    timeout_s: float,
) -> Response:
    """Send a request on a connection of its own, with TLS if there is a `context`."""
    url = urlsplit(server)
    with ExitStack() as stack:
        address = url.hostname, url.port or _PORT
        sock = stack.enter_context(socket.create_connection(address, connect_timeout_s))
        if context:
            sock = stack.enter_context(context.wrap_socket(sock, server_hostname=url.hostname))
        sock.settimeout(timeout_s)
        sock.sendall(request.encode(server))
        return read_response(sock)


async def connect(server: str, tls: ClientTls) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Open the streams for an `AsyncConnection`. `tls` is used only if the URL asks for it."""
    import asyncio

    url = urlsplit(server)
    context = tls.context() if url.scheme == "https" else None
    return await asyncio.open_connection(
        url.hostname, url.port or _PORT, ssl=context, limit=1 << 20
    )


async def send_on(connection: AsyncConnection, server: str, request: Request) -> Response:
    """Send a request on a connection to `server`, which can be used again afterwards."""
    response = await connection.send(request.encode(server))
    return response._replace(body=await connection.read_body())


def result(response: Response) -> Json:
    """Return the JSON object in a response.

    Raises:
        ResponseError: etcd has refused the request.
        ValueError: the response is not etcd's.
    """
    document = json.loads(response.body)
    if not isinstance(document, dict):
        raise ValueError("the response is not a JSON object")
    # Streaming calls report errors with status 200.
    if response.status != 200 or "error" in document:
        raise refusal(response.status, document)
    return document


def refusal(status: int, response: Json) -> ResponseError:
    """Return the exception for an error response, or for an error message in a stream."""
    error = response.get("error", response)
    if isinstance(error, dict):
        message = error.get("message")
        code = error.get("grpc_code", error.get("code"))
    else:
        message = response.get("message") or error
        code = None
    if status == 200:  # In a stream, only the gRPC code says what kind of error it is.
        status = _STATUS_BY_GRPC_CODE.get(code or 0, _UNAVAILABLE)
    return ResponseError(status, str(message or "no reason given"))


def key_values(response: Json) -> dict[str, tuple[bytes, int]]:
    """Return the value and the revision of each key in the response to `kv/range`."""
    return {
        a2b_base64(kv["key"]).decode(errors="replace"): (
            a2b_base64(kv.get("value", "")),
            int(kv["mod_revision"]),
        )
        for kv in response.get("kvs", ())
    }


def base64(data: bytes | str) -> str:
    """Encode a key or a value for a request."""
    return b2a_base64(data.encode() if isinstance(data, str) else data, newline=False).decode()


def basic_login(username: str, password: str) -> str:
    """Return the `authorization` for the v2 API, which is empty without a user."""
    return f"Basic {base64(f'{username}:{password}')}" if username else ""
