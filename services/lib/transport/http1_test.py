from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Coroutine
from contextlib import suppress
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from services.lib.transport.dispatch import Dispatcher
from services.lib.transport.errors import HttpError
from services.lib.transport.http import Body, HttpRequest, HttpResponse, header_fields
from services.lib.transport.http1 import Parser
from services.lib.transport.http1_head import RequestHead
from services.lib.transport.http1_session import Http1Session
from services.lib.transport.limits import Limits
from services.lib.transport.methods import MethodTable
from services.lib.transport.peer import Peer
from services.lib.transport.router import Router

GET = b"GET /health HTTP/1.1\r\nHost: a\r\n\r\n"


def parse(data: bytes) -> tuple[RequestHead | None, bytes, bool]:
    parser = Parser(Limits())
    parser.feed(data)
    head = parser.read_head()
    return head, parser.read_body(), not parser.in_body


@given(st.lists(st.binary(min_size=1, max_size=50), max_size=5), st.lists(st.integers(1, 30)))
def test_chunked_body_may_be_split_anywhere(chunks: list[bytes], cuts: list[int]) -> None:
    data = b"POST /x HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n"
    data += b"".join(b"%x;e=1\r\n%b\r\n" % (len(c), c) for c in chunks) + b"0\r\nT: v\r\n\r\n"
    parser, head, body = Parser(Limits()), None, b""
    for cut in (*cuts, len(data)):
        parser.feed(data[:cut])
        data = data[cut:]
        head = head or parser.read_head()
        body += parser.read_body()
    assert body == b"".join(chunks)
    assert head and not parser.in_body and not parser.buffered


def test_request_line_and_headers_are_parsed() -> None:
    parsed, body, ended = parse(
        b"\r\nPUT http://a:1/v2/keys/x?a=b HTTP/1.1\r\nHost:  a\t\r\nX-Y: \xfc \r\n"
        b"Content-Length: 3\r\nConnection: Close\r\nExpect: 100-continue\r\n\r\nabcdef"
    )
    assert (parsed.method, parsed.target, parsed.version) == ("PUT", "/v2/keys/x?a=b", "1.1")
    assert parsed.fields.headers[:2] == (("host", "a"), ("x-y", "ü"))
    assert (parsed.fields.keep_alive, parsed.fields.expects_continue) == (False, True)
    assert (body, ended) == (b"abc", True)


@pytest.mark.parametrize(
    ("data", "keep"),
    [
        (b"GET / HTTP/1.1\r\nHost: a\r\n\r\n", True),
        (b"GET / HTTP/1.0\r\n\r\n", False),
        (b"GET / HTTP/1.0\r\nConnection: Keep-Alive\r\n\r\n", True),
        (b"GET / HTTP/1.1\r\nHost: a\r\nConnection: x, close\r\n\r\n", False),
        (b"GET / HTTP/1.1\nHost: a\nConnection: x,\n close\n\n", False),
        (
            b"PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n",
            False,
        ),
    ],
)
def test_keep_alive(data: bytes, keep: bool) -> None:
    assert parse(data)[0].fields.keep_alive is keep


POST = b"POST / HTTP/1.1\r\nHost: a\r\n"


@pytest.mark.parametrize(
    ("data", "status"),
    [
        pytest.param(b"GET /\r\n\r\n", 0, id="no version"),
        pytest.param(b"INVALID CONNECTION PREFACE\r\n\r\n", 0, id="another protocol"),
        pytest.param(b"GET / HTTP/2.0\r\n\r\n", 505, id="other version"),
        pytest.param(b"GET  / HTTP/1.1\r\n\r\n", 400, id="two spaces"),
        pytest.param(b"GET / HTTP/1.1\r\n\r\n", 400, id="no host"),
        pytest.param(b"GET / HTTP/1.1\r\nHost: a\r\nHost: b\r\n\r\n", 400, id="two hosts"),
        pytest.param(b"GET / HTTP/1.1\r\nHost : a\r\n\r\n", 400, id="space before colon"),
        pytest.param(b"SSH-2.0-OpenSSH\r\n", 0, id="no blank line"),
        pytest.param(b"GET / HTTP/1.1\r\nHost: a b\r\n\r\n", 400, id="malformed host"),
        pytest.param(b"GET a HTTP/1.1\r\nHost: a\r\n\r\n", 400, id="relative target"),
        pytest.param(b"GET /%x HTTP/1.1\r\nHost: a\r\n\r\n", 400, id="broken escape"),
        pytest.param(POST + b"Expect: more\r\n\r\n", 417, id="unknown expectation"),
        pytest.param(
            POST + b"Transfer-Encoding: chunked\r\n\r\n1\na\n0\n", 400, id="chunks with line feeds"
        ),
        pytest.param(b"GET / HTTP/1.1\r\nHost: a\0\r\n\r\n", 400, id="nul"),
        pytest.param(
            POST + b"Content-Length: 1\r\nContent-Length: 2\r\n\r\n", 400, id="two lengths"
        ),
        pytest.param(POST + b"Content-Length: +1\r\n\r\n", 400, id="signed length"),
        pytest.param(POST + b"Content-Length: 1, 1\r\n\r\n", 400, id="list of lengths"),
        pytest.param(POST + b"Transfer-Encoding: gzip, chunked\r\n\r\n", 501, id="other coding"),
        pytest.param(POST + b"Transfer-Encoding: xchunked\r\n\r\n", 501, id="smuggling TE.TE"),
        pytest.param(
            b"POST / HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n", 400, id="chunks in 1.0"
        ),
        pytest.param(
            POST + b"Transfer-Encoding: chunked\r\n\r\n-1\r\n", 400, id="chunk size signed"
        ),
        pytest.param(
            POST + b"Transfer-Encoding: chunked\r\n\r\n1ffffffffffffffff\r\n",
            400,
            id="chunk size huge",
        ),
        pytest.param(
            POST + b"Transfer-Encoding: chunked\r\n\r\n1\r\nab\r\n", 400, id="chunk too long"
        ),
        pytest.param(b"GET /" + b"a" * 1_100_000, 431, id="request line too long"),
        pytest.param(b"GET / HTTP/1.1\r\n" + b"a: b\r\n" * 200_000, 431, id="headers too large"),
        pytest.param(
            b"GET / HTTP/1.1\r\n" + b"a: b\r\n" * 300 + b"\r\n", 431, id="too many fields"
        ),
    ],
)
def test_refused(data: bytes, status: int) -> None:
    with pytest.raises(HttpError) as caught:
        parse(data)
    assert caught.value.status == status


@given(st.binary(max_size=80))
def test_any_bytes_parse_or_are_refused(data: bytes) -> None:
    with suppress(HttpError):
        parse(b"POST / HTTP/1.1\r\nHost: a\r\n" + data)


def test_header_injection_is_rejected() -> None:
    with pytest.raises(ValueError, match="invalid characters"):
        header_fields((("location", "a\r\nset-cookie: b"),))


# --- the session


async def serve(request: HttpRequest) -> HttpResponse:
    if request.path == "/stream":
        return HttpResponse(200, (), numbers())
    if request.path == "/crash":
        raise RuntimeError("handler bug")
    if request.path == "/none":
        return HttpResponse(204)
    if request.path == "/tunnel":
        return HttpResponse(101, (("upgrade", "echo"),), tunnel=echo)
    body = await request.body.read()
    text = f"{request.method} {request.path} {request.query} {len(body)}"
    return HttpResponse(200, (("X-A", "b"),), text.encode())


async def numbers() -> AsyncIterator[bytes]:
    for n in range(3):
        yield b"%d" % n


async def echo(incoming: Body) -> AsyncGenerator[bytes]:
    async for data in incoming:
        if data == b"bye":
            return
        yield data.upper()


class FakeClient:
    """An HTTP/1.1 session on a real event loop, without a socket."""

    def __init__(self, limits: Limits | None = None) -> None:
        loop = asyncio.get_running_loop()
        self.dispatcher = Dispatcher(loop, limits)
        self.router = Router(self.dispatcher, MethodTable(()), serve)
        self.session = Http1Session(self.router, Peer("test:1"), lambda: None, 0.0)

    async def send(self, *pieces: bytes) -> bytes:
        for piece in pieces:
            self.session.receive(piece, 0.0)
        output = b""
        for _ in range(20):
            await asyncio.sleep(0)
            output += self.session.data_to_send()
        return output


def run(coro: Coroutine[Any, Any, bytes]) -> bytes:
    return asyncio.run(coro)


def split(response: bytes) -> tuple[str, set[str], bytes]:
    header_section, _, body = response.partition(b"\r\n\r\n")
    first, *fields = header_section.decode().split("\r\n")
    return first, {f.lower() for f in fields if not f.startswith("Date:")}, body


@pytest.mark.parametrize(
    ("request_bytes", "status", "fields", "body"),
    [
        pytest.param(
            GET, "HTTP/1.1 200 OK", {"x-a: b", "content-length: 14"}, b"GET /health  0", id="get"
        ),
        pytest.param(
            GET.replace(b"GET", b"HEAD"),
            "HTTP/1.1 200 OK",
            {"x-a: b", "content-length: 15"},
            b"",
            id="head",
        ),
        pytest.param(
            POST.replace(b"/", b"/a%20b?c=%20", 1) + b"Content-Length: 5\r\n\r\n12345",
            "HTTP/1.1 200 OK",
            {"x-a: b", "content-length: 17"},
            b"POST /a b c=%20 5",
            id="post",
        ),
        pytest.param(
            b"GET /stream HTTP/1.1\r\nHost: a\r\n\r\n",
            "HTTP/1.1 200 OK",
            {"transfer-encoding: chunked"},
            b"1\r\n0\r\n1\r\n1\r\n1\r\n2\r\n0\r\n\r\n",
            id="stream",
        ),
        pytest.param(
            b"GET /stream HTTP/1.0\r\n\r\n",
            "HTTP/1.0 200 OK",
            set(),
            b"012",
            id="stream to HTTP/1.0",
        ),
        pytest.param(
            b"GET /none HTTP/1.1\r\nHost: a\r\n\r\n",
            "HTTP/1.1 204 No Content",
            set(),
            b"",
            id="204",
        ),
        pytest.param(
            b"GET /crash HTTP/1.1\r\nHost: a\r\n\r\n",
            "HTTP/1.1 500 Internal Server Error",
            {
                "content-type: text/plain; charset=utf-8",
                "x-content-type-options: nosniff",
                "content-length: 15",
            },
            b"internal error\n",
            id="handler raises",
        ),
    ],
)
def test_responses(request_bytes: bytes, status: str, fields: set[str], body: bytes) -> None:
    async def scenario() -> bytes:
        return await FakeClient().send(request_bytes)

    assert split(run(scenario())) == (status, fields, body)


def test_pipelined_requests_are_answered_in_order() -> None:
    async def scenario() -> bytes:
        one = POST + b"Content-Length: 1\r\n\r\nx"
        return await FakeClient().send(GET + one + GET[:10], GET[10:])

    assert [part[-3:] for part in run(scenario()).split(b"HTTP/1.1 200 OK")[1:]] == [
        b"  0",
        b"  1",
        b"  0",
    ]


def test_expect_continue() -> None:
    async def scenario() -> bytes:
        client = FakeClient()
        first = await client.send(POST + b"Content-Length: 1\r\nExpect: 100-continue\r\n\r\n")
        assert first == b"HTTP/1.1 100 Continue\r\n\r\n"
        return await client.send(b"x")

    assert run(scenario()).startswith(b"HTTP/1.1 200 OK")


def test_body_above_the_limit() -> None:
    async def scenario() -> bytes:
        client = FakeClient(Limits(message=10_000))
        response = await client.send(POST + b"Content-Length: 300000\r\n\r\n", b"x" * 25_000)
        assert client.session.finished()
        return response

    assert run(scenario()).startswith(b"HTTP/1.1 413 ")


@pytest.mark.parametrize(
    ("sent", "begins"),
    [
        pytest.param(b"nonsense HTTP/1.1\r\n\r\n", b"HTTP/1.1 400 Bad Request\r\n", id="HTTP"),
        pytest.param(b"nonsense\r\n\r\n", b"", id="another protocol"),
    ],
)
def test_parse_error_closes_and_responds_only_to_http_clients(sent: bytes, begins: bytes) -> None:
    async def scenario() -> bytes:
        client = FakeClient()
        response = await client.send(sent)
        assert client.session.finished()
        return response

    response = run(scenario())
    assert response.startswith(begins)
    assert bool(response) == bool(begins)


TUNNEL = GET.replace(b"/health", b"/tunnel")


def test_tunnel_receives_the_bytes_after_the_request() -> None:
    async def scenario() -> bytes:
        client = FakeClient()
        response = await client.send(TUNNEL + GET, b"a")
        response += await client.send(b"\r\n")
        assert not client.session.finished() and not client.session.timed_out(1e9)
        response += await client.send(b"bye")
        assert client.session.finished()
        return response

    first, fields, body = split(run(scenario()))
    assert (first, fields) == ("HTTP/1.1 101 Switching Protocols", {"upgrade: echo"})
    assert body == GET.upper() + b"A" + b"\r\n"


def test_tunnel_applies_backpressure_to_a_slow_reader() -> None:
    async def scenario() -> bytes:
        client = FakeClient()
        await client.send(TUNNEL)
        client.session.set_socket_ready(False)
        await client.send(b"x", b"y" * 300_000)
        assert not client.session.reading()
        client.session.set_socket_ready(True)
        response = await client.send()
        assert client.session.reading()
        return response

    assert run(scenario()) == b"Y" * 300_000


def test_tunnel_ends_when_the_client_disconnects() -> None:
    async def scenario() -> bytes:
        client = FakeClient()
        await client.send(TUNNEL)
        client.session.abort()
        await client.send()
        assert client.dispatcher.running == 0
        return b""

    run(scenario())


def test_reading_stops_while_requests_wait() -> None:
    async def scenario() -> bytes:
        client = FakeClient()
        client.session.receive(GET + b"x" * 300_000, 0.0)
        assert not client.session.reading()
        return b""

    run(scenario())


def test_drain_closes_after_the_request() -> None:
    async def scenario() -> bytes:
        client = FakeClient()
        client.session.receive(GET, 0.0)
        client.session.drain()
        assert not client.session.finished()
        response = await client.send()
        assert client.session.finished()
        return response

    assert b"Connection: close" in run(scenario())


def test_idle_connections_time_out() -> None:
    async def scenario() -> bytes:
        session = FakeClient().session
        assert not session.timed_out(300.0)
        assert session.timed_out(300.5)
        return b""

    run(scenario())
